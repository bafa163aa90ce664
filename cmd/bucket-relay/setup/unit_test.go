//go:build unix

package setup

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestDropInOpensExactlyTheDirectories(t *testing.T) {
	for dir, want := range map[string]string{
		"/srv/A":           "",
		"/srv2":            `ReadWritePaths="-/srv2"`,
		`/data/50% "a"\ b`: `ReadWritePaths="-/data/50%% \"a\"\\ b"`,
		"/home/alice/A":    "ProtectHome=tmpfs\n" + `BindPaths="-/home/alice/A"`,
		"/var/tmp/A":       `BindPaths="-/var/tmp/A"`,
	} {
		p := Plan{Invitation: Invitation{Send: []string{"files"}, SendDirs: []Spool{{"files", dir}}}}
		if _, got, _ := strings.Cut(p.dropIn(), "[Service]\n"); strings.TrimSpace(got) != want {
			t.Errorf("%s: got %q, want %q", dir, got, want)
		}
	}
}

func TestApplyRemovesAnObsoleteDropIn(t *testing.T) {
	p := sitePlan(t.TempDir())
	p.DropIn, p.HTTP = filepath.Join(t.TempDir(), "unit.d", "50-setup.conf"), "127.0.0.1:1"
	if mustApply(t, p); !exists(p.DropIn) {
		t.Fatal("there is no drop-in")
	}
	p.Existing, p.Send, p.Collect, p.DataDir, p.HTTP = Replace, nil, nil, "", ""
	if mustApply(t, p); len(tree(t, filepath.Dir(p.DropIn))) != 1 {
		t.Errorf("got %v", tree(t, filepath.Dir(p.DropIn)))
	}
}

func TestDropInNamesItsUserIfSystemdAcceptsTheName(t *testing.T) {
	for name, want := range map[string]string{"bob": "User=bob\nGroup=\n", `AD\bob`: "User=7\nGroup=\n", "7": "User=7\nGroup=\n"} {
		if got := (Plan{Owner: &Owner{Name: name, UID: 7, GID: 8}}).dropIn(); !strings.HasSuffix(got, want) {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
