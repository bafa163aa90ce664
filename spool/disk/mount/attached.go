package mount

import (
	"errors"
	"path"
	"slices"
	"strings"
	"syscall"
)

// Attached is a file system that can fail while the machine keeps working.
type Attached struct {
	Point   string
	IsShare bool // it depends on a server or a process, or is mounted on demand
}

// Holds reports whether a path is at or below the mount point.
func (a Attached) Holds(path string) bool { return isAtOrBelow(path, a.Point) }

// shareTypes lists the types of shares, without a subtype such as ".sshfs".
var shareTypes = []string{
	"9p", "afs", "autofs", "beegfs", "ceph", "cifs", "fuse", "fuseblk", "gpfs", "lustre", "nfs", "nfs4", "smb3", "vboxsf", "virtiofs",
}

// ListAttached returns all mounts except the machine's own: the root, and the local file systems directly below it,
// such as /var. It accesses none of them. A system without a mount table has none.
func ListAttached() []Attached {
	own, _ := readOwnTable()
	return own.attached()
}

func (t table) attached() (all []Attached) {
	for _, m := range t {
		fsType, _, _ := strings.Cut(m.fsType, ".")
		isShare := slices.Contains(shareTypes, fsType)
		if m.point != "/" && (isShare || path.Dir(m.point) != "/") {
			all = append(all, Attached{Point: m.point, IsShare: isShare})
		}
	}
	return all
}

// IsUnreachable reports whether an error comes from a failed disk, or from a share without its server.
func IsUnreachable(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains(
		[]syscall.Errno{syscall.ENOTCONN, syscall.ESTALE, syscall.EHOSTDOWN, syscall.EIO, syscall.ENODEV, syscall.ETIMEDOUT},
		errno,
	)
}
