package sftp

import (
	"os"
	"strings"
	"testing"
)

func TestURLSelectsUserAddressAndDirectory(t *testing.T) {
	for url, want := range map[string]string{
		"sftp://a@127.0.0.1/drop/":     "a 127.0.0.1:22 /drop",
		"sftp://a@[::1]:2222":          "a [::1]:2222 .",
		"sftp://a%40b@127.0.0.1/~/x/y": "a@b 127.0.0.1:22 x/y",
		"sftp://a@127.0.0.1/~":         "a 127.0.0.1:22 .",
		"sftp://127.0.0.1/drop":        "must have the form",
		"sftp://a:secret@127.0.0.1/":   "use --password-file",
		"sftp://a:secret%@127.0.0.1/":  "must have the form",
	} {
		s, err := New(Config{URL: url, PasswordFile: os.DevNull, KnownHosts: os.DevNull})
		if err == nil && s.user+" "+s.address+" "+s.dir != want ||
			err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%s: got %+v, %v", url, s, err)
		}
	}
}
