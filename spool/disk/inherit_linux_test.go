package disk_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Neither the systemd service nor a process outside the group can restore the setgid bit after a chmod.
func TestNewDirectoriesKeepSetgidWithoutSettingIt(t *testing.T) {
	t.Parallel()
	const mode = fs.ModeDir | fs.ModeSetgid | fs.ModeSticky | 0o773 // more than the umask allows
	tree, beside, top := newTree(t)
	if err := errors.Join(os.Chmod(top, mode), os.Mkdir(filepath.Join(top, ".new.dir"), 0o700)); err != nil { // left by a kill
		t.Fatal(err)
	}
	if err := disk.NewTree(restricted{tree.Dir}).Put(beside, "x", "a/b/c/x", false); err != nil {
		t.Fatal(err)
	}
	want, err := disk.InheritanceOf(tree)
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"a", "a/b", "a/b/c"} {
		d, err := tree.OpenDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		st, statErr := d.Self()
		got, err := disk.InheritanceOf(d)
		if err := errors.Join(statErr, err, d.Close()); err != nil || st.Mode != mode || got != want {
			t.Errorf("%s: %v and %+v, %v; want %v and %+v", dir, st.Mode, got, err, mode, want)
		}
		if left, err := filepath.Glob(filepath.Join(top, dir, "../.new.*")); len(left) > 0 || err != nil {
			t.Errorf("left over: %s, %v", left, err)
		}
	}
}
