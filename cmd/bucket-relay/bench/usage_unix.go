//go:build unix

package bench

import (
	"syscall"
	"time"
)

// processorTime returns what this process has used so far, user and system.
func processorTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // fails for wrong arguments only
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
