//go:build !linux

package disk

import (
	"os"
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
