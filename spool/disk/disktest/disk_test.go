//go:build unix

package disktest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The simulated disk must lose exactly what a real disk may lose, or the tests that use it prove
// nothing.
func TestPowerCutLosesUnsyncedChanges(t *testing.T) {
	for _, c := range []struct {
		what  string
		steps func(d, sub disk.Dir, f disk.File) error
		want  string
	}{
		{"nothing synced", func(_, _ disk.Dir, f disk.File) error { return nil }, "old=before"},
		{"only the bytes", func(_, _ disk.Dir, f disk.File) error { return f.Sync() }, "old=before"},
		{"only the name", func(d, _ disk.Dir, f disk.File) error { return d.Sync() }, "new= old=before"},
		{"both", func(d, _ disk.Dir, f disk.File) error { return firstError(f.Sync(), d.Sync()) }, "new=text old=before"},
		{"rename undone", func(d, sub disk.Dir, f disk.File) error {
			return firstError(f.Sync(), d.Sync(), d.Rename("new", d, "renamed"))
		}, "new=text old=before"},
		{"rename synced", func(d, sub disk.Dir, f disk.File) error {
			return firstError(f.Sync(), d.Rename("new", d, "renamed"), d.Sync())
		}, "old=before renamed=text"},
		{"rename over another undone", func(d, sub disk.Dir, f disk.File) error {
			return firstError(f.Sync(), d.Sync(), d.Rename("new", d, "old"))
		}, "new=text old=before"},
		{"remove undone", func(d, _ disk.Dir, f disk.File) error { return d.Remove("old") }, "old=before"},
		{"remove synced", func(d, _ disk.Dir, f disk.File) error { return firstError(d.Remove("old"), d.Sync()) }, "new="},
		{"moved out, target not synced", func(d, sub disk.Dir, f disk.File) error {
			return firstError(f.Sync(), d.Sync(), d.Rename("old", sub, "x"), d.Sync())
		}, "new=text old=before"},
		{"moved out, target synced", func(d, sub disk.Dir, f disk.File) error {
			return firstError(f.Sync(), d.Sync(), d.Rename("old", sub, "x"), sub.Sync())
		}, "new=text"},
		{"symbolic link undone", func(d, _ disk.Dir, f disk.File) error {
			return firstError(d.Sync(), d.Symlink("old", "l"))
		}, "new= old=before"},
		{"symbolic link synced", func(d, _ disk.Dir, f disk.File) error {
			return firstError(d.Symlink("old", "l"), d.Sync())
		}, "l->old new= old=before"},
		{"symbolic link removed, not synced", func(d, _ disk.Dir, f disk.File) error {
			return firstError(d.Symlink("old", "l"), d.Sync(), d.Remove("l"))
		}, "l->old new= old=before"},
		{"symbolic link replaced, not synced", func(d, _ disk.Dir, f disk.File) error {
			return firstError(d.Symlink("old", "l"), d.Symlink("new", "m"), d.Sync(), d.Rename("m", d, "l"))
		}, "l->old m->new new= old=before"},
	} {
		root, fd := MemDir(t), New(t)
		mustWrite(t, filepath.Join(root, "old"), "before")
		d, err := fd.Open(root)
		if err != nil {
			t.Fatal(err)
		}
		sub, err := d.Sub("sub", true)
		if err != nil {
			t.Fatal(err)
		}
		f, err := d.Create("new", 0o600)
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Write([]byte("text"))
		wantErr(t, c.what, firstError(err, c.steps(d, sub, f)), nil)
		fd.CutPower()
		wantErr(t, c.what+": after the power cut", d.Sync(), ErrPowerCut)
		_ = firstError(f.Close(), sub.Close(), d.Close())
		fd.Restore(nil, root)
		want(t, c.what, files(t, root), c.want)
	}
}

func TestFaultDiskFailsTheNthChange(t *testing.T) {
	root, fd := MemDir(t), New(t)
	d, err := fd.Open(root)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = d.Close() }()
	fd.FailAt(2, syscall.ENOSPC)
	f, err := d.Create("a", 0o600)
	wantErr(t, "first", err, nil)
	n, err := f.Write([]byte("text"))
	wantErr(t, "second", err, syscall.ENOSPC)
	want(t, "bytes of a write without space", n, 2)
	wantErr(t, "third", f.Close(), nil)
	wantErr(t, "fourth", d.Remove("a"), nil)
	want(t, "trace", len(fd.Ops()), 3) // Close is not counted
	_, err = os.Stat(filepath.Join(root, "a"))
	wantErr(t, "removed", err, os.ErrNotExist)
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// files lists the files of a directory as name=content and the symbolic links as
// name->target, sorted.
func files(t *testing.T, dir string) string {
	t.Helper()
	des, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, de := range des {
		path := filepath.Join(dir, de.Name())
		switch de.Type() {
		case fs.ModeDir:
			continue
		case fs.ModeSymlink:
			target, err := os.Readlink(path)
			wantErr(t, path, err, nil)
			out = append(out, de.Name()+"->"+target)
		default:
			text, err := os.ReadFile(path)
			wantErr(t, path, err, nil)
			out = append(out, de.Name()+"="+string(text))
		}
	}
	return strings.Join(out, " ")
}

func mustWrite(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func want(t *testing.T, what string, got, want any) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func wantErr(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got error %v, want %v", what, got, want)
	}
}
