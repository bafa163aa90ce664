package disk

import (
	"encoding/binary"
	"errors"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// getVersion is the ioctl FS_IOC_GETVERSION, _IOR('v', 1, long). The encoding depends on the architecture, so
// it is derived from FS_IOC_GETFLAGS, which is _IOR('f', 1, long).
const getVersion = unix.FS_IOC_GETFLAGS&^0xff00 | 'v'<<8

// IdentityOf returns the identity of a regular file or directory in d. The name "." means d itself.
func IdentityOf(d Dir, name string) (Identity, error) {
	f, err := OpenRaw(d, name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return Identity{}, err
	}
	st, err := statFD(f)
	id := Identity{Inode: st.Ino}
	var generation [8]byte // declared as a long, but file systems store an int
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), getVersion, uintptr(unsafe.Pointer(&generation))); errno == 0 {
		id.Generation = uint64(binary.NativeEndian.Uint32(generation[:]))
	}
	var x unix.Statx_t
	if unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &x) == nil && x.Mask&unix.STATX_BTIME != 0 {
		id.Born = time.Unix(x.Btime.Sec, int64(x.Btime.Nsec)).UnixNano()
	}
	return id, errors.Join(err, f.Close())
}
