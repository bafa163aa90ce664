package safepath

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// PartialSuffix ends the names that PartialName returns.
const PartialSuffix = ".tmp"

// On Windows, a virus scanner or an indexer opens each new file, and so prevents its rename or removal for a moment.
const (
	// ScanTime is how long such a program is expected to keep a file open at most.
	ScanTime = 2 * time.Second
	// ScanPause is the pause between two attempts during that time.
	ScanPause = 20 * time.Millisecond
)

// PartialName returns a new hidden name for a file that is being written.
func PartialName() string { return "." + rand.Text() + PartialSuffix }

// Disk has the steps of [Replace]. Tests implement it to simulate a power cut between any two steps.
type Disk interface {
	// Create creates or truncates a file.
	Create(path string, mode fs.FileMode) (PartialFile, error)
	Rename(path, newPath string) error
	Remove(path string) error
	// SyncDir makes the entries of a directory durable.
	SyncDir(path string) error
}

// PartialFile is a file that is being written under a temporary name.
type PartialFile interface {
	io.WriteCloser
	Sync() error
}

// Replace atomically and durably creates or replaces the file at path with the output of write. It writes the file
// partial, which must be in the same directory, and renames it. Readers see either the old or the new content, even
// after a crash. An error leaves no partial file.
func Replace(d Disk, path, partial string, mode fs.FileMode, write func(io.Writer) error) error {
	if err := WritePartial(d, partial, mode, write); err != nil {
		return err
	}
	if err := d.Rename(partial, path); err != nil {
		_ = d.Remove(partial) // the first error takes precedence
		return err
	}
	return d.SyncDir(filepath.Dir(path))
}

// WritePartial is the first step of [Replace]. It writes and syncs a file, and removes it after an error.
func WritePartial(d Disk, partial string, mode fs.FileMode, write func(io.Writer) error) error {
	f, err := d.Create(partial, mode)
	if err != nil {
		return err
	}
	if err = cmp.Or(write(f), f.Sync(), f.Close()); err != nil {
		_ = d.Remove(partial) // the first error takes precedence
	}
	return err
}

// ReplaceFile is [Replace] for a file that has its mode, regardless of the umask, and its owner before it gets its
// name. An id of -1 keeps the default. A link at path is replaced.
func ReplaceFile(path string, data []byte, mode fs.FileMode, uid, gid int) error {
	return ReplaceFileWith(path, data, func(f *os.File) error { return setAccess(f, mode, uid, gid) })
}

// ReplaceFileWith is like ReplaceFile, but calls permit to set the permissions. The file is private until then.
func ReplaceFileWith(path string, data []byte, permit func(*os.File) error) error {
	return inParent(path, func(dir *os.Root, name string) error {
		return Replace(openDisk{dir}, name, PartialName(), 0o600, func(w io.Writer) error {
			_, err := w.Write(data)
			return errors.Join(err, permit(w.(*os.File)))
		})
	})
}

// SyncDir makes the entries of a directory durable.
func SyncDir(path string) error { return closeSynced(OpenDir(path)) }

// Sync makes an open file or directory durable.
func Sync(f *os.File) error { return syncOpen(f) }

func closeSynced(dir *os.File, err error) error {
	if err != nil {
		return err
	}
	return errors.Join(Sync(dir), dir.Close())
}

// OS is the operating system's Disk, under the rule.
type OS struct{}

// Create implements Disk.
func (OS) Create(path string, mode fs.FileMode) (PartialFile, error) {
	return OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
}

// Rename implements Disk.
func (OS) Rename(path, newPath string) error { return Rename(path, newPath) }

// Remove implements Disk.
func (OS) Remove(path string) error { return Remove(path) }

// SyncDir implements Disk.
func (OS) SyncDir(path string) error { return SyncDir(path) }

// openDisk is a Disk for new names in one open directory.
type openDisk struct{ *os.Root }

func (d openDisk) Create(name string, mode fs.FileMode) (PartialFile, error) {
	return d.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
}

func (d openDisk) Rename(name, newName string) error {
	return outlastReaders(func() error { return d.Root.Rename(name, newName) })
}

func (d openDisk) SyncDir(name string) error { return closeSynced(d.Open(name)) }
