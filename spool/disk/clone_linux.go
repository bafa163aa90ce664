package disk

import "golang.org/x/sys/unix"

// Clone gives the empty file "to" the content of "from" as a reflink, and reports whether that succeeded. The files
// share their blocks until one of them changes.
func Clone(to, from File) bool {
	target := osFileOf(to)
	source := osFileOf(from)
	if target == nil || source == nil {
		return false
	}
	return source.use("clone", func(src int) error {
		return target.use("clone", func(dst int) error { return unix.IoctlFileClone(dst, src) })
	}) == nil
}

// KeepAccessTime keeps reads from changing a file's access time. The kernel permits that only to the owner and to root.
func KeepAccessTime(f File) {
	if file := osFileOf(f); file != nil {
		_ = file.use("fcntl", func(fd int) error {
			_, err := unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_NOATIME|unix.O_NONBLOCK)
			return err
		})
	}
}

// Evict drops the clean pages of a file from the page cache, so that the next read comes from the disk. Pages stay if they
// are not written yet, or if a program has mapped them.
func Evict(f File) {
	if file := osFileOf(f); file != nil {
		_ = file.use("fadvise", func(fd int) error { return unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) }) // it fails only for a pipe
	}
}

// osFileOf returns the file behind the wrappers of this package, or nil.
func osFileOf(f File) *osFile {
	switch f := f.(type) {
	case *osFile:
		return f
	case *monitoredFile:
		return osFileOf(f.File)
	}
	return nil
}
