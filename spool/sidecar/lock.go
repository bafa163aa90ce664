package sidecar

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// LockName is the name of the lock file in a sidecar's directory.
const LockName = "lock"

// lockTime is how long Lock keeps trying. IsRunning holds the lock briefly to test whether it is free.
const lockTime = 100 * time.Millisecond

// Lock locks a sidecar's directory until the file is passed to [disk.Unlock] or the process ends. It returns
// spool.ErrLocked if another process holds the directory.
func Lock(dir disk.Dir) (f *os.File, err error) {
	for began := time.Now(); time.Since(began) < lockTime; time.Sleep(lockTime / 10) {
		if f, err = disk.LockFile(dir.Path(), LockName); !errors.Is(err, spool.ErrLocked) {
			break
		}
	}
	return f, err
}

// IsRunning reports whether a process holds the directory. It needs only read access.
func IsRunning(dir disk.Dir) (bool, error) { return disk.IsLocked(dir.Path(), LockName) }

// Sleep waits for the given time, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
