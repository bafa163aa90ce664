package node

import (
	"errors"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/volume"
)

// A node that was to load a configuration with mistakes says so until it has loaded another.
func TestAConfigurationThatWasNotReloadedShows(t *testing.T) {
	t.Parallel()
	cfg := relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]")
	n := mustOpen(t, cfg)
	before := n.Status()
	if before.Loaded.IsZero() || before.Status != httpapi.StatusOK {
		t.Errorf("after its start: %+v", before)
	}
	n.NotReloaded(config.Problems{{File: "relay.yaml", Line: 3, Message: "no such thing", Remedy: "remove it"}, {Message: "a"}, {Message: "b"}})
	st := n.Status()
	if st.Status != httpapi.StatusStuck || !strings.Contains(st.Why, "relay.yaml:3:1: no such thing; remove it (and 2 more errors)") || st.Remedy == "" {
		t.Errorf("status %s: %q; %q", st.Status, st.Why, st.Remedy)
	}
	if !st.Ready || n.Blocked() != "" || st.Loaded != before.Loaded {
		t.Errorf("it goes on by the old one, but ready is %t, blocked %q, loaded %v", st.Ready, n.Blocked(), st.Loaded)
	}
	n.NotReloaded(errors.New("gone"))
	if why := n.Status().NotReloaded; why != "gone" {
		t.Errorf("not reloaded: %q", why)
	}
	n.Reload(cfg)
	if st := n.Status(); st.Status != httpapi.StatusOK || st.NotReloaded != "" || !st.Loaded.After(before.Loaded) {
		t.Errorf("after a reload: %+v", st)
	}
}

func TestEachDiskIsShown(t *testing.T) {
	t.Parallel()
	n := mustOpen(t, relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]"))
	if volume.SpaceAt(t.TempDir()).SizeBytes == 0 {
		t.Skip("it is not known here")
	}
	eventually(t, "the disk of the data directory", func() (bool, string) { return n.Status().Disk != nil, "" })
	for _, s := range n.Spools().Spools {
		if s.Disk == nil || s.Disk.FreeBytes <= 0 || s.Disk.SizeBytes < s.Disk.FreeBytes || s.Disk.ReserveBytes <= 0 {
			t.Errorf("%s %s: %+v", s.Kind, s.Name, s.Disk)
		}
	}
}
