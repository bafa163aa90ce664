//go:build unix

package userdb

import (
	"errors"
	"os"
	"syscall"
)

// Become makes all threads of a process of root run as the user for good, and sets the variables that name the user.
func (u *User) Become() error {
	if err := syscall.Setgroups(u.Groups); err != nil {
		return os.NewSyscallError("setgroups", err)
	}
	if err := syscall.Setgid(u.GID); err != nil {
		return os.NewSyscallError("setgid", err)
	}
	if err := syscall.Setuid(u.UID); err != nil {
		return os.NewSyscallError("setuid", err)
	}
	return errors.Join(os.Setenv("HOME", u.Home), os.Setenv("USER", u.Name), os.Setenv("LOGNAME", u.Name))
}
