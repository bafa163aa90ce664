package setup

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

func TestInvitationCannotNameAnExcludeFile(t *testing.T) {
	token := keyring.Token{
		Scopes: []string{"send:a"}, Expires: time.Now().Add(time.Hour),
		SendOptions: config.SendOptions{"a": {"rate": "1MB/s", config.OptionExcludeFrom: "/excludes"}},
	}
	p := sitePlan(t.TempDir())
	p.Token = keyring.NewRing(keyring.NewKey(time.Now())).Sign(&token, keyring.KeyID{})
	p.Management = OptedOut
	p.KeepInvitedOptions()
	for _, options := range []SpoolOptions{p.Local.Send, p.Local.Copy} {
		if got := options.of(Spool{Cluster: "a"}).After("a"); got != "a,rate=1MB/s" {
			t.Errorf("the configuration gets %s", got)
		}
	}
}
