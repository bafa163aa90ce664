package mount

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// errLink is returned when Rebind finds a symbolic link.
var errLink = errors.New("its path has a symbolic link or a file; restore the directory, or restart the service")

// Rebind makes the sandbox of a process show the directory that the host now has at path, read-only. It reports whether
// that was a change. A directory that the host lacks is no change. proc is the process's open directory in /proc.
//
// Rebind mounts nothing through a symbolic link. It removes the previous directory from the sandbox instead, because the
// process could not notice the link. The exception is a link to that directory.
//
// The path's parents must be placeholders of the sandbox, because Rebind creates them. It needs root and Linux 5.12.
func Rebind(proc *os.File, path string) (hasChanged bool, _ error) {
	dir, err := openWithoutLinks(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ELOOP):
		return false, unbindOutdated(proc, path)
	case err != nil:
		return false, err
	}
	defer func() { _ = dir.Close() }() // not read
	var outside unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &outside); err != nil {
		return false, err
	}
	if shows(proc, path, outside) {
		return false, nil
	}
	// As a slave, the clone gets the host's later mounts, and its removal unmounts nothing on the host.
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID, Propagation: unix.MS_SLAVE}
	err = withClone(int(dir.Fd()), unix.AT_RECURSIVE, attr, func(clone int) error {
		return inSandbox(proc, func() error { return replaceMount(path, clone) })
	})
	if errors.Is(err, fs.ErrNotExist) { // the process has ended, or the directory is gone again
		return false, nil
	}
	return err == nil, err
}

func openWithoutLinks(path string) (*os.File, error) {
	top, err := safepath.OpenDir("/")
	if err != nil {
		return nil, err
	}
	defer func() { _ = top.Close() }() // only searched
	return safepath.OpenBelow(top, "."+path, os.O_RDONLY|unix.O_DIRECTORY, 0)
}

// shows reports whether a process finds a directory of the host at path.
func shows(proc *os.File, path string, outside unix.Stat_t) bool {
	var inside unix.Stat_t
	err := unix.Fstatat(int(proc.Fd()), "root"+path, &inside, 0)
	return err == nil && inside.Dev == outside.Dev && inside.Ino == outside.Ino
}

// unbindOutdated removes the directory at path from the sandbox, unless the host's links lead to that directory.
func unbindOutdated(proc *os.File, path string) error {
	var target unix.Stat_t
	if unix.Stat(path, &target) == nil && shows(proc, path, target) {
		return nil
	}
	return errors.Join(errLink, inSandbox(proc, func() error { return removeMount(path) }))
}

// withClone calls use with a detached bind mount of an open directory.
func withClone(dir int, flags uint, attr unix.MountAttr, use func(clone int) error) error {
	flags |= unix.AT_EMPTY_PATH
	clone, err := unix.OpenTree(dir, "", flags|unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("open_tree", err)
	}
	defer closeFD(clone)
	if err := unix.MountSetattr(clone, "", flags, &attr); err != nil {
		return os.NewSyscallError("mount_setattr", err)
	}
	return use(clone)
}

// inSandbox runs a function with the mounts and the root directory of a process. It may change its working directory.
func inSandbox(proc *os.File, run func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with this goroutine
		if err := enterSandbox(proc); err != nil {
			done <- err
			return
		}
		done <- run()
	}()
	return <-done
}

func enterSandbox(proc *os.File) error {
	namespace, err := unix.Openat(int(proc.Fd()), "ns/mnt", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open the mount namespace: %w", err)
	}
	defer closeFD(namespace)
	var own, other unix.Stat_t
	if err := errors.Join(unix.Stat("/proc/thread-self/ns/mnt", &own), unix.Fstat(namespace, &other)); err != nil {
		return err
	}
	if own.Ino == other.Ino {
		return errors.New("the process has no sandbox")
	}
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return os.NewSyscallError("unshare", err)
	}
	if err := unix.Setns(namespace, unix.CLONE_NEWNS); err != nil {
		return os.NewSyscallError("setns", err)
	}
	// In a chroot, the process has another root directory than its namespace.
	if err := proc.Chdir(); err != nil {
		return err
	}
	return os.NewSyscallError("chroot", unix.Chroot("root"))
}

// replaceMount removes the mounts at path, and attaches the clone there. It follows no link, because the service's user
// can create links in its private /tmp.
func replaceMount(path string, clone int) error {
	if err := unmountAll(path); err != nil {
		return err
	}
	if err := enterPlaceholder(path); err != nil {
		return err
	}
	return os.NewSyscallError("move_mount", unix.MoveMount(clone, "", unix.AT_FDCWD, ".", unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// removeMount removes the mounts at path and their mount point, which would look like an empty directory.
func removeMount(path string) error {
	if err := unmountAll(path); err != nil {
		return err
	}
	err := inWritableClone(func(parent int) error { return unix.Unlinkat(parent, filepath.Base(path), unix.AT_REMOVEDIR) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// unmountAll removes the mounts at path, and makes its parent the working directory.
func unmountAll(path string) error {
	if err := enterPlaceholder(filepath.Dir(path)); err != nil {
		return err
	}
	for unix.Unmount(filepath.Base(path), unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) == nil {
		continue // mounts can be stacked
	}
	return nil
}

// inWritableClone calls change with the working directory, which is writable there even if its mount is not.
func inWritableClone(change func(dir int) error) error {
	return withClone(unix.AT_FDCWD, 0, unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY}, change)
}

// enterPlaceholder changes the working directory. It creates missing directories, also on a read-only mount.
func enterPlaceholder(path string) error {
	if path == "/" {
		return unix.Chdir(path)
	}
	if err := enterPlaceholder(filepath.Dir(path)); err != nil {
		return err
	}
	name := filepath.Base(path)
	if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
		if err := inWritableClone(func(parent int) error { return unix.Mkdirat(parent, name, 0o755) }); err != nil {
			return fmt.Errorf("create %s in the sandbox: %w", path, err)
		}
	}
	dir, err := unix.Openat(unix.AT_FDCWD, name, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s in the sandbox: %w", path, err)
	}
	defer closeFD(dir)
	return unix.Fchdir(dir)
}

func closeFD(fd int) { _ = unix.Close(fd) } // nothing was written
