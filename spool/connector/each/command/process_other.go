//go:build unix && !linux

package command

import (
	"context"
	"syscall"
)

// ownGroup starts a command in its own process group, so that Ctrl-C does not reach it.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// killAttempt finds no processes, because there is no /proc. The next attempt waits for the lock.
func killAttempt(string) bool { return false }

// ReapLoop returns at once. Only a Linux container runs this program as process 1.
func (*Processes) ReapLoop(context.Context) {}
