package disk_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// ownRig has a node's files in the working directory, beside the directory out.
type ownRig struct {
	*testing.T
	open func(path string) (disk.Dir, error)
}

func newOwnRig(t *testing.T) ownRig {
	top := t.TempDir()
	t.Chdir(top)
	r := ownRig{T: t}
	for _, dir := range []string{"data/raft/snapshots", "data/inbox", "etc", "out"} {
		r.must(os.MkdirAll(dir, 0o700))
	}
	r.write("data/token", "data/raft/log", "etc/key.bak2", "etc/key.csv", "out/key.bak", "etc/key", "etc/real.yaml", "etc/hosts", "out/key")
	r.must(os.Symlink("real.yaml", "etc/relay.yaml"))
	own := disk.NewOwn(disk.OwnPaths{
		Home: disk.OwnDir{Path: top + "/data", Subdirs: []string{"raft"}}, Files: []string{top + "/etc/key", top + "/etc/relay.yaml"},
	})
	r.open = own.Wrap(disk.Open)
	return r
}

func (r ownRig) must(errs ...error) {
	r.Helper()
	if err := errors.Join(errs...); err != nil {
		r.Fatal(err)
	}
}

func (r ownRig) write(paths ...string) {
	for _, path := range paths {
		r.must(os.WriteFile(path, []byte(path), 0o600))
	}
}

// want checks whether the entries below the working directory belong to the node.
func (r ownRig) want(isOwn bool, paths ...string) {
	r.Helper()
	top, err := r.open(".")
	r.must(err)
	tree := disk.NewTree(top)
	for _, path := range paths {
		_, statErr := tree.Stat(path)
		f, openErr := tree.Open(path)
		if openErr == nil {
			r.must(f.Close())
		}
		if disk.IsOwn(statErr) != isOwn || (openErr == nil) == isOwn {
			r.Errorf("%s: got %v and %v", path, statErr, openErr)
		}
	}
	r.must(tree.Close())
}

func TestOwnFilesAreRecognizedUnderAnyName(t *testing.T) {
	r := newOwnRig(t)
	r.want(true, "etc/key", "etc/real.yaml", "etc/relay.yaml", "data", "data/token")
	r.must(os.Link("etc/key", "out/linked-key"), os.Link("data/token", "out/linked-token"), os.Link("etc/hosts", "out/hosts"))
	r.must(os.Link("data/raft/log", "out/linked-log"))
	r.want(true, "out/linked-key", "out/linked-token", "out/linked-log", "etc/key.bak2")
	r.want(false, "out/key", "out/key.bak", "etc/key.csv", "out/hosts", "etc/hosts")

	r.must(os.Rename("etc/real.yaml", "out/moved"), os.Rename("data", "out/moved-data"))
	r.want(true, "out/moved", "out/moved-data/token")
}

func TestOwnFileIsRecognizedAfterItsReplacement(t *testing.T) {
	r := newOwnRig(t)
	r.must(os.Link("etc/key", "out/previous"), os.Link("etc/hosts", "out/hosts"))
	r.want(false, "out/hosts") // the listing of the data directory is now cached
	r.write("new-key", "data/new-token")
	r.must(os.Rename("new-key", "etc/key"), os.Chtimes("data", time.Time{}, time.Now().Add(time.Hour)))
	r.want(true, "etc/key")
	r.must(os.Link("etc/key", "out/linked-key"), os.Link("data/new-token", "out/linked-token"))
	r.want(true, "out/linked-key", "out/linked-token")

	r.must(os.Chtimes("out/previous", time.Time{}, time.Now().Add(time.Hour))) // like another file that got the inode
	r.want(false, "out/previous")
}

func TestOwnDirectoriesAreNotOpened(t *testing.T) {
	r := newOwnRig(t)
	r.must(os.Symlink("data", "to-data"), os.Symlink("data/raft/snapshots", "to-snapshots"))
	for path, isOwn := range map[string]bool{
		"data": true, "to-data": true, "data/raft": true, "to-snapshots": true, "data/inbox": false, "to-data/inbox": false, "etc": false,
	} {
		d, err := r.open(path)
		if err == nil {
			r.must(d.Close())
		}
		if (err != nil) != isOwn || errors.Is(err, disk.ErrOwnDir) != isOwn {
			t.Errorf("%s: got %v", path, err)
		}
	}
}

func TestOwnFilesAreNotReplaced(t *testing.T) {
	r := newOwnRig(t)
	top, err := r.open(".")
	r.must(err)
	tree := disk.NewTree(top)
	for path, isOwn := range map[string]bool{
		"etc/key": true, "etc/relay.yaml": true, "etc/real.yaml": true, "data/token": true, "data/new/file": true, "etc/hosts": false, "out/key": false,
	} {
		r.write("staged")
		err := tree.Put(top, "staged", path, true)
		text, _ := os.ReadFile(path)
		if disk.IsOwn(err) != isOwn || (string(text) == "staged") == isOwn {
			t.Errorf("%s: got %v and the content %q", path, err, text)
		}
	}
	r.must(tree.Close())
}

func TestNameOfAMissingOwnFileStaysTaken(t *testing.T) {
	r := newOwnRig(t)
	top, err := r.open(".")
	r.must(err)
	tree := disk.NewTree(top)
	r.write("staged")
	if err := tree.Put(top, "staged", "etc/key", false); !errors.Is(err, os.ErrExist) {
		t.Errorf("with the file: got %v", err)
	}
	r.must(os.Remove("etc/key"))
	for _, replace := range []bool{false, true} {
		if err := tree.Put(top, "staged", "etc/key", replace); !disk.IsOwn(err) {
			t.Errorf("replace %t: got %v", replace, err)
		}
	}
	r.must(tree.Close())
}
