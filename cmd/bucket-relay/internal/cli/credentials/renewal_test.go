package credentials

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

func TestCommandOnASiteUsesTheTokenOfTheNewNetworkKey(t *testing.T) {
	dir, token := t.TempDir(), keyring.Token{Holder: "shop", Expires: time.Now().Add(time.Hour)}
	old, next := keyring.NewRing(keyring.NewKey(time.Now())), keyring.NewRing(keyring.NewKey(time.Now()))
	unrelated := old.Sign(&token, old.Newest())
	invited := old.Sign(&token, old.Newest())
	carried, file := next.SignAgain(token, next.Newest()), filepath.Join(dir, "site.token")
	t.Setenv("BUCKET_RELAY_DATA_DIR", dir)
	t.Setenv(TokenVar, file)
	for inFile, want := range map[string]string{invited: carried, unrelated: unrelated} {
		if err := errors.Join(datadir.WriteSecret(file, inFile), datadir.WriteSecret(filepath.Join(dir, config.RenewedTokenFile), carried)); err != nil {
			t.Fatal(err)
		}
		if got, _, err := findToken(dataDirs()); err != nil || got != want {
			t.Errorf("got %q and %v, want %q", got, err, want)
		}
	}
}
