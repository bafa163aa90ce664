//go:build unix

package main

import "golang.org/x/sys/unix"

// processRuns reports whether a process with this ID exists.
func processRuns(pid int) bool { return unix.Kill(pid, 0) == nil }
