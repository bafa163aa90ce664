package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"

	"github.com/bucket-relay/bucket-relay/spool"
)

// LockFile takes an exclusive lock on <dir>/<name>, which is made if needed.
// The lock ends with the process, however that ends. spool.ErrLocked when taken.
func LockFile(dir, name string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, err
	}
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	err = windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &windows.Overlapped{})
	if err == nil {
		return f, nil
	}
	_ = f.Close()
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return nil, fmt.Errorf("%w: %s", spool.ErrLocked, dir)
	}
	return nil, err
}

// IsCrossDevice reports whether a rename or link failed because the two
// directories are on different volumes.
func IsCrossDevice(err error) bool { return errors.Is(err, windows.ERROR_NOT_SAME_DEVICE) }

// IsNotPermitted reports whether the error is about the rights on one file.
func IsNotPermitted(err error) bool { return errors.Is(err, windows.ERROR_ACCESS_DENIED) }

// IsUnsupported reports whether the file system has no such operation, or we may not use it
// at all, as with symbolic links.
func IsUnsupported(err error) bool {
	return errors.Is(err, windows.ERROR_PRIVILEGE_NOT_HELD) || errors.Is(err, windows.ERROR_INVALID_FUNCTION) ||
		errors.Is(err, windows.ERROR_NOT_SUPPORTED) || errors.Is(err, errors.ErrUnsupported)
}

// IsFull reports whether err says that there is no room on the disk.
func IsFull(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL)
}

// ownerOf knows of no numbers here.
func ownerOf(fs.FileInfo) (uid, gid uint32) { return 0, 0 }

// linksOf is 1: nobody tells here how many names a file has.
func linksOf(fs.FileInfo) uint64 { return 1 }

// MaxOpenFiles is 0: there is no limit to speak of.
func MaxOpenFiles() int { return 0 }
