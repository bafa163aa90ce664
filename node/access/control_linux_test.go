package access

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

func TestOpenOnAFullDisk(t *testing.T) {
	ring := keyring.NewRing(keyring.NewKey(time.Now()))
	token := ring.Sign(&keyring.Token{Scopes: []string{"collect:c"}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}, keyring.KeyID{})
	for file, security := range map[string]config.Security{datadir.TokenFile: {Keys: ring}, datadir.ClientFile: {Token: config.Secret(token)}} {
		dir := t.TempDir()
		id, err := datadir.OpenIdentity(dir, "n1")
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink("/dev/full", filepath.Join(dir, file+".tmp")); err != nil { // the failed write removes it
			t.Fatal(err)
		}
		c, err := Open(Config{Name: "n1", DataDir: dir, Identity: id, Settings: Settings{Security: security}, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		if !datadir.IsFull(id.Backlog().Err()) || datadir.IsFull(c.UnsavedKey()) != (file == datadir.ClientFile) {
			t.Errorf("%s: the backlog reports %v, and the key pair %v", file, id.Backlog().Err(), c.UnsavedKey())
		}
		id.Backlog().Retry()
		if info, err := os.Stat(filepath.Join(dir, file)); err != nil || info.Mode().Perm() != 0o600 || c.UnsavedKey() != nil {
			t.Errorf("%s after the retry: %v, %v, %v", file, info, err, c.UnsavedKey())
		}
	}
}

// An operator may need `queue drop` to free the disk.
func TestSiteAcceptsItsPreviousLocalTokenOnAFullDisk(t *testing.T) {
	dir := t.TempDir()
	id, err := datadir.OpenIdentity(dir, "shop")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, datadir.LocalTokenFile)
	if err := errors.Join(datadir.WriteSecret(path, "previous"), os.Symlink("/dev/full", path+".tmp")); err != nil {
		t.Fatal(err)
	}
	token, err := openLocalSecret(Config{DataDir: dir, Identity: id})
	r := httptest.NewRequest(http.MethodPost, "/", nil)
	if r.SetBasicAuth("", "previous"); err != nil || !token.isIn(r) {
		t.Fatalf("the token in the file is rejected: %v", err)
	}
	if id.Backlog().Retry(); token.isIn(r) {
		t.Error("the previous token outlasts its replacement")
	}
}
