//go:build !linux

package safepath

import (
	"io/fs"
	"os"
	"path/filepath"
)

// These flags of open(2) are used only on Linux.
const onlyDirectory, onlyPath = 0, 0

// OpenIn is [OpenFile] for a path relative to an open directory. A nil dir is the working directory.
func OpenIn(dir *os.File, path string, flag int, perm fs.FileMode) (*os.File, error) {
	if dir != nil && !filepath.IsAbs(path) {
		path = filepath.Join(dir.Name(), path)
	}
	return os.OpenFile(path, flag, perm)
}

// OpenBelow opens an entry below an open directory. On these systems it follows a link that stays inside.
func OpenBelow(dir *os.File, name string, flag int, perm fs.FileMode) (*os.File, error) {
	root, err := os.OpenRoot(dir.Name())
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }() // only searched
	return root.OpenFile(name, flag, perm)
}

// ReadsAll reports false, because only Linux has capabilities.
func ReadsAll() bool { return false }

// WithholdReadAll does nothing on these systems.
func WithholdReadAll() error { return nil }

// Stat is os.Stat.
func Stat(path string) (fs.FileInfo, error) { return os.Stat(path) }

// OpenRoot is os.OpenRoot.
func OpenRoot(path string) (*os.Root, error) { return os.OpenRoot(path) }

// Chmod is os.Chmod.
func Chmod(path string, mode fs.FileMode) error { return os.Chmod(path, mode) }

// Mkdir is os.Mkdir.
func Mkdir(path string, perm fs.FileMode) error { return os.Mkdir(path, perm) }

// MkdirAll is os.MkdirAll.
func MkdirAll(path string, perm fs.FileMode) error { return os.MkdirAll(path, perm) }

// Remove is os.Remove.
func Remove(path string) error { return outlastReaders(func() error { return os.Remove(path) }) }

// RemoveAll is os.RemoveAll.
func RemoveAll(path string) error { return outlastReaders(func() error { return os.RemoveAll(path) }) }

// Rename is os.Rename.
func Rename(path, newPath string) error {
	return outlastReaders(func() error { return os.Rename(path, newPath) })
}
