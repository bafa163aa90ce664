package each

import (
	"context"
	"os"
	"syscall"
)

// ownGroup starts a command in its own process group, so that Ctrl-C does not reach it.
func ownGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

// endGroup kills a command, but not its children.
func endGroup(p *os.Process) error { return p.Kill() }

func killGroup(p *os.Process) { _ = p.Kill() }

// lockWork returns no lock, because os/exec passes no extra descriptors on Windows.
func lockWork(string) (*os.File, error) { return nil, nil }

// killMarked finds no processes, because there is no /proc.
func killMarked(string) bool { return false }

// reapLoop returns at once, because Windows has no zombie processes.
func (*children) reapLoop(context.Context) {}
