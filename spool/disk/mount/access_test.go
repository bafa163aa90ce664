package mount

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

func TestAccessRemedyFitsTheFileSystem(t *testing.T) {
	for _, c := range []struct {
		kind       disk.Kind
		user, want string
	}{
		{disk.FAT, "alice", "uid=alice"},
		{disk.SMB, "alice", "uid=alice"},
		{disk.NFS, "alice", "on the NFS server"},
		{disk.NFS, "root", "root_squash"},
	} {
		if got := accessRemedy(disk.FileSystem{Kind: c.kind}, "/mnt", c.user); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
	local := filepath.Join(t.TempDir(), "missing")
	if got := AccessRemedy(local, "alice") + SquashedDir(&fs.PathError{Path: local, Err: fs.ErrPermission}); got != "" {
		t.Errorf("a local directory: got %q", got)
	}
}

func TestACLRemedyNamesTheDataset(t *testing.T) {
	mounts, err := parseTable("1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:40 / /tank rw - zfs tank/my\\040files rw,xattr,noacl\n")
	if err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]string{"/tank/in": `zfs set acltype=posix tank/my\ files'`, "/srv": "on ZFS with"} {
		if got := aclRemedy(mounts.mountOf(dir)); !strings.Contains(got, want) {
			t.Errorf("%s: got %q", dir, got)
		}
	}
}
