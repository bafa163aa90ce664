//go:build unix

package disktest

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// linkDirs are directories that hold the same symbolic link.
type linkDirs struct {
	root string
	top  disk.Dir
	dirs []disk.Dir // a, b and c
}

func newLinkDirs(t *testing.T, open func(string) (disk.Dir, error)) *linkDirs {
	t.Helper()
	l := &linkDirs{root: MemDir(t)}
	for _, name := range []string{"a", "b", "c"} {
		if err := os.Mkdir(filepath.Join(l.root, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	l.open(t, open)
	return l
}

func (l *linkDirs) open(t *testing.T, open func(string) (disk.Dir, error)) {
	t.Helper()
	var err error
	if l.top, err = open(l.root); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.top.Close() })
	l.dirs = nil
	for _, name := range []string{"a", "b", "c"} {
		d, err := l.top.Sub(name, false)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = d.Close() })
		l.dirs = append(l.dirs, d)
	}
}

// wantLink checks that name is a symbolic link with the given target and link count.
func wantLink(t *testing.T, d disk.Dir, name, target string, links uint64) {
	t.Helper()
	st, err := d.Stat(name)
	if err != nil || st.Mode.Type() != fs.ModeSymlink {
		t.Errorf("%s/%s: mode %v, %v; want a symbolic link", d.Path(), name, st.Mode, err)
	}
	if runtime.GOOS == "linux" && st.Links != links { // the link count is checked only on Linux
		t.Errorf("%s/%s has %d names, want %d", d.Path(), name, st.Links, links)
	}
	if got, err := d.Readlink(name); got != target || err != nil {
		t.Errorf("%s/%s points to %q, %v; want %q", d.Path(), name, got, err, target)
	}
}

func TestSymbolicLinkCanBeHardLinked(t *testing.T) {
	for what, open := range map[string]func(string) (disk.Dir, error){"disk": disk.Open, "fault disk": New(t).Open} {
		t.Run(what, func(t *testing.T) {
			l := newLinkDirs(t, open)
			a, b, c := l.dirs[0], l.dirs[1], l.dirs[2]
			mustWrite(t, filepath.Join(l.root, "a", "file"), "text")
			// The targets are an existing file, a missing file, and text that is not a path.
			for _, target := range []string{"file", "../none", "collector=x y/\xff"} {
				wantErr(t, "symlink", a.Symlink(target, "l"), nil)
				wantErr(t, "symlink over it", a.Symlink("x", "l"), fs.ErrExist)
				wantErr(t, "symlink over a file", a.Symlink("x", "file"), fs.ErrExist)
				wantLink(t, a, "l", target, 1)
				wantErr(t, "link to b", a.Link("l", b, "m"), nil)
				wantErr(t, "link to c", b.Link("m", c, "l"), nil)
				wantErr(t, "link over it", a.Link("l", c, "l"), fs.ErrExist)
				wantLink(t, a, "l", target, 3)
				wantLink(t, b, "m", target, 3)
				wantErr(t, "remove", a.Remove("l"), nil)
				wantLink(t, c, "l", target, 2)
				wantErr(t, "replace", b.Symlink("other", "n"), nil)
				wantErr(t, "replace", b.Rename("n", c, "l"), nil)
				wantLink(t, b, "m", target, 1)
				wantLink(t, c, "l", "other", 1)
				wantErr(t, "remove", firstError(b.Remove("m"), c.Remove("l")), nil)
			}
			_, err := a.Readlink("file")
			wantErr(t, "readlink of a file", err, syscall.EINVAL)
			_, err = a.Readlink("none")
			wantErr(t, "readlink of nothing", err, fs.ErrNotExist)
		})
	}
}

// A hard link survives a power cut only if its own directory was synced.
func TestPowerCutLosesUnsyncedHardLinks(t *testing.T) {
	for synced := range 8 { // one bit for each directory
		fd := New(t)
		l := newLinkDirs(t, fd.Open)
		a, b, c := l.dirs[0], l.dirs[1], l.dirs[2]
		wantErr(t, "links", firstError(a.Symlink("x", "l"), a.Link("l", b, "l"), a.Link("l", c, "l")), nil)
		left := uint64(0)
		for i, d := range l.dirs {
			if synced>>i&1 == 1 {
				wantErr(t, "sync", d.Sync(), nil)
				left++
			}
		}
		fd.CutPower()
		wantErr(t, "symlink after the power cut", a.Symlink("x", "m"), ErrPowerCut)
		_, err := a.Readlink("l")
		wantErr(t, "readlink after the power cut", err, ErrPowerCut)
		fd.Restore(nil, l.root)
		l.open(t, fd.Open)
		for i, d := range l.dirs {
			if synced>>i&1 == 1 {
				wantLink(t, d, "l", "x", left)
				continue
			}
			_, err := d.Stat("l")
			wantErr(t, d.Path()+" was not synced", err, fs.ErrNotExist)
		}
	}
}

func TestOperationsOnSymbolicLinksAreStepsThatCanFail(t *testing.T) {
	fd := New(t)
	l := newLinkDirs(t, fd.Open)
	a := l.dirs[0]
	fd.FailAt(1, syscall.EIO)
	wantErr(t, "symlink", a.Symlink("x", "l"), syscall.EIO)
	want(t, "after it failed", files(t, a.Path()), "")
	wantErr(t, "symlink again", a.Symlink("x", "l"), nil)
	fd.FailAt(1, syscall.EIO)
	_, err := a.Readlink("l")
	wantErr(t, "readlink", err, syscall.EIO)
	wantLink(t, a, "l", "x", 1)
	want(t, "steps", len(fd.Ops()), 2)
	want(t, "step", fd.Ops()[0].String(), "1: readlink a/l")
}
