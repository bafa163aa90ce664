//go:build unix

package disk_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// After Sync, a file and its parent directories survive a power cut. That also holds if a killed
// process put the file there.
func TestPathIsDurableAfterSync(t *testing.T) {
	t.Parallel()
	for _, killed := range []bool{false, true} {
		fd := disktest.New(t)
		top := disktest.MemDir(t)
		open := func() *disk.Tree {
			d, err := fd.Open(top)
			if err != nil {
				t.Fatal(err)
			}
			return disk.NewTree(d)
		}
		tree := open()
		f, err := tree.Create("x", 0o600)
		if err == nil {
			err = f.Sync()
		}
		if err == nil {
			err = tree.Sync()
		}
		if err == nil {
			err = tree.Put(tree.Dir, "x", "a/b/x", false)
		}
		if err != nil {
			t.Fatal(err)
		}
		if killed {
			tree = open()
			tree.MarkUnsynced("a/b/x")
		}
		if err := tree.Sync(); err != nil {
			t.Fatal(err)
		}
		fd.CutPower()
		fd.Restore(nil, top)
		if _, err := os.Stat(filepath.Join(top, "a", "b", "x")); err != nil {
			t.Errorf("killed %v: %v", killed, err)
		}
	}
}
