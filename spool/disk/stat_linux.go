package disk

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// hasTime32 reports whether stat(2) and utimensat(2) use 32-bit seconds, which overflow in January
// 2038. Such architectures need statx(2) and utimensat_time64 instead.
const hasTime32 = unsafe.Sizeof(unix.Timespec{}.Sec) < 8

// ModTime returns the modification time of an open file. Unlike the result of f.Stat, it is correct
// for dates after 2038 on 32-bit systems.
func ModTime(f *os.File) (time.Time, error) {
	st, err := statFD(f)
	return st.MTime, err
}

func statFD(f *os.File) (Stat, error) {
	var st Stat
	if err := retry(func() error { return statOpen(int(f.Fd()), &st) }); err != nil {
		return Stat{}, &fs.PathError{Op: "fstat", Path: f.Name(), Err: err}
	}
	return st, nil
}

// statOpen describes an open file.
func statOpen(fd int, into *Stat) error {
	if hasTime32 {
		if err := statx(fd, "", unix.AT_EMPTY_PATH, into); !isMissingSyscall(err) {
			return err
		}
	}
	var st unix.Stat_t
	err := unix.Fstat(fd, &st)
	if err == nil {
		*into = fromStat(&st)
	}
	return err
}

// statAt describes an entry of the directory dirFD. It does not follow a symbolic link.
func statAt(dirFD int, name string, into *Stat) error {
	if hasTime32 {
		if err := statx(dirFD, name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT, into); !isMissingSyscall(err) {
			return err
		}
	}
	var st unix.Stat_t
	err := unix.Fstatat(dirFD, name, &st, unix.AT_SYMLINK_NOFOLLOW)
	if err == nil {
		*into = fromStat(&st)
	}
	return err
}

// statEntry is Dir.Stat for a path. It applies no rule to the links in the parents, so use the result only to compare files.
func statEntry(path string) (Stat, error) {
	var st Stat
	err := retry(func() error { return statAt(unix.AT_FDCWD, path, &st) })
	return st, err
}

// statx needs Linux 4.11.
func statx(dirFD int, name string, flags int, into *Stat) error {
	var st unix.Statx_t
	if err := unix.Statx(dirFD, name, flags, unix.STATX_BASIC_STATS, &st); err != nil {
		return err
	}
	*into = Stat{
		Size:  int64(st.Size),
		MTime: time.Unix(st.Mtime.Sec, int64(st.Mtime.Nsec)).UTC(),
		CTime: time.Unix(st.Ctime.Sec, int64(st.Ctime.Nsec)).UTC(),
		Mode:  modeOf(uint32(st.Mode)),
		Ino:   st.Ino,
		Dev:   unix.Mkdev(st.Dev_major, st.Dev_minor),
		Links: uint64(st.Nlink),
		UID:   st.Uid,
		GID:   st.Gid,
		Used:  int64(st.Blocks) * 512,
	}
	return nil
}

// isMissingSyscall reports whether err may mean that a system call is not available. An old kernel
// returns ENOSYS, and the seccomp filter of an old container runtime returns EPERM.
func isMissingSyscall(err error) bool {
	return errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPERM)
}

func fromStat(st *unix.Stat_t) Stat {
	return Stat{
		Size:  st.Size,
		MTime: time.Unix(st.Mtim.Unix()).UTC(),
		CTime: time.Unix(st.Ctim.Unix()).UTC(),
		Mode:  modeOf(st.Mode),
		Ino:   st.Ino,
		Dev:   uint64(st.Dev),
		Links: uint64(st.Nlink),
		UID:   st.Uid,
		GID:   st.Gid,
		Used:  st.Blocks * 512,
	}
}

func modeOf(m uint32) fs.FileMode {
	mode := fs.FileMode(m & 0o777)
	switch m & unix.S_IFMT {
	case unix.S_IFREG:
	case unix.S_IFDIR:
		mode |= fs.ModeDir
		if m&unix.S_ISGID != 0 { // new entries inherit the directory's group
			mode |= fs.ModeSetgid
		}
		if m&unix.S_ISVTX != 0 {
			mode |= fs.ModeSticky
		}
	case unix.S_IFLNK:
		mode |= fs.ModeSymlink
	case unix.S_IFIFO:
		mode |= fs.ModeNamedPipe
	case unix.S_IFSOCK:
		mode |= fs.ModeSocket
	default:
		mode |= fs.ModeDevice
	}
	return mode
}

// futimens implements futimens(3), which is utimensat(2) without a path. x/sys has no wrapper for
// it, and the alternative would require /proc to be mounted.
//
// A 32-bit kernel before Linux 5.1 cannot store a date outside 1901 to 2038. The nearest date is
// stored then, as the kernel does for a date outside the range of a file system.
func futimens(fd int, mtime time.Time) error {
	if hasTime32 {
		// struct __kernel_timespec has 64-bit fields on every architecture.
		times := [2]struct{ sec, nsec int64 }{{nsec: unix.UTIME_NOW}, {mtime.Unix(), int64(mtime.Nanosecond())}}
		_, _, errno := unix.Syscall6(sysUtimensatTime64, uintptr(fd), 0, uintptr(unsafe.Pointer(&times)), 0, 0, 0)
		if errno == 0 {
			return nil
		}
		if !isMissingSyscall(errno) {
			return errno
		}
		mtime = time.Unix(min(max(mtime.Unix(), math.MinInt32), math.MaxInt32), int64(mtime.Nanosecond()))
	}
	at, err := unix.TimeToTimespec(mtime) // any year, unlike UnixNano
	if err != nil {
		return err
	}
	times := [2]unix.Timespec{{Nsec: unix.UTIME_NOW}, at}
	if _, _, errno := unix.Syscall6(unix.SYS_UTIMENSAT, uintptr(fd), 0, uintptr(unsafe.Pointer(&times)), 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// sysUtimensatTime64 is the number of utimensat_time64, which x/sys defines only for 32-bit
// architectures. This file must compile everywhere, so the number is derived from that of
// pidfd_send_signal. System calls from 403 up have the same numbers on all architectures, apart
// from a fixed offset: utimensat_time64 is 412 and pidfd_send_signal is 424.
const sysUtimensatTime64 = unix.SYS_PIDFD_SEND_SIGNAL - 424 + 412
