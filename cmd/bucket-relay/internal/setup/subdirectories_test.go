package setup

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// planWithEachKind returns a managed site with an outbox, a copied directory, a managed inbox and a listed inbox.
func planWithEachKind(t *testing.T) Plan {
	t.Helper()
	dir := t.TempDir()
	token := keyring.Token{Scopes: []string{"send:moved", "send:copied", "collect:managed", "collect:listed"}, Expires: time.Now().Add(time.Hour)}
	p := sitePlan(dir)
	p.Token, p.Management = keyring.NewRing(keyring.NewKey(time.Now())).Sign(&token, keyring.KeyID{}), Managed
	p.Send, p.CopyDirs = []string{"moved"}, []Spool{{"copied", filepath.Join(dir, "copied")}}
	p.Collect, p.CollectDirs = []string{"listed", "managed"}, []Spool{{"listed", filepath.Join(dir, "listed")}}
	if err := os.Mkdir(p.CopyDirs[0].Path, 0o755); err != nil {
		t.Fatal(err)
	}
	return p
}

// withSubdirectories returns the base names of the directories that have the setting.
func withSubdirectories(c config.Config) (names string) {
	for _, u := range c.Uploaders {
		if u.Subdirectories {
			names += " " + filepath.Base(u.Dir())
		}
	}
	for _, col := range c.Collectors {
		if col.Subdirectories {
			names += " " + filepath.Base(col.Spool)
		}
	}
	return names
}

func TestNewCopiesAndInboxesGetSubdirectories(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Plan)
		want   string
	}{
		"by default": {func(*Plan) {}, " copied listed managed"},
		"opted out":  {func(p *Plan) { p.NoSubdirectories = true }, ""},
		"options": {func(p *Plan) {
			p.Local.Collect = SpoolOptions{{Cluster: "listed"}: {"numbered": "true"}, {Cluster: "managed"}: {"subdirectories": ""}}
		}, " copied"},
	} {
		p := planWithEachKind(t)
		c.change(&p)
		if got := withSubdirectories(mustApply(t, p.WithDefaultSubdirectories()).Config); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if written := mustApply(t, p.WithDefaultSubdirectories()).Written; len(written) > 0 {
			t.Errorf("%s: the repeated command has written %q", name, written)
		}
	}
}

func TestExistingDirectoriesGetNoSubdirectories(t *testing.T) {
	p := planWithEachKind(t)
	mustApply(t, p) // as release 0.12.0 does
	if written := mustApply(t, p.WithDefaultSubdirectories()).Written; len(written) > 0 {
		t.Errorf("the repeated command has written %q", written)
	}
	p.Existing, p.HTTP = Replace, "127.0.0.1:10099"
	if got := withSubdirectories(mustApply(t, p.WithDefaultSubdirectories()).Config); got != "" {
		t.Errorf("with --force, %q have subdirectories", got)
	}
}
