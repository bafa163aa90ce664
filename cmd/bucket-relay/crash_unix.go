//go:build unix

package main

import (
	"os"
	"runtime"
	"runtime/debug"

	"golang.org/x/sys/unix"
)

// configureCrashes makes a panic or a fatal runtime error end the process with SIGABRT
// and without a core dump.
//
// By default Go exits with code 2 after a crash. That is also the code for a configuration error,
// after which a supervisor must not restart the process. A core dump would contain the network key.
func configureCrashes() {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_CORE, &limit); err == nil {
		limit.Cur = 0
		if runtime.GOOS == "linux" && limit.Max > 0 {
			// Linux ignores a limit of 0 if core_pattern is a pipe. A limit of one byte
			// disables both pipes and files.
			limit.Cur = 1
		}
		_ = unix.Setrlimit(unix.RLIMIT_CORE, &limit) // a soft limit within the hard limit is always allowed
	}
	if runtime.GOOS == "linux" {
		// Exclude all memory from a dump that is written despite the limit. This fails only without /proc.
		if filter, err := os.OpenFile("/proc/self/coredump_filter", os.O_WRONLY, 0); err == nil {
			_, _ = filter.WriteString("0")
			_ = filter.Close()
		}
	}
	debug.SetTraceback("crash")
}
