package disk

import (
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// directBlock is the required alignment of the address, length and offset of a direct write. It
	// is the size of a page and of the largest disk sector.
	directBlock = 4096
	// minDirectBytes is the minimum size of a direct write. Each direct write waits for the disk, so
	// smaller writes are faster through the page cache.
	minDirectBytes = 512 << 10
)

func (f *osFile) Direct() bool {
	f.mayDirect = f.use("fcntl", func(fd int) error { return f.setDirect(fd, true) }) == nil
	return f.mayDirect
}

// pwrite writes part or all of p at f.off, with direct I/O if possible. Some file systems accept
// O_DIRECT and then reject the write.
func (f *osFile) pwrite(fd int, p []byte) (int, error) {
	if whole := len(p) / directBlock * directBlock; f.mayDirect && f.canDirect(p[:whole]) {
		err := f.setDirect(fd, true)
		if err == nil {
			var n int
			if n, err = unix.Pwrite(fd, p[:whole], f.off); !errors.Is(err, unix.EINVAL) {
				return n, err
			}
		}
		f.mayDirect = false
	}
	if err := f.setDirect(fd, false); err != nil {
		return 0, err
	}
	return unix.Pwrite(fd, p, f.off)
}

func (f *osFile) canDirect(p []byte) bool {
	return len(p) >= minDirectBytes && f.off%directBlock == 0 && uintptr(unsafe.Pointer(&p[0]))%directBlock == 0
}

func (f *osFile) setDirect(fd int, on bool) error {
	if f.isDirect == on {
		return nil
	}
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	if err != nil {
		return err
	}
	if flags &^= unix.O_DIRECT; on {
		flags |= unix.O_DIRECT
	}
	if _, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags); err == nil {
		f.isDirect = on
	}
	return err
}
