package config

import (
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// run calls fn on a thread that has the account's ids and no capabilities.
func (a *Account) run(fn func()) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so no other goroutine runs with these ids
		err := a.assume()
		if err == nil {
			fn()
		}
		result <- err
	}()
	return <-result
}

// assume changes the ids of the calling thread only. The wrappers in package syscall would change all threads.
func (a *Account) assume() error {
	if err := unix.Setgroups(a.Groups); err != nil {
		return os.NewSyscallError("setgroups", err)
	}
	uid, gid := uintptr(a.UID), uintptr(a.GID)
	if _, _, errno := unix.RawSyscall(sysSetresgid, gid, gid, gid); errno != 0 {
		return os.NewSyscallError("setresgid", errno)
	}
	if _, _, errno := unix.RawSyscall(sysSetresuid, uid, uid, uid); errno != 0 {
		return os.NewSyscallError("setresuid", errno)
	}
	return nil
}
