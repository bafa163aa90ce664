//go:build unix

package disk_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// newTree returns an empty tree and its parent directory, which contains a file "x" to put into the
// tree.
func newTree(t *testing.T) (tree *disk.Tree, beside disk.Dir, top string) {
	t.Helper()
	base := t.TempDir()
	top = filepath.Join(base, "top")
	for _, dir := range []string{top, filepath.Join(base, "outside")} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	mustWrite(t, filepath.Join(base, "x"))
	mustWrite(t, filepath.Join(base, "outside", "secret"))
	in, err := disk.Open(top)
	if err != nil {
		t.Fatal(err)
	}
	if beside, err = disk.Open(base); err != nil {
		t.Fatal(err)
	}
	tree = disk.NewTree(in)
	t.Cleanup(func() { _, _ = tree.Close(), beside.Close() })
	return tree, beside, top
}

func mustWrite(t *testing.T, path string) {
	t.Helper()
	if err := os.WriteFile(path, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestNoPathLeadsOutOfATree(t *testing.T) {
	t.Parallel()
	tree, beside, top := newTree(t)
	for _, link := range []string{"../outside", filepath.Join(filepath.Dir(top), "outside"), "."} {
		if err := os.Symlink(link, filepath.Join(top, "link")); err != nil {
			t.Fatal(err)
		}
		mustWrite(t, filepath.Join(top, "file"))
		for _, path := range []string{"link/secret", "../x", "a/../../x", "/etc/passwd", "link/../x", "file/x", "a//b", "./x", "a/..", "a/"} {
			if _, err := tree.Stat(path); err == nil {
				t.Errorf("%s with a link to %s: Stat succeeded", path, link)
			}
			if _, err := tree.Open(path); err == nil {
				t.Errorf("%s with a link to %s: Open succeeded", path, link)
			}
			if err := tree.Put(beside, "x", path, true); err == nil {
				t.Errorf("%s with a link to %s: Put succeeded", path, link)
			}
			if err := tree.Remove(path); err == nil {
				t.Errorf("%s with a link to %s: Remove succeeded", path, link)
			}
		}
		if err := os.Remove(filepath.Join(top, "link")); err != nil {
			t.Fatal(err)
		}
	}
	if err := tree.Put(beside, "x", "file/x", false); !errors.Is(err, spool.ErrUnsafe) {
		t.Errorf("below a file: %v", err)
	}
}

// A user who can remove files from the root can also remove them from a new subdirectory.
func TestNewDirectoriesInheritModeAndGroup(t *testing.T) {
	t.Parallel()
	group := os.Getegid()
	if tier.IsRoot(t) { // root may assign any group
		group = 4321
	}
	for _, mode := range []fs.FileMode{fs.ModeDir | 0o773, fs.ModeDir | fs.ModeSetgid | 0o773} {
		tree, beside, top := newTree(t)
		if err := errors.Join(os.Chown(top, -1, group), os.Chmod(top, mode)); err != nil {
			t.Fatal(err)
		}
		if err := tree.Put(beside, "x", "a/b/x", false); err != nil {
			t.Fatal(err)
		}
		for _, dir := range []string{"a", "a/b"} {
			st, err := tree.Stat(dir)
			if err != nil || st.Mode != mode || int(st.GID) != group {
				t.Errorf("%s: %v of group %d, %v, want %v of %d", dir, st.Mode, st.GID, err, mode, group)
			}
			left, err := filepath.Glob(filepath.Join(top, dir, ".*"))
			if len(left) > 0 || err != nil {
				t.Errorf("left over: %s, %v", left, err)
			}
		}
	}
}

// The packaged systemd unit sets RestrictSUIDSGID, which forbids the setgid bit. The rest of the
// mode must still be applied.
func TestNewDirectoriesInheritModeWhenSetgidIsForbidden(t *testing.T) {
	t.Parallel()
	_, beside, top := newTree(t)
	if err := os.Chmod(top, fs.ModeSetgid|0o770); err != nil {
		t.Fatal(err)
	}
	in, err := disk.Open(top)
	if err != nil {
		t.Fatal(err)
	}
	tree := disk.NewTree(restricted{in})
	if err := tree.Put(beside, "x", "a/b/x", false); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"a", "a/b"} {
		if st, err := tree.Stat(dir); err != nil || st.Mode.Perm() != 0o770 {
			t.Errorf("%s: %v, %v", dir, st.Mode, err)
		}
	}
	if err := tree.Close(); err != nil {
		t.Error(err)
	}
}

// restricted rejects the setgid bit, also in its subdirectories.
type restricted struct{ disk.Dir }

func (r restricted) Unwrap() disk.Dir { return r.Dir }

func (r restricted) Sub(name string, create bool) (disk.Dir, error) {
	d, err := r.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return restricted{d}, nil
}

func (r restricted) SetOwner(mode fs.FileMode, gid int) error {
	if mode&fs.ModeSetgid != 0 {
		return fs.ErrPermission
	}
	return r.Dir.SetOwner(mode, gid)
}

// Put recreates an empty directory that another process removes concurrently.
func TestPutRecreatesRemovedDirectories(t *testing.T) {
	t.Parallel()
	tree, beside, top := newTree(t)
	n := 0
	from := &removing{Dir: beside, before: func() {
		if n++; n < 4 {
			if err := os.Remove(filepath.Join(top, "a", "b")); err != nil {
				t.Error(err)
			}
		}
	}}
	if err := tree.Put(from, "x", "a/b/x", false); err != nil || n != 4 {
		t.Errorf("%d attempts: %v", n, err)
	}
	if err := errors.Join(os.RemoveAll(filepath.Join(top, "a")), tree.Sync()); err != nil {
		t.Errorf("sync of a removed directory: %v", err)
	}
}

// Sync does not fail if another user has revoked access to a subdirectory.
func TestSyncSkipsInaccessibleDirectories(t *testing.T) {
	t.Parallel()
	_, beside, top := newTree(t)
	in, err := disk.Open(top)
	if err != nil {
		t.Fatal(err)
	}
	d := &forbidden{Dir: in}
	tree := disk.NewTree(d)
	if err := tree.Put(beside, "x", "a/x", false); err != nil {
		t.Fatal(err)
	}
	d.now = true
	if err := errors.Join(tree.Sync(), tree.Close()); err != nil {
		t.Error(err)
	}
}

// forbidden denies access to its subdirectories while its field "now" is true.
type forbidden struct {
	disk.Dir
	now bool
}

func (s *forbidden) Unwrap() disk.Dir { return s.Dir }

func (s *forbidden) Sub(name string, create bool) (disk.Dir, error) {
	if s.now {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrPermission}
	}
	return s.Dir.Sub(name, create)
}

// removing calls the function in its field "before" at the start of each RenameNew.
type removing struct {
	disk.Dir
	before func()
}

func (r *removing) RenameNew(name string, to disk.Dir, newName string) error {
	r.before()
	return r.Dir.RenameNew(name, to, newName)
}

func TestWalkListsSubdirectories(t *testing.T) {
	t.Parallel()
	tree, _, top := newTree(t)
	deepest := strings.Repeat("d/", spool.MaxDepth)
	for _, dir := range []string{"a/b", "empty", ".relay/queues", "a/.git", deepest + "e", "shut"} {
		if err := os.MkdirAll(filepath.Join(top, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"1", "a/2", "a/b/3", ".relay/queues/4", "a/.git/5", deepest + "6", deepest + "e/7"} {
		mustWrite(t, filepath.Join(top, name))
	}
	if err := os.Symlink("a", filepath.Join(top, "link")); err != nil {
		t.Fatal(err)
	}
	want := []string{"1", "a/2", "a/b/3", deepest + "6", deepest + "e/", "link"}
	if os.Geteuid() != 0 { // root can read any directory
		if err := os.Chmod(filepath.Join(top, "shut"), 0); err != nil {
			t.Fatal(err)
		}
		want = append(want, "shut/")
	}
	w, err := tree.Walk(nil)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for {
		es, err := w.Next(1)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range es {
			if e.Type.IsDir() {
				e.Name += "/"
			}
			got = append(got, e.Name)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if w, err = tree.Walk(nil); err == nil {
		for range 9 {
			_, err = w.Next(1)
		}
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Errorf("closing an unfinished walk: %v", err)
	}
}
