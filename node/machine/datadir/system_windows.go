package datadir

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// ErrLocked is returned by Lock when another process holds the lock.
var ErrLocked = errors.New("in use by another node")

// Lock takes an exclusive lock that keeps other nodes out of a data directory. The lock is released
// by [Unlock], or when the process ends for any reason.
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

// Unlock releases the lock on f and closes f.
func Unlock(f *os.File) error { return f.Close() }

// GiveToOwner does nothing, because files inherit their permissions from the directory.
func GiveToOwner(string) error { return nil }

// IsFull reports whether err comes from a full disk or an exhausted quota.
func IsFull(err error) bool {
	isDiskFull := errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL)
	return isDiskFull || errors.Is(err, windows.ERROR_DISK_QUOTA_EXCEEDED)
}
