package disk

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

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
