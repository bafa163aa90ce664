package datadir

import (
	"os"
	"path/filepath"
	"testing"
)

// A node that failed to start on a full disk could never free space by delivering files.
func TestIdentityOpensOnAFullDisk(t *testing.T) {
	dir := t.TempDir()
	first := mustOpen(t, dir, "a-long-name").Get()
	for _, name := range []string{"a-long-name", "short", "a-long-name"} {
		if err := os.Symlink("/dev/full", filepath.Join(dir, IdentityFile+".tmp")); err != nil {
			t.Fatal(err)
		}
		again := mustOpen(t, dir, name).Get()
		stored, err := ReadIdentity(filepath.Join(dir, IdentityFile))
		if err != nil || stored != again || again.NodeID != first.NodeID || again.Name != name || again.Incarnation != first.Incarnation+1 {
			t.Errorf("after %+v the start is %+v, stored %+v, %v", first, again, stored, err)
		}
		first = again
	}
	if err := os.Symlink("/dev/full", filepath.Join(dir, IdentityFile+".tmp")); err != nil {
		t.Fatal(err)
	}
	// Longer content is not written in place, because a crash could tear it. The node starts anyway, as it
	// must on disks that reject every write.
	k, err := OpenIdentity(dir, "a-name-that-needs-more-room")
	if err != nil || k.Get().NodeID != first.NodeID || k.Get().Incarnation != first.Incarnation+1 {
		t.Errorf("the node does not start: %v", err)
	}
	if stored, err := ReadIdentity(filepath.Join(dir, IdentityFile)); err != nil || stored != first {
		t.Errorf("the stored identity changed to %+v, %v", stored, err)
	}
	if err := os.Remove(filepath.Join(dir, IdentityFile)); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("/dev/full", filepath.Join(dir, IdentityFile+".tmp")); err != nil {
		t.Fatal(err)
	}
	k = mustOpen(t, dir, "a")
	if !IsFull(k.UnsavedID()) || !IsFull(k.Backlog().Err()) {
		t.Errorf("a new node reports %v and %v, want a full disk", k.UnsavedID(), k.Backlog().Err())
	}
	k.Backlog().Retry() // the failed write has removed the link
	if stored, err := ReadIdentity(filepath.Join(dir, IdentityFile)); err != nil || stored != k.Get() || k.UnsavedID() != nil || k.Backlog().Err() != nil {
		t.Errorf("after the retry: %+v, %v, %v, %v", stored, err, k.UnsavedID(), k.Backlog().Err())
	}
}
