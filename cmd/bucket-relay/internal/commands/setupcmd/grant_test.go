package setupcmd

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

func TestRemovalWarnsOnlyOfTheServiceUser(t *testing.T) {
	for unit, want := range map[*service.Unit]bool{nil: false, {User: "alice"}: false, {User: "bob"}: true, {User: "7"}: true} {
		var out strings.Builder
		warnOfServiceUser(&out, unit, &userdb.User{Name: "bob", UID: 7}, []string{"/srv/A"})
		if strings.Contains(out.String(), "grant bob /srv/A") != want {
			t.Errorf("%+v: got %q", unit, &out)
		}
	}
}
