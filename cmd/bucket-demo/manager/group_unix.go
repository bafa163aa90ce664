//go:build unix && !linux

package manager

import "syscall"

// ownGroup puts a process in its own group.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// killGroup kills the process group that pid leads. The group may be empty.
func killGroup(pid int) { _ = syscall.Kill(-pid, syscall.SIGKILL) }
