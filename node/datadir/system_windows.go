package datadir

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

var ErrLocked = errors.New("in use by another node")

// Lock takes the lock that keeps a second node from a data directory.
// It ends with the process, however that ends.
func Lock(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, err
	}
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	if err := windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &windows.Overlapped{}); err != nil {
		_ = f.Close()
		return nil, errors.Join(ErrLocked, err)
	}
	return f, nil
}

// syncDir has nothing to do: NTFS journals directory entries itself.
func syncDir(string) error { return nil }

// GiveToOwner has nothing to do: files inherit their rights from the directory.
func GiveToOwner(string) error { return nil }

// sameDevice treats each drive as one file system.
func sameDevice(_, _ string) (bool, error) { return true, nil }
