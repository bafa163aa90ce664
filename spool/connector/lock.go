package connector

import (
	"os"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// LockName is the name of the lock file in a connector's directory.
const LockName = "lock"

// Lock locks a connector's directory until the file is passed to [disk.Unlock] or the process ends. It returns
// spool.ErrLocked if another process holds the directory.
func Lock(dir disk.Dir) (*os.File, error) { return disk.AwaitLock(dir.Path(), LockName) }

// IsRunning reports whether a process holds the directory. It needs only read access.
func IsRunning(dir disk.Dir) (bool, error) { return disk.IsLocked(dir.Path(), LockName) }
