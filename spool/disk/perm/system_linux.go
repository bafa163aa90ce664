package perm

import (
	"errors"
	"os"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// IsSupported reports whether this system can share files between users.
const IsSupported = true

// openEntry has the flags that open any kind of entry for chownEntry, even a symbolic link.
const openEntry = unix.O_PATH | unix.O_NOFOLLOW

// As calls fn on a thread that has a user's ids, and waits for it. The thread has no capabilities unless the user is
// root. Goroutines that fn starts keep the ids of the process. As needs root; after an error, fn has not been called.
func As(a *userdb.User, fn func()) error {
	return onThread(func() error { return assume(a) }, fn)
}

// AsReader is like As, but the thread keeps CAP_DAC_READ_SEARCH, like a service that may read all files.
func AsReader(a *userdb.User, fn func()) error {
	return onThread(func() error {
		if err := unix.Prctl(unix.PR_SET_KEEPCAPS, 1, 0, 0, 0); err != nil {
			return os.NewSyscallError("prctl", err)
		}
		if err := assume(a); err != nil {
			return err
		}
		sets := [2]unix.CapUserData{{Effective: 1 << unix.CAP_DAC_READ_SEARCH, Permitted: 1 << unix.CAP_DAC_READ_SEARCH}}
		return os.NewSyscallError("capset", unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]))
	}, fn)
}

func onThread(setCredentials func() error, fn func()) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so no other goroutine runs with these ids
		err := setCredentials()
		if err == nil {
			fn()
		}
		result <- err
	}()
	return <-result
}

// assume changes the ids of the calling thread only. The wrappers in package syscall would change all threads.
func assume(a *userdb.User) error {
	if err := unix.Setgroups(a.Groups); err != nil {
		return os.NewSyscallError("setgroups", err)
	}
	uid := uintptr(a.UID)
	gid := uintptr(a.GID)
	if _, _, errno := unix.RawSyscall(sysSetresgid, gid, gid, gid); errno != 0 {
		return os.NewSyscallError("setresgid", errno)
	}
	if _, _, errno := unix.RawSyscall(sysSetresuid, uid, uid, uid); errno != 0 {
		return os.NewSyscallError("setresuid", errno)
	}
	return nil
}

// getAttribute returns nothing if there is no such ACL.
func getAttribute(f *os.File, kind Kind) ([]byte, error) {
	for size := 256; ; size *= 16 {
		raw := make([]byte, size)
		switch n, err := unix.Fgetxattr(int(f.Fd()), string(kind), raw); {
		case err == nil:
			return raw[:n], nil
		case hasNoACL(err):
			return nil, nil
		case !errors.Is(err, unix.ERANGE) || size >= 64<<10: // the kernel's limit
			return nil, err
		}
	}
}

func setAttribute(f *os.File, kind Kind, raw []byte) error {
	return unix.Fsetxattr(int(f.Fd()), string(kind), raw, 0)
}

func hasNoACL(err error) bool {
	return errors.Is(err, unix.ENODATA) || errors.Is(err, errors.ErrUnsupported)
}

func chownEntry(f *os.File, uid, gid int) error {
	return unix.Fchownat(int(f.Fd()), "", uid, gid, unix.AT_EMPTY_PATH)
}
