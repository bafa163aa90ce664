//go:build unix

package disk

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// LockFile takes an exclusive flock on <dir>/<name>, and creates the file if needed. The lock is
// released by [Unlock], or when the process ends for any reason. If the lock is held, the error is spool.ErrLocked.
func LockFile(dir, name string) (*os.File, error) {
	path := filepath.Join(dir, name)
	f, err := safepath.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o640)
	if err != nil {
		return nil, err
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if err == nil {
		return f, nil
	}
	_ = f.Close()
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil, fmt.Errorf("%w: %s", spool.ErrLocked, dir)
	}
	return nil, fmt.Errorf("lock %s: %w", path, err)
}

// Unlock releases the lock on f and closes f. Close alone is not enough: a child process that another
// goroutine is starting shares the descriptor, and with it the lock, until it has executed its program.
func Unlock(f *os.File) error {
	_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // it fails only for a closed file, which Close reports
	return f.Close()
}

// IsLocked reports whether a process holds the lock of LockFile. It needs only read access to the file,
// and holds a shared lock for a moment.
func IsLocked(dir, name string) (bool, error) {
	f, err := safepath.OpenFile(filepath.Join(dir, name), os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return true, f.Close()
	}
	return false, errors.Join(err, Unlock(f))
}

// IsCrossDevice reports whether a rename or link failed because the two
// directories are on different file systems.
func IsCrossDevice(err error) bool { return errors.Is(err, unix.EXDEV) }

// IsNotPermitted reports whether err is a permission error.
func IsNotPermitted(err error) bool { return errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES) }

// IsUnsupported reports whether err means that the file system does not support the operation.
// link(2) and symlink(2) return EPERM in that case.
func IsUnsupported(err error) bool {
	return errors.Is(err, unix.EPERM) || errors.Is(err, errors.ErrUnsupported)
}

// IsFull reports whether err means that the file system is full or a quota is exceeded.
func IsFull(err error) bool {
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
}

var localFileSystem = FileSystem{Local, "local"}

func checkSpool(FileSystem) error { return nil }

// MaxOpenFiles returns the process's limit on open files, or 0 if it is unknown.
func MaxOpenFiles() int {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32))
}
