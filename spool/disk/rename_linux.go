package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// OpenZFS before 2.2 answers every flag of renameat2(2) with EINVAL. On a local file system, RenameNew then checks the
// name and renames without the flag. The rename is still atomic, so a crash leaves the file under exactly one name.
//
// The goroutines and processes that use this package hold a lock of the target directory from the check to the rename.
// A file can therefore be overwritten only if another program creates it between those two system calls.
//
// Other hosts would not see the lock, so a share gets no such fallback; see renamenew.go.

const (
	// maxLockPause is the longest pause between two attempts to lock a directory. The lock is held for two system calls.
	maxLockPause = 2 * time.Millisecond
	// maxLockWait limits the wait for a process that was stopped while it held the lock.
	maxLockWait = 30 * time.Second
)

var errDirLocked = errors.New("another process keeps the directory locked; resume or end that process")

func (d *osDir) Rename(name string, to Dir, newName string) error {
	t, err := unwrapOSDir(to)
	if err != nil {
		return err
	}
	rename := func() error { return d.renameAt(name, t, newName, 0) }
	if d.checksNames.Load() { // another process may have found the name free, and would overwrite this file
		return d.linkError("rename", name, t, newName, t.whileLocked(rename))
	}
	return d.linkError("rename", name, t, newName, rename())
}

func (d *osDir) RenameNew(name string, to Dir, newName string) error {
	t, err := unwrapOSDir(to)
	if err != nil {
		return err
	}
	err = d.renameAt(name, t, newName, unix.RENAME_NOREPLACE)
	if errors.Is(err, unix.EINVAL) && d.mayCheckNames() {
		err = t.whileLocked(func() error { return d.checkAndRename(name, t, newName) })
	}
	return d.linkError("renamenew", name, t, newName, err)
}

// mayCheckNames reports whether checkAndRename is safe. FAT supports the flag, and means an invalid name by EINVAL.
func (d *osDir) mayCheckNames() bool {
	on, err := d.FileSystem()
	return err == nil && on.Kind == Local
}

// checkAndRename renames an entry unless the new name exists. The caller holds the lock of the target directory.
func (d *osDir) checkAndRename(name string, to *osDir, newName string) error {
	err := retry(func() error { return statAt(to.fd(), newName, new(Stat)) })
	if err == nil {
		return unix.EEXIST
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := d.renameAt(name, to, newName, 0); err != nil {
		return err
	}
	d.checksNames.Store(true)
	return nil
}

func (d *osDir) renameAt(name string, to *osDir, newName string, flags uint) error {
	return explainRename(retry(func() error { return unix.Renameat2(d.fd(), name, to.fd(), newName, flags) }))
}

// whileLocked calls do while no other caller, in any process, is inside whileLocked for the same directory.
//
// It does not use flock(2), because consumers run under `flock DIRECTORY` for a long time. A directory accepts only
// shared record locks. So each caller takes one, and proceeds if there is no other. Otherwise it withdraws and retries.
func (d *osDir) whileLocked(do func() error) error {
	f, err := d.openat("lock", ".", unix.O_RDONLY|unix.O_DIRECTORY, 0) // the lock belongs to this open file description
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // opened for reading
	for end := time.Now().Add(maxLockWait); time.Now().Before(end); time.Sleep(rand.N(maxLockPause)) {
		if isDone, err := runIfAlone(f, do); isDone || err != nil {
			return err
		}
	}
	return errDirLocked
}

// runIfAlone is one attempt of whileLocked. It reports whether it has called do.
func runIfAlone(dir *os.File, do func() error) (bool, error) {
	if err := unix.FcntlFlock(dir.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}); err != nil {
		return false, err
	}
	defer func() { _ = unix.FcntlFlock(dir.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK}) }() // Close releases it too
	other := unix.Flock_t{Type: unix.F_WRLCK}
	if err := unix.FcntlFlock(dir.Fd(), unix.F_OFD_GETLK, &other); err != nil {
		return false, err
	}
	if other.Type != unix.F_UNLCK {
		return false, nil
	}
	return true, do()
}

// explainRename turns the error of a rename into a *spool.RemedyError if the kernel lacks renameat2. All newer
// system calls that this package uses have a fallback.
func explainRename(err error) error {
	// A FUSE file system may return ENOSYS too. A call without a file reaches no file system.
	if !errors.Is(err, unix.ENOSYS) || !errors.Is(unix.Renameat2(-1, "", -1, "", 0), unix.ENOSYS) {
		return err
	}
	return &spool.RemedyError{
		Err:    fmt.Errorf("the kernel (Linux %s) does not provide the system call renameat2: %w", kernelRelease(), err),
		Remedy: message.Of("use Linux 3.15 or later; in a container or sandbox, also allow renameat2 in its system call filter"),
	}
}

// kernelRelease returns the version of the running kernel, as uname -r does.
func kernelRelease() string {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return "unknown"
	}
	return unix.ByteSliceToString(u.Release[:])
}

// kernelAtLeast reports whether the running kernel has this version or a later one.
func kernelAtLeast(major, minor int) bool { return releaseAtLeast(kernelRelease(), major, minor) }

// releaseAtLeast compares a release such as "6.1.0-13-amd64".
func releaseAtLeast(release string, major, minor int) bool {
	var a, b int
	if n, _ := fmt.Sscanf(release, "%d.%d", &a, &b); n != 2 {
		return false
	}
	if a != major {
		return a > major
	}
	return b >= minor
}
