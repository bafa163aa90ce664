package mount

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
)

// PointOf returns the mount point of the file system that holds path, with symbolic links resolved.
// It does not detect a bind mount within one file system.
func PointOf(path string) (string, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}
	for ; filepath.Dir(path) != path; path = filepath.Dir(path) {
		if is, err := IsPoint(path); err != nil || is {
			return path, err
		}
	}
	return path, nil
}

// IsPoint reports whether a directory is on another file system than its parent.
func IsPoint(path string) (bool, error) {
	dir, dirErr := os.Stat(path)
	parent, parentErr := os.Stat(filepath.Dir(path))
	if err := errors.Join(dirErr, parentErr); err != nil {
		return false, err
	}
	inner, _ := perm.Identify(dir)
	outer, _ := perm.Identify(parent)
	return inner.Device != outer.Device, nil
}

// HomeDirs returns the directories that systemd's ProtectHome applies to.
func HomeDirs() []string { return []string{"/home", "/var/home", "/root", "/run/user"} }

// IsHidden reports whether this process is a service whose sandbox hides a path.
func IsHidden(path string) bool {
	if os.Getenv("INVOCATION_ID") == "" {
		return false
	}
	own, _ := readOwnTable() // without it, nothing is known to be hidden
	return own.hides(path)
}
