package mount

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
)

// Nearest returns the deepest part of a path that this process can look up, and its file system. It blocks while a
// share does not respond.
func Nearest(path string) (string, disk.FileSystem) {
	for ; ; path = filepath.Dir(path) {
		on, err := disk.FileSystemOf(path)
		if err == nil || path == filepath.Dir(path) {
			return path, on
		}
	}
}

// FixesOwners reports whether the options of a mount decide the owner and the mode of a path, so that even root is
// denied a change.
func FixesOwners(path string) bool {
	_, on := Nearest(path)
	return on.Kind == disk.FAT
}

// AccessRemedy says how a user gets write access to a path if a server or the options of a mount decide about that.
// It returns "" if root can grant the access on this machine.
func AccessRemedy(path, user string) string {
	if !perm.IsSupported {
		return ""
	}
	dir, on := Nearest(path)
	return accessRemedy(on, dir, user)
}

func accessRemedy(on disk.FileSystem, dir, user string) string {
	switch on.Kind {
	case disk.FAT:
		return fmt.Sprintf("mount the disk with the option uid=%s, because %s stores no owners", user, on.Name)
	case disk.SMB:
		return fmt.Sprintf("mount the share with the option uid=%s, and with an account that may write to %s", user, dir)
	case disk.NFS:
		if user == "root" {
			return "use another user than root, which an NFS server with root_squash treats as a guest"
		}
		return fmt.Sprintf("on the NFS server, let the user id that %s has on this machine write to the directory that is mounted as %s", user, dir)
	}
	return ""
}

// ACLRemedy says how a path on a local file system without POSIX ACLs gets them. ZFS has none by default. It returns ""
// for a share or FAT, where [AccessRemedy] applies.
func ACLRemedy(path string) string {
	dir, on := Nearest(path)
	if !perm.IsSupported || on.Kind != disk.Local {
		return ""
	}
	own, _ := readOwnTable() // without it, the dataset is unknown
	return aclRemedy(own.mountOf(dir))
}

func aclRemedy(m entry) string {
	if m.fsType != "zfs" {
		return "turn on POSIX ACLs for the file system, on ZFS with 'sudo zfs set acltype=posix DATASET'"
	}
	return fmt.Sprintf("turn on POSIX ACLs for the ZFS dataset with 'sudo zfs set acltype=posix %s'", strings.ReplaceAll(m.source, `\040`, `\ `))
}

// SquashedDir returns the directory on NFS in which an operation of root has been denied, or "" for any other error.
// The usual cause is root_squash, the default option of an export.
func SquashedDir(err error) string {
	denied, hasPath := errors.AsType[*fs.PathError](err)
	if !hasPath || !errors.Is(err, fs.ErrPermission) || os.Geteuid() != 0 {
		return ""
	}
	if dir, on := Nearest(denied.Path); on.Kind == disk.NFS {
		return dir
	}
	return ""
}
