package safepath

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// applies reports whether this process is subject to the rule.
func applies() bool { return runtime.GOOS == "linux" && (os.Geteuid() == 0 || ReadsAll()) }

// OpenFile is os.OpenFile under the rule. It neither creates nor truncates a rejected link's target.
func OpenFile(path string, flag int, perm fs.FileMode) (*os.File, error) {
	if !applies() {
		return os.OpenFile(path, flag, perm)
	}
	return OpenIn(nil, path, flag, perm)
}

// Open is os.Open under the rule.
func Open(path string) (*os.File, error) { return OpenFile(path, os.O_RDONLY, 0) }

// OpenDir opens a directory for reading. On Linux it fails for any other kind of file.
func OpenDir(path string) (*os.File, error) { return OpenFile(path, os.O_RDONLY|onlyDirectory, 0) }

// ReadFile is os.ReadFile under the rule.
func ReadFile(path string) ([]byte, error) {
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // only read
	return io.ReadAll(f)
}

// Stat is os.Stat under the rule.
func Stat(path string) (fs.FileInfo, error) {
	if !applies() {
		return os.Stat(path)
	}
	f, err := OpenFile(path, onlyPath, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // only read
	return f.Stat()
}

// RealPath is filepath.EvalSymlinks, but also resolves the junctions of Windows. It does not apply the rule, so use the
// result only to compare paths.
func RealPath(path string) (string, error) { return realPath(path) }

// EvalSymlinks is [RealPath] under the rule. Open the result with this package too.
func EvalSymlinks(path string) (string, error) {
	resolved, err := RealPath(path)
	if !applies() {
		return resolved, err
	}
	permitted, statErr := Stat(path)
	if statErr != nil {
		return "", statErr
	} else if err != nil {
		return "", err
	}
	if found, err := Stat(resolved); err != nil || !os.SameFile(permitted, found) {
		return "", &fs.PathError{Op: "resolve", Path: path, Err: ErrReplaced}
	}
	return resolved, nil
}

// CheckTree rejects a tree with a link that breaks the rule or has no target. A missing tree is accepted. It cannot
// see a link that appears later, so use it only before a library that opens paths itself.
func CheckTree(dir string) error {
	if _, err := os.Lstat(dir); !applies() || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if info, err := Stat(dir); err != nil || !info.IsDir() {
		return err
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if err := CheckTree(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	return err
}

// OpenRoot is os.OpenRoot under the rule. The methods of the result follow any link that stays inside
// the directory. Use [OpenIn] where that matters.
func OpenRoot(path string) (*os.Root, error) {
	if !applies() {
		return os.OpenRoot(path)
	}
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

// Mkdir is os.Mkdir under the rule. perm has only permission bits.
func Mkdir(path string, perm fs.FileMode) error {
	if !applies() {
		return os.Mkdir(path, perm)
	}
	return inParent(path, func(dir *os.Root, name string) error { return dir.Mkdir(name, perm) })
}

// MkdirAll is os.MkdirAll under the rule. perm has only permission bits.
func MkdirAll(path string, perm fs.FileMode) error {
	if !applies() {
		return os.MkdirAll(path, perm)
	}
	dir, err := OpenDir(path)
	if parent := filepath.Dir(filepath.Clean(path)); errors.Is(err, fs.ErrNotExist) && parent != path {
		if err := MkdirAll(parent, perm); err != nil {
			return err
		}
		if err := Mkdir(path, perm); !errors.Is(err, fs.ErrExist) {
			return err
		}
		dir, err = OpenDir(path)
	}
	if err != nil {
		return err
	}
	return dir.Close()
}

// CreateDir creates a directory with a mode, regardless of the umask, and an owner. An id of -1 keeps the default.
func CreateDir(path string, mode fs.FileMode, uid, gid int) error {
	return inParent(path, func(parent *os.Root, name string) error {
		if err := parent.Mkdir(name, mode.Perm()); err != nil {
			return err
		}
		dir, err := parent.OpenFile(name, os.O_RDONLY|onlyDirectory, 0)
		if err != nil {
			return err
		}
		defer func() { _ = dir.Close() }() // a directory has no buffered content
		// A user who can write to the parent may have put a link or another directory at the name.
		opened, statErr := dir.Stat()
		named, lstatErr := parent.Lstat(name)
		if entries, _ := dir.Readdirnames(1); statErr != nil || lstatErr != nil || !os.SameFile(opened, named) || len(entries) > 0 {
			return &fs.PathError{Op: "mkdir", Path: path, Err: ErrReplaced}
		}
		if err := setAccess(dir, mode, uid, gid); err != nil {
			return errors.Join(err, parent.Remove(name))
		}
		return nil
	})
}

func setAccess(f *os.File, mode fs.FileMode, uid, gid int) error {
	if uid != -1 || gid != -1 { // first, so that the previous group never has the mode
		if err := f.Chown(uid, gid); err != nil {
			return err
		}
	}
	return f.Chmod(mode)
}

// Remove is os.Remove under the rule.
func Remove(path string) error {
	if !applies() {
		return outlastReaders(func() error { return os.Remove(path) })
	}
	return inParent(path, (*os.Root).Remove)
}

// RemoveAll is os.RemoveAll under the rule.
func RemoveAll(path string) error {
	if !applies() {
		return outlastReaders(func() error { return os.RemoveAll(path) })
	}
	if err := inParent(path, (*os.Root).RemoveAll); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Rename is os.Rename under the rule.
func Rename(path, newPath string) error {
	if !applies() {
		return outlastReaders(func() error { return os.Rename(path, newPath) })
	}
	return rename(filepath.Clean(path), filepath.Clean(newPath))
}

// inParent calls use with the open parent and the last component of a path.
func inParent(path string, use func(dir *os.Root, name string) error) error {
	path = filepath.Clean(path)
	dir, err := OpenRoot(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // a directory has no buffered content
	err = use(dir, filepath.Base(path))
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		failure.Path = path // os.Root reports only the last component
	}
	return err
}
