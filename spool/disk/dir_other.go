//go:build !linux && !windows

package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
)

// osDir is a directory held open by os.Root, which confines its operations to the directory.
// Leases, tags and free space are not available on these systems. Dir and File document the
// fallbacks.
type osDir struct {
	root *os.Root
	path string
}

// Open opens a directory by path. It follows symbolic links, because the operator chose the path.
func Open(path string) (Dir, error) {
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, err
	}
	return &osDir{root: root, path: path}, nil
}

func (d *osDir) Path() string { return d.path }
func (d *osDir) Close() error { return d.root.Close() }

func (d *osDir) fail(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: filepath.Join(d.path, name), Err: err}
}

func (d *osDir) Open(name string) (File, error) {
	return d.openRegular("open", name, os.O_RDONLY)
}

func (d *osDir) Append(name string) (File, error) {
	return d.openRegular("append", name, os.O_RDWR|os.O_APPEND)
}

func (d *osDir) openRegular(op, name string, flags int) (File, error) {
	fi, err := d.root.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !fi.Mode().IsRegular() {
		return nil, d.fail(op, name, spool.ErrNotRegular)
	}
	f, err := d.root.OpenFile(name, flags, 0)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (d *osDir) Create(name string, mode fs.FileMode) (File, error) {
	f, err := d.root.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, mode.Perm())
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (d *osDir) Stat(name string) (Stat, error) {
	fi, err := d.root.Lstat(name)
	if err != nil {
		return Stat{}, err
	}
	return fromFileInfo(fi), nil
}

func (d *osDir) Self() (Stat, error) { return d.Stat(".") }

func (d *osDir) SetOwner(mode fs.FileMode, gid int) error {
	if gid >= 0 {
		if err := d.root.Chown(".", -1, gid); err != nil {
			return err
		}
	}
	return d.root.Chmod(".", mode)
}

func (d *osDir) Rename(name string, to Dir, newName string) error {
	t, err := unwrapOSDir(to)
	if err != nil {
		return err
	}
	return os.Rename(filepath.Join(d.path, name), filepath.Join(t.path, newName))
}

func (d *osDir) RenameNew(name string, to Dir, newName string) error {
	t, err := unwrapOSDir(to)
	if err != nil {
		return err
	}
	if err := renameNoReplace(d, name, t, newName); err != nil {
		return &os.LinkError{Op: "renamenew", Old: filepath.Join(d.path, name), New: filepath.Join(t.path, newName), Err: err}
	}
	return nil
}

func (d *osDir) Link(name string, to Dir, newName string) error {
	t, err := unwrapOSDir(to)
	if err != nil {
		return err
	}
	from := filepath.Join(d.path, name)
	as := filepath.Join(t.path, newName)
	if target, err := os.Readlink(from); err == nil { // on some systems link(2) follows symbolic links
		return os.Symlink(target, as)
	}
	return os.Link(from, as)
}

func (d *osDir) Symlink(target, name string) error {
	return os.Symlink(target, filepath.Join(d.path, name))
}

func (d *osDir) SetLinkTime(name string, _ time.Time) error {
	return d.fail("utimens", name, errors.ErrUnsupported)
}

func (d *osDir) Readlink(name string) (string, error) {
	return os.Readlink(filepath.Join(d.path, name))
}

func (d *osDir) Remove(name string) error    { return d.root.Remove(name) }
func (d *osDir) RemoveSub(name string) error { return d.root.Remove(name) }

func (d *osDir) Sub(name string, create bool) (Dir, error) {
	if create {
		if err := d.root.Mkdir(name, 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
	}
	fi, err := d.root.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !fi.IsDir() {
		return nil, fmt.Errorf("%w: %s is a symbolic link or not a directory", spool.ErrUnsafe, filepath.Join(d.path, name))
	}
	root, err := d.root.OpenRoot(name)
	if err != nil {
		return nil, err
	}
	return &osDir{root: root, path: filepath.Join(d.path, name)}, nil
}

func (d *osDir) List() (Lister, error) {
	f, err := d.root.Open(".")
	if err != nil {
		return nil, err
	}
	return osLister{f}, nil
}

func (d *osDir) Sync() error {
	f, err := d.root.Open(".")
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// SyncAll is unsupported, because these systems have no call that syncs a whole file system and
// reports errors.
func (d *osDir) SyncAll() error { return errors.ErrUnsupported }

// Space is unsupported on these systems. A full disk is detected when a write fails.
func (d *osDir) Space() (Space, error) { return Space{}, errors.ErrUnsupported }

// SpaceAt returns errors.ErrUnsupported on these systems.
func SpaceAt(string) (Space, error) { return Space{}, errors.ErrUnsupported }

// osFile is an open regular file.
type osFile struct{ *os.File }

func (f osFile) Stat() (Stat, error) {
	fi, err := f.File.Stat()
	if err != nil {
		return Stat{}, err
	}
	return fromFileInfo(fi), nil
}

func (f osFile) SetTimes(mtime time.Time) error { return os.Chtimes(f.Name(), time.Now(), mtime) }

func (f osFile) SetOwner(mode fs.FileMode, gid int) error {
	if gid >= 0 {
		if err := f.Chown(-1, gid); err != nil {
			return err
		}
	}
	return f.Chmod(mode.Perm())
}

func (f osFile) Opened() Stat {
	st, _ := f.Stat() // not expected to fail for an open file
	return st
}

func (f osFile) SetTag(string) error   { return nil }
func (f osFile) Tag() string           { return "" }
func (f osFile) Reserve(int64) error   { return nil }
func (f osFile) Direct() bool          { return false }
func (f osFile) Writer() (bool, error) { return false, ErrNoLease }

func fromFileInfo(fi fs.FileInfo) Stat {
	uid, gid := perm.IDs(fi) // Stat has 0 for an unknown owner
	_, links := perm.Identify(fi)
	return Stat{
		Size:  fi.Size(),
		MTime: fi.ModTime().UTC(),
		Mode:  fi.Mode(),
		Links: uint64(links),
		UID:   uint32(max(uid, 0)),
		GID:   uint32(max(gid, 0)),
	}
}

// OpenRaw opens a file in d as an *os.File, which bbolt requires. It rejects symbolic links.
func OpenRaw(d Dir, name string, flags int, mode fs.FileMode) (*os.File, error) {
	o, err := unwrapOSDir(d)
	if err != nil {
		return nil, err
	}
	fi, err := o.root.Lstat(name)
	if err == nil && !fi.Mode().IsRegular() {
		return nil, o.fail("open", name, spool.ErrNotRegular)
	}
	return o.root.OpenFile(name, flags, mode.Perm())
}
