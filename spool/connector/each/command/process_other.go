//go:build unix && !linux

package command

import (
	"context"
	"syscall"
)

// ownGroup starts a command in its own session and process group. Ctrl-C does not reach it, and a prompt on /dev/tty fails
// instead of stopping it.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// killAttempt finds no processes, because there is no /proc. The next attempt waits for the lock.
func killAttempt(string) bool { return false }

// ReapLoop returns at once. Only a Linux container runs this program as process 1.
func (*Processes) ReapLoop(context.Context) {}
