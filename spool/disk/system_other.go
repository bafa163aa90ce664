//go:build !linux

package disk

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

func (d *osDir) FileSystem() (FileSystem, error) { return fileSystemOf(d.path) }

func (f osFile) LeaseForWriting() (bool, error) { return false, ErrNoLease }

// CurrentPath returns "", because the current path of an open directory is unknown on these systems.
func CurrentPath(Dir) string { return "" }

// MayWrite returns nil, because write access is not checked on these systems.
func MayWrite(Dir) error { return nil }

// ModTime returns the modification time of an open file.
func ModTime(f *os.File) (time.Time, error) {
	info, err := f.Stat()
	if err != nil {
		return time.Time{}, err
	}
	return info.ModTime().UTC(), nil
}

// statEntry is Dir.Stat for a path.
func statEntry(path string) (Stat, error) {
	dir, name := filepath.Split(path)
	parent, err := Open(cmp.Or(dir, "."))
	if err != nil {
		return Stat{}, err
	}
	defer func() { _ = parent.Close() }() // only searched
	if name == "" {
		return parent.Self()
	}
	return parent.Stat(name)
}

// Clone reports false, because reflinks are used only on Linux.
func Clone(to, from File) bool { return false }

// KeepAccessTime has an effect only on Linux.
func KeepAccessTime(File) {}

// Evict has an effect only on Linux.
func Evict(File) {}

// IdentityOf returns the identity of a regular file or directory in d. The name "." means d itself.
func IdentityOf(d Dir, name string) (Identity, error) {
	st, err := d.Stat(name)
	return Identity{Inode: st.Ino}, err
}

// InheritanceOf returns the zero value on these systems.
func InheritanceOf(Dir) (Inheritance, error) { return Inheritance{}, nil }

// Exchange returns errors.ErrUnsupported on these systems.
func Exchange(Dir, string, string) error { return errors.ErrUnsupported }

func mkdirUnmasked(Dir, string, fs.FileMode) bool { return false }
