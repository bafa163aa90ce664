//go:build unix

package inbox

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// mustTreeInbox opens an inbox that contains a directory, a file, and a symbolic link to a
// directory outside. The test fails if anything is written outside.
func mustTreeInbox(t *testing.T, change ...func(*Config)) (in *Inbox, dir string) {
	t.Helper()
	base := disktest.MemDir(t)
	dir = filepath.Join(base, "in")
	for _, d := range []string{"in/dir", "outside"} {
		if err := os.MkdirAll(filepath.Join(base, d), 0o750); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "file"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("../outside", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	in, err := openTestInbox(dir, append(change, withSubdirectories)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		mustClose(t, in)
		if des, err := os.ReadDir(filepath.Join(base, "outside")); err != nil || len(des) > 0 {
			t.Errorf("the directory outside the inbox contains %v, %v", des, err)
		}
	})
	return in, dir
}

// An existing entry is not changed if a path needs it to be a directory, or if a file needs the
// name of a directory.
func TestPathConflicts(t *testing.T) {
	t.Parallel()
	for how, want := range map[Conflict]map[string]string{
		ConflictSuffix:  {"new/a": "new/a", "dir/a": "dir/a", "dir": "dir~2", "file/a": "file~2/a", "link/b/c": "link~2/b/c", "file~2/a": "file~2/a~2"},
		ConflictReject:  {"new/a": "new/a", "dir/a": "dir/a", "dir": "", "file/a": "", "link/b/c": ""},
		ConflictReplace: {"new/a": "new/a", "dir/a": "dir/a", "dir": "", "file/a": "", "link/b/c": ""},
	} {
		in, dir := mustTreeInbox(t, func(c *Config) { c.OnConflict = how })
		for i, name := range []string{"new/a", "dir/a", "dir", "file/a", "link/b/c", "file~2/a"} {
			as, asked := want[name]
			if !asked {
				continue
			}
			r, err := put(in, arrival(testID(uint64(i+1)), name, name), name)
			if as == "" {
				if !errors.Is(err, spool.ErrNameTaken) {
					t.Errorf("%s %s: %+v, %v", how, name, r, err)
				}
				continue
			}
			text, readErr := os.ReadFile(filepath.Join(dir, as))
			if err != nil || r.PublishedAs != as || string(text) != name {
				t.Errorf("%s %s: published as %q, %v; content %q, %v", how, name, r.PublishedAs, err, text, readErr)
			}
		}
	}
}

// A file and a directory in the same group may need the same name.
func TestFileAndDirectoryWithTheSameNameInOneGroup(t *testing.T) {
	t.Parallel()
	in, _ := mustTreeInbox(t)
	var all []spool.Staging
	for i, name := range []string{"x", "x/y", "z/y", "z"} {
		s, err := in.Begin(arrival(testID(uint64(i+1)), name, "text"))
		if err == nil {
			_, err = s.Write([]byte("text"))
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, s)
	}
	want := []string{"x", "x~2/y", "z/y", "z~2"}
	for i, r := range in.PublishAll(all) {
		if r.Err != nil || r.Receipt.PublishedAs != want[i] {
			t.Errorf("%d: %q, %v, want %q", i, r.Receipt.PublishedAs, r.Err, want[i])
		}
	}
}

func TestUnsafePathsAreRejected(t *testing.T) {
	t.Parallel()
	in, _ := mustTreeInbox(t)
	for _, name := range []string{"../x", "dir/../../x", "/x", "dir//x", "dir/", ".relay/stage/x", "dir/.x", ".", "dir/.", "a/\n/b", "a\x00/b"} {
		if _, err := put(in, arrival("", name, "x"), "x"); !errors.Is(err, spool.ErrName) {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// Files in subdirectories count as unread too.
func TestUnreadFilesInSubdirectoriesAreCounted(t *testing.T) {
	t.Parallel()
	in, _ := mustTreeInbox(t)
	for i := range 3 {
		if _, err := put(in, arrival("", "d"+strconv.Itoa(i)+"/x", "x"), "x"); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 { // scan steps
		if _, err := in.Follow(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if u := in.Stats().Unread; u.Files != 4 {
		t.Errorf("%+v, want 4 files", u)
	}
}
