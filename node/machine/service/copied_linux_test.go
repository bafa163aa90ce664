package service

import (
	"strings"
	"testing"
)

func TestOnlyHiddenCopiedDirectoriesAreMountedAgain(t *testing.T) {
	t.Parallel()
	settings := Settings{
		Copied: []string{"/data/a", "/srv/a", "/home/ann/a", "/home/ann/a/nested", "/root/a", "/tmp/a", "/home/ann/mixed"},
		Dirs:   []string{"/home/ann/out", "/home/ann/mixed/in"}, Closed: []string{"/home/ann/closed", "/root/a/closed"},
	}
	for override, want := range map[string]string{
		"":                                     "/home/ann/a /root/a /tmp/a",
		"BindReadOnlyPaths=/home/bob":          "/home/ann/a /root/a /tmp/a",
		"InaccessiblePaths=/home/ann/a/secret": "/root/a /tmp/a",
		"ProtectHome=yes":                      "/tmp/a",
		"BindReadOnlyPaths=":                   "",
	} {
		u := Unit{privateTmp: true}
		u.Apply(DropInFile, settings.DropIn())
		u.Apply("override.conf", override)
		if got := strings.Join(u.rebindable(), " "); got != want {
			t.Errorf("with %q: got %q, want %q", override, got, want)
		}
	}
}
