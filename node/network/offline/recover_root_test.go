//go:build root && unix

package offline

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// The snapshot store truncates the file permTest whenever it is opened.
func TestRecoverByRootRejectsAUsersLink(t *testing.T) {
	dir, private := mustStoppedMember(t, "127.0.0.1:1"), filepath.Join(t.TempDir(), "private")
	nodetest.MustWrite(t, private, "kept")
	link := filepath.Join(dir, "raft", "snapshots", "permTest")
	if err := errors.Join(os.Symlink(private, link), os.Lchown(link, 12345, -1)); err != nil {
		t.Fatal(err)
	}
	_, err := Recover(t.Context(), RecoverConfig{DataDir: dir})
	_, isRejected := errors.AsType[*safepath.LinkError](err)
	if text, _ := os.ReadFile(private); !isRejected || string(text) != "kept" {
		t.Errorf("got %v, and the target contains %q", err, text)
	}
}

// The service that owns the directory must be able to read and replace the files that Recover writes.
func TestRecoverByRootLeavesTheFilesToTheOwner(t *testing.T) {
	const user, group = 12345, 12346
	dir := mustStoppedMember(t, "127.0.0.1:1")
	foreign := filepath.Join(dir, "elsewhere", "file")
	if err := os.Mkdir(filepath.Dir(foreign), 0o755); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, foreign, "")
	linked := filepath.Join(t.TempDir(), "linked")
	nodetest.MustWrite(t, linked, "")
	if err := os.Link(linked, filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(dir, user, group); err != nil {
		t.Fatal(err)
	}
	for _, dry := range []bool{true, false} {
		if _, err := Recover(t.Context(), RecoverConfig{DataDir: dir, DryRun: dry}); err != nil {
			t.Fatal(err)
		}
		seen := 0
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := os.Lstat(path)
			if err != nil {
				return err
			}
			is := info.Sys().(*syscall.Stat_t)
			own := path != foreign && path != filepath.Dir(foreign) && filepath.Base(path) != "link"
			if own != (is.Uid == user && is.Gid == group) {
				t.Errorf("dry run %t: %s belongs to %d:%d", dry, path, is.Uid, is.Gid)
			}
			seen++
			return nil
		})
		if err != nil || seen < 8 {
			t.Errorf("saw %d files, %v", seen, err)
		}
	}
}
