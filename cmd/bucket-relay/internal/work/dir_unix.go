//go:build unix

package work

import (
	"os"
	"syscall"
)

// protectFromCleaner takes the lock that excludes an open directory from the clean-up of tmpfiles.d(5). It waits for a
// cleaner that is in the directory.
func protectFromCleaner(dir *os.File) error {
	return os.NewSyscallError("flock", syscall.Flock(int(dir.Fd()), syscall.LOCK_SH))
}
