//go:build unix

package disk_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// countedDir counts the subdirectories that are opened below it, and records their syncs.
type countedDir struct {
	disk.Dir
	counts *dirCounts
}

type dirCounts struct {
	mu           sync.Mutex
	opened, open int
	synced       []string
}

func (d countedDir) Unwrap() disk.Dir { return d.Dir }

func (d countedDir) count(change func(*dirCounts)) {
	d.counts.mu.Lock()
	defer d.counts.mu.Unlock()
	change(d.counts)
}

func (d countedDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	d.count(func(c *dirCounts) {
		c.opened++
		c.open++
	})
	return countedDir{sub, d.counts}, nil
}

func (d countedDir) Close() error {
	d.count(func(c *dirCounts) { c.open-- })
	return d.Dir.Close()
}

func (d countedDir) Sync() error {
	d.count(func(c *dirCounts) { c.synced = append(c.synced, d.Path()) })
	return d.Dir.Sync()
}

func mustCreateIn(t *testing.T, tree *disk.Tree, path string) {
	t.Helper()
	f, err := tree.Create(path, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestHeldTreeOpensEachParentOnceAndClosesItAtTheRelease(t *testing.T) {
	t.Parallel()
	plain, _, _ := newTree(t)
	if on, err := plain.FileSystem(); err != nil || !on.IsLocal() {
		t.Skip("needs a local file system")
	}
	mustCreateIn(t, plain, "a/b/c/0")
	counts := &dirCounts{}
	tree := disk.NewTree(countedDir{plain.Dir, counts})
	release := tree.Hold()
	for _, path := range []string{"a/b/c/1", "a/b/2", "a/b/c/3"} {
		mustCreateIn(t, tree, path)
	}
	release()
	if counts.opened != 3 || counts.open != 0 {
		t.Errorf("%d directories were opened, and %d are still open", counts.opened, counts.open)
	}
}

func TestHeldTreeFollowsNoDirectoryThatHasLeftIt(t *testing.T) {
	t.Parallel()
	for _, moved := range []string{"a", "a/b"} {
		tree, beside, top := newTree(t)
		defer tree.Hold()()
		mustCreateIn(t, tree, "a/b/first")
		taken := filepath.Join(beside.Path(), "taken")
		if err := errors.Join(os.Rename(filepath.Join(top, moved), taken), os.Symlink(taken, filepath.Join(top, moved))); err != nil {
			t.Fatal(err)
		}
		if _, err := tree.Stat("a/b/first"); !errors.Is(err, spool.ErrUnsafe) {
			t.Errorf("a link to the former %s gives %v", moved, err)
		}

		if err := os.Remove(filepath.Join(top, moved)); err != nil {
			t.Fatal(err)
		}
		mustCreateIn(t, tree, "a/b/second")
		if err := os.Rename(filepath.Join(top, moved), taken+"-too"); err != nil {
			t.Fatal(err)
		}
		mustCreateIn(t, tree, "a/b/third")
		if _, err := os.Stat(filepath.Join(top, "a/b/third")); err != nil {
			t.Errorf("after a consumer has taken %s: %v", moved, err)
		}
	}
}

func TestTreeSyncsManyDirectoriesAfterTheirParents(t *testing.T) {
	t.Parallel()
	plain, _, _ := newTree(t)
	counts := &dirCounts{}
	tree := disk.NewTree(countedDir{plain.Dir, counts})
	const parents = 40
	for i := range parents {
		mustCreateIn(t, tree, fmt.Sprintf("%d/sub/file", i))
	}
	if err := tree.Sync(); err != nil {
		t.Fatal(err)
	}
	byDepth := func(a, b string) int { return strings.Count(a, "/") - strings.Count(b, "/") }
	if len(counts.synced) != 1+2*parents || !slices.IsSortedFunc(counts.synced, byDepth) || counts.open != 0 {
		t.Errorf("%d directories are open after the syncs of %v", counts.open, counts.synced)
	}
}
