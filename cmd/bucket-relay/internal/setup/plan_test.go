package setup

import (
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// A managed site gets the same outboxes and inboxes as one whose file lists them all.
func TestManagedSiteListsOnlyWhatItCannotDerive(t *testing.T) {
	token := keyring.Token{
		Scopes: []string{"send:a", "send:named", "collect:b", "collect:local", "collect:*"}, Options: map[string][]string{"b": {"replace"}}, Expires: time.Now().Add(time.Hour),
	}
	for _, tunnel := range []bool{true, false} {
		dir := t.TempDir()
		p := sitePlan(dir)
		p.Token, p.Tunnel = keyring.NewRing(keyring.NewKey(time.Now())).Sign(&token, keyring.KeyID{}), tunnel
		p.Send, p.SendDirs = []string{"a", "named"}, []Spool{{"named", filepath.Join(dir, "named")}}
		p.Collect, p.Options = []string{"b", "local", "wild"}, map[string][]string{"local": {"replace"}}
		p.Archive, p.Subdirectories = filepath.Join(dir, "sent"), true
		if !tunnel {
			p.Advertise = "site.example"
		}
		listed := mustApply(t, p).Config
		p.Management, p.Existing = Managed, Replace
		managed := mustApply(t, p).Config
		if changes := config.SpoolDifferences(listed, managed); len(changes) > 0 {
			t.Errorf("tunnel %v: %v", tunnel, changes)
		}
		if text := p.configuration(); strings.Count(text, "spool:") != 3 || strings.Contains(text, "cluster: a ") || strings.Contains(text, "cluster: b\n") {
			t.Errorf("want entries for named, local and wild:\n%s", text)
		}
	}
}

func TestSandboxOpensTheParentsOfManagedDirectories(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("systemd")
	}
	p := Plan{Dir: "/data", Management: Managed}
	if got := p.SandboxPaths(); !slices.Equal(got, []string{"/data/out", "/data/in"}) {
		t.Errorf("got %v", got)
	}
}
