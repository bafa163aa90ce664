package safepath

import (
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// ReadsAll reports whether the calling thread has CAP_DAC_READ_SEARCH although its user is not root.
func ReadsAll() bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err == nil && sets[0].Effective&(1<<unix.CAP_DAC_READ_SEARCH) != 0 && os.Geteuid() != 0
}

// WithholdReadAll keeps the programs that this process starts from inheriting CAP_DAC_READ_SEARCH, because they do not
// apply the rule. The process keeps the capability.
func WithholdReadAll() error {
	if !ReadsAll() {
		return nil
	}
	_, _, errno := syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_CAP_AMBIENT,
		unix.PR_CAP_AMBIENT_LOWER, unix.CAP_DAC_READ_SEARCH, 0, 0, 0)
	if errno != 0 {
		return fmt.Errorf("lower the ambient capability: %w", errno)
	}
	return nil
}
