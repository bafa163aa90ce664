package datadir

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// ErrLocked is returned by Lock when another process holds the lock. It has another remedy than a locked inbox or outbox.
var ErrLocked = errors.New("in use by another node")

// Lock takes an exclusive lock that keeps other nodes out of a data directory. The lock is released
// by [Unlock], or when the process ends for any reason.
func Lock(path string) (*os.File, error) {
	f, err := disk.LockFile(filepath.Split(path))
	if errors.Is(err, spool.ErrLocked) {
		return nil, ErrLocked
	}
	return f, err
}

// Unlock releases the lock on f and closes f.
func Unlock(f *os.File) error { return disk.Unlock(f) }
