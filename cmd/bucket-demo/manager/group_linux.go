package manager

import "syscall"

// ownGroup puts a process in its own group, and makes the kernel kill it when the thread that
// started it exits.
func ownGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// killGroup kills the process group that pid leads. The group may be empty.
func killGroup(pid int) { _ = syscall.Kill(-pid, syscall.SIGKILL) }
