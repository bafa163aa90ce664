package credentials

import (
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

func TestThreatLocalTokenStaysOnThisMachine(t *testing.T) {
	dir := t.TempDir()
	token := LocalToken(t.TempDir(), dir)
	if err := datadir.WriteSecret(filepath.Join(dir, datadir.LocalTokenFile), "secret"); err != nil {
		t.Fatal(err)
	}
	for address, want := range map[string]string{
		"127.0.0.1:10088": "secret", "127.0.0.2": "secret", "[::1]:10088": "secret", "[::1]": "secret", "203.0.113.77:10088": "", "[2001:db8::77]": "",
	} {
		if got := token(t.Context(), address); got != want { // an IP address needs no lookup
			t.Errorf("%s gets %q, want %q", address, got, want)
		}
	}
}
