package safepath

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Each function in this file needs the same permissions as the function of its name in package os.

// Stat is os.Stat under the rule.
func Stat(path string) (fs.FileInfo, error) {
	f, err := OpenFile(path, onlyPath, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // only read
	return f.Stat()
}

// OpenRoot is os.OpenRoot under the rule. The methods of the result follow any link that stays inside
// the directory. Use [OpenIn] where that matters.
func OpenRoot(path string) (*os.Root, error) {
	dir, err := OpenDir(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = dir.Close() }() // only read
	permitted, err := dir.Stat()
	if err != nil {
		return nil, err
	}
	// An os.Root cannot be made from a descriptor. The slash keeps a FIFO or device from being opened.
	root, err := os.OpenRoot(path + "/")
	if err != nil {
		return nil, err
	}
	if found, err := root.Stat("."); err != nil || !os.SameFile(permitted, found) {
		return nil, errors.Join(&fs.PathError{Op: "open", Path: path, Err: ErrReplaced}, root.Close())
	}
	return root, nil
}

// Chmod is os.Chmod under the rule.
func Chmod(path string, mode fs.FileMode) error {
	f, err := OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrPermission) {
		return chmodUnreadable(path, mode)
	}
	if err != nil {
		return err
	}
	return errors.Join(f.Chmod(mode), f.Close())
}

// chmodUnreadable needs /proc, because fchmod(2) rejects the only descriptor that such a file allows.
func chmodUnreadable(path string, mode fs.FileMode) error {
	f, err := OpenFile(path, onlyPath, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // not read
	err = os.Chmod(procPath(int(f.Fd())), mode)
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		failure.Path = path
	}
	return err
}

// Mkdir is os.Mkdir under the rule. perm has only permission bits.
func Mkdir(path string, perm fs.FileMode) error {
	return atParent("mkdir", path, func(parent int, name string) error {
		return unix.Mkdirat(parent, name, uint32(perm.Perm()))
	})
}

// MkdirAll is os.MkdirAll under the rule. perm has only permission bits.
func MkdirAll(path string, perm fs.FileMode) error {
	dir, err := OpenFile(path, onlyPassage, 0)
	if parent := filepath.Dir(filepath.Clean(path)); errors.Is(err, fs.ErrNotExist) && parent != path {
		if err := MkdirAll(parent, perm); err != nil {
			return err
		}
		if err := Mkdir(path, perm); !errors.Is(err, fs.ErrExist) {
			return err
		}
		dir, err = OpenFile(path, onlyPassage, 0)
	}
	if err != nil {
		return err
	}
	return dir.Close()
}

// Remove is os.Remove under the rule.
func Remove(path string) error {
	return atParent("remove", path, func(parent int, name string) error {
		if err := unix.Unlinkat(parent, name, 0); !errors.Is(err, unix.EISDIR) {
			return err
		}
		return unix.Unlinkat(parent, name, unix.AT_REMOVEDIR)
	})
}

// RemoveAll is os.RemoveAll under the rule.
func RemoveAll(path string) error {
	err := Remove(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		err = inParent(path, (*os.Root).RemoveAll)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Rename is os.Rename under the rule.
func Rename(path, newPath string) error {
	from, name, err := openParent(path)
	if err != nil {
		return &fs.PathError{Op: "rename", Path: path, Err: err}
	}
	defer release(from)
	to, newName, err := openParent(newPath)
	if err != nil {
		return &fs.PathError{Op: "rename", Path: newPath, Err: err}
	}
	defer release(to)
	if err := uninterrupted(func() error { return unix.Renameat(from, name, to, newName) }); err != nil {
		return &os.LinkError{Op: "rename", Old: path, New: newPath, Err: err}
	}
	return nil
}

// atParent makes a system call with the open parent and the last component of a path.
func atParent(op, path string, call func(parent int, name string) error) error {
	parent, name, err := openParent(path)
	if err != nil {
		return &fs.PathError{Op: op, Path: path, Err: err}
	}
	defer release(parent)
	if err := uninterrupted(func() error { return call(parent, name) }); err != nil {
		return &fs.PathError{Op: op, Path: path, Err: err}
	}
	return nil
}

// openParent returns a descriptor of the parent, which the caller closes, and the last component of a path.
func openParent(path string) (parent int, name string, err error) {
	if path == "" { // Clean would turn it into the working directory
		return -1, "", unix.ENOENT
	}
	path = filepath.Clean(path)
	parent, err = resolve(dirHandle{fd: unix.AT_FDCWD}, filepath.Dir(path), onlyPassage, 0)
	return parent, filepath.Base(path), err
}

// uninterrupted repeats a system call that a signal interrupted.
func uninterrupted(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
