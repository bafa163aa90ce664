package manager

import (
	"os"
	"syscall"
)

// ownGroup shields a process from the console's Ctrl-C. The manager receives the interrupt and
// stops the processes in order.
func ownGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

// killGroup kills the process, but not its children.
func killGroup(pid int) {
	if p, err := os.FindProcess(pid); err == nil {
		_ = p.Kill()
	}
}
