package datadir

import (
	"os"
	"path/filepath"
	"testing"
)

// A node that can't write its number of starts would never make room on the disk.
func TestIdentityOpensOnAFullDisk(t *testing.T) {
	dir := t.TempDir()
	first := mustOpen(t, dir, "a-long-name").Get()
	for _, name := range []string{"a-long-name", "short", "a-long-name"} {
		if err := os.Symlink("/dev/full", filepath.Join(dir, IdentityFile+".tmp")); err != nil {
			t.Fatal(err)
		}
		again := mustOpen(t, dir, name).Get()
		stored, err := ReadIdentity(filepath.Join(dir, IdentityFile))
		if err != nil || stored != again || again.NodeID != first.NodeID || again.Name != name || again.Generation != first.Generation+1 {
			t.Errorf("after %+v the start is %+v, stored %+v, %v", first, again, stored, err)
		}
		first = again
	}
	if err := os.Symlink("/dev/full", filepath.Join(dir, IdentityFile+".tmp")); err != nil {
		t.Fatal(err)
	}
	// A longer text is not written over a shorter one, which a crash can tear, and some disks take no other either.
	k, err := OpenIdentity(dir, "a-name-that-needs-more-room")
	if err != nil || k.Get().NodeID != first.NodeID || k.Get().Generation != first.Generation+1 {
		t.Errorf("the node does not start: %v", err)
	}
	if stored, err := ReadIdentity(filepath.Join(dir, IdentityFile)); err != nil || stored != first {
		t.Errorf("what was there became %+v, %v", stored, err)
	}
	if err := os.Remove(filepath.Join(dir, IdentityFile)); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("/dev/full", filepath.Join(dir, IdentityFile+".tmp")); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenIdentity(dir, "a"); err == nil {
		t.Error("a new node runs by an id that is nowhere noted")
	}
}
