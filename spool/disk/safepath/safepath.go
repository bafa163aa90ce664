package safepath

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// OpenFile is os.OpenFile under the rule. It neither creates nor truncates a rejected link's target.
func OpenFile(path string, flag int, perm fs.FileMode) (*os.File, error) {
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

// RealPath is filepath.EvalSymlinks, but also resolves the junctions of Windows. It does not apply the rule, so use the
// result only to compare paths.
func RealPath(path string) (string, error) { return realPath(path) }

// EvalSymlinks is [RealPath] under the rule. Open the result with this package too.
func EvalSymlinks(path string) (string, error) {
	permitted, err := Stat(path)
	if err != nil {
		return "", err
	}
	resolved, err := RealPath(path)
	if err != nil {
		return "", err
	}
	if found, err := Stat(resolved); err != nil || !os.SameFile(permitted, found) {
		return "", &fs.PathError{Op: "resolve", Path: path, Err: ErrReplaced}
	}
	return resolved, nil
}

// Links returns the symbolic links through which an absolute path leads. Each result has no link in its parents. Like
// [RealPath], Links does not apply the rule.
func Links(path string) []string {
	parent := filepath.Dir(path)
	if parent == path {
		return nil
	}
	links := Links(parent)
	target, err := os.Readlink(path)
	if err != nil {
		return links
	}
	holder, err := RealPath(parent)
	if err != nil {
		return links
	}
	links = append(links, filepath.Join(holder, filepath.Base(path)))
	if _, err := RealPath(path); err != nil { // the links may form a loop
		return links
	}
	if !filepath.IsAbs(target) {
		target = filepath.Join(holder, target)
	}
	return append(links, Links(target)...)
}

// CheckTree rejects a tree with a link that breaks the rule or has no target. A missing tree is accepted. It cannot
// see a link that appears later, so use it only before a library that opens paths itself.
func CheckTree(dir string) error {
	if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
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
