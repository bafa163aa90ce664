package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool"
)

// tagName is the extended attribute that stores a tag.
const tagName = "user.bucket-relay.hops"

// osFile is an open regular file. It avoids os.File and its poller, because a small file is opened
// several times during a delivery, and each os.NewFile costs one or two more system calls and a
// finalizer.
type osFile struct {
	dir    *osDir // may be closed
	name   string
	opened Stat

	// mu prevents the descriptor from being closed and reused during a call.
	mu  sync.RWMutex
	fd  int   // -1 once closed; guarded by mu
	off int64 // offset of Read and Write, which must not be called concurrently

	// State of Write: whether direct I/O is allowed, and whether O_DIRECT is currently set.
	mayDirect, isDirect bool
}

func (d *osDir) Open(name string) (File, error) {
	return d.openFile("open", name, unix.O_RDONLY, 0)
}

func (d *osDir) Append(name string) (File, error) {
	return d.openFile("append", name, unix.O_RDWR|unix.O_APPEND, 0)
}

func (d *osDir) Create(name string, mode fs.FileMode) (File, error) {
	return d.openFile("create", name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL, mode)
}

// openFile opens a regular file. It rejects a FIFO without blocking on it.
func (d *osDir) openFile(op, name string, flags int, mode fs.FileMode) (File, error) {
	if !isEntry(name) {
		return nil, d.fail(op, name, fs.ErrInvalid)
	}
	var fd int
	err := retry(func() (e error) {
		fd, e = unix.Openat(d.fd(), name, flags|unix.O_NONBLOCK|unix.O_NOFOLLOW|unix.O_CLOEXEC, uint32(mode.Perm()))
		return e
	})
	if errors.Is(err, unix.ELOOP) {
		err = spool.ErrNotRegular
	}
	if err != nil {
		return nil, d.fail(op, name, err)
	}
	f := &osFile{dir: d, name: name, fd: fd}
	if flags&unix.O_CREAT != 0 {
		return f, nil
	}
	f.opened, err = f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if !f.opened.Mode.IsRegular() {
		return nil, errors.Join(d.fail(op, name, spool.ErrNotRegular), f.Close())
	}
	if flags&unix.O_APPEND != 0 {
		f.off = f.opened.Size
	}
	return f, nil
}

// use runs a system call on the descriptor.
func (f *osFile) use(op string, call func(fd int) error) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	err := os.ErrClosed
	if f.fd >= 0 {
		err = retry(func() error { return call(f.fd) })
	}
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return f.fail(op, err)
}

func (f *osFile) fail(op string, err error) error {
	return &fs.PathError{Op: op, Path: filepath.Join(f.dir.path, f.name), Err: err}
}

func (f *osFile) Read(p []byte) (int, error) {
	n, err := f.readAt(p, f.off)
	f.off += int64(n)
	return n, err
}

// ReadAt reads until p is full or the file ends, as io.ReaderAt requires.
func (f *osFile) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 {
		return 0, f.fail("read", unix.EINVAL)
	}
	n := 0
	for n < len(p) {
		k, err := f.readAt(p[n:], off+int64(n))
		n += k
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

func (f *osFile) readAt(p []byte, off int64) (n int, err error) {
	if len(p) == 0 {
		return 0, nil
	}
	err = f.use("read", func(fd int) error {
		k, err := unix.Pread(fd, p, off)
		if err != nil {
			return f.dir.explainConflict(fd, err, unix.EACCES)
		}
		if k == 0 {
			return io.EOF
		}
		n = k
		return nil
	})
	return n, err
}

func (f *osFile) Stat() (Stat, error) {
	var st Stat
	err := f.use("fstat", func(fd int) error { return statOpen(fd, &st) })
	return st, err
}

func (f *osFile) Opened() Stat { return f.opened }

func (f *osFile) Tag() string {
	var buf [2048]byte // enough for the longest hops and the longest name of a sender
	n := 0
	err := f.use("getxattr", func(fd int) error {
		size, err := unix.Fgetxattr(fd, tagName, buf[:])
		if errors.Is(err, unix.ENODATA) {
			return nil // most files have no tag, and an error with its path is costly
		}
		n = size
		return err
	})
	if err != nil {
		return ""
	}
	return string(buf[:n])
}

func (f *osFile) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fd < 0 {
		return f.fail("close", os.ErrClosed)
	}
	err := unix.Close(f.fd) // never retried: the descriptor may already have been reused
	f.fd = -1
	if err != nil {
		return f.fail("close", err)
	}
	return nil
}

// Write writes all of p after the previous write, or at the end of a file opened by Append.
func (f *osFile) Write(p []byte) (n int, err error) {
	for n < len(p) {
		var k int
		err = f.use("write", func(fd int) (err error) {
			k, err = f.pwrite(fd, p[n:])
			return err
		})
		written := max(k, 0) // a failed system call returns -1
		n += written
		f.off += int64(written)
		if err != nil {
			return n, err
		}
		if written == 0 {
			return n, f.fail("write", io.ErrShortWrite)
		}
	}
	return n, nil
}

func (f *osFile) Sync() error { return f.use("sync", unix.Fsync) }

func (f *osFile) Truncate(size int64) error {
	f.off = min(f.off, size)
	return f.use("truncate", func(fd int) error { return unix.Ftruncate(fd, size) })
}

func (f *osFile) SetTimes(mtime time.Time) error {
	return f.use("utimens", func(fd int) error { return futimens(fd, mtime) })
}

func (f *osFile) SetOwner(mode fs.FileMode, gid int) error {
	return f.use("chmod", func(fd int) error {
		if gid >= 0 {
			if err := unix.Fchown(fd, -1, gid); err != nil {
				return err
			}
		}
		return unix.Fchmod(fd, uint32(mode.Perm()))
	})
}

func (f *osFile) SetTag(text string) error {
	return f.use("setxattr", func(fd int) error {
		err := unix.Fsetxattr(fd, tagName, []byte(text), 0)
		if errors.Is(err, unix.ENOTSUP) {
			return nil
		}
		return err
	})
}

func (f *osFile) Reserve(n int64) error {
	return f.use("fallocate", func(fd int) error {
		err := unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, 0, n)
		if errors.Is(err, unix.EOPNOTSUPP) {
			return nil
		}
		return err
	})
}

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

// Writer requests a read lease, which the kernel grants only if no process has the file open for
// writing (fcntl(2), Leases). The lease lasts until Close and blocks any process that opens the
// file for writing, so close the file soon.
//
// On FUSE a lease detects only the writers that use this mount, so only a refusal is reliable. NFS 4 and
// SMB refuse a read lease whenever the server has granted no delegation, so neither answer is reliable.
func (f *osFile) Writer() (bool, error) {
	var on FileSystem
	err := f.use("statfs", func(fd int) (err error) {
		on, err = f.dir.fileSystemThrough(fd)
		return err
	})
	if err != nil {
		return false, err
	}
	if on.IsLocal() || on.Kind == FUSE {
		granted, err := f.lease(unix.F_RDLCK)
		isRefused := !granted && err == nil
		if isRefused || on.IsLocal() {
			return isRefused, err
		}
	}
	return false, fmt.Errorf("%w: the file is on %s", ErrNoLease, on.Name)
}

func (f *osFile) LeaseForWriting() (granted bool, err error) { return f.lease(unix.F_WRLCK) }

func (f *osFile) lease(kind int) (granted bool, err error) {
	err = f.use("lease", func(fd int) error {
		_, err := unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, kind)
		return err
	})
	switch {
	case err == nil:
		return true, nil
	case errors.Is(err, unix.EAGAIN):
		return false, nil
	case errors.Is(err, os.ErrClosed):
		return false, err
	}
	return false, fmt.Errorf("%w: %w", ErrNoLease, err)
}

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
