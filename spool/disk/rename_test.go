//go:build linux || darwin || windows

package disk_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// mustOpenWith opens a new directory with the given files. Each file contains its name.
func mustOpenWith(t *testing.T, names ...string) disk.Dir {
	t.Helper()
	path := t.TempDir()
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(path, name), []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d, err := disk.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	return d
}

func TestRenameNewNeverReplaces(t *testing.T) {
	from, to := mustOpenWith(t, "a"), mustOpenWith(t, "taken")
	if err := errors.Join(os.Mkdir(filepath.Join(from.Path(), "dir"), 0o750), os.Mkdir(filepath.Join(to.Path(), "empty"), 0o750)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, newName string
		want          error
	}{
		{"a", "taken", fs.ErrExist}, {"dir", "empty", fs.ErrExist}, {"missing", "b", fs.ErrNotExist},
		{"a", "b", nil}, {"a", "c", fs.ErrNotExist}, {"dir", "dir", nil},
	} {
		if err := from.RenameNew(c.name, to, c.newName); !errors.Is(err, c.want) {
			t.Errorf("%s to %s: got %v, want %v", c.name, c.newName, err, c.want)
		}
	}
	for name, want := range map[string]string{"taken": "taken", "b": "a"} {
		if got, err := disk.ReadSmall(to, name, 100); string(got) != want {
			t.Errorf("%s has %q, %v", name, got, err)
		}
	}
}

// With link and unlink, an observer sees the new name while the old one still exists. A kill at that
// moment would duplicate the file.
func TestRenameNewNeverShowsBothNames(t *testing.T) {
	for range 50 {
		d := mustOpenWith(t, "old")
		renamed := make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() {
			defer close(renamed)
			if err := d.RenameNew("old", d, "new"); err != nil {
				t.Error(err)
			}
		})
		for done := false; !done; {
			select {
			case <-renamed:
				done = true
			default:
			}
			if _, err := d.Stat("new"); err == nil {
				if _, err := d.Stat("old"); err == nil {
					t.Error("the file has both names")
				}
				done = true
			}
		}
		wg.Wait()
	}
}
