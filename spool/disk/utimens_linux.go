package disk

import (
	"math"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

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
