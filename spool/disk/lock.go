package disk

import (
	"errors"
	"os"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// lockTime is how long AwaitLock keeps trying.
const lockTime = 100 * time.Millisecond

// AwaitLock is [LockFile] for a lock that other processes probe. It outlasts [IsLocked], which holds the lock for a moment.
func AwaitLock(dir, name string) (f *os.File, err error) {
	for began := time.Now(); ; time.Sleep(lockTime / 10) {
		if f, err = LockFile(dir, name); !errors.Is(err, spool.ErrLocked) || time.Since(began) >= lockTime {
			return f, err
		}
	}
}
