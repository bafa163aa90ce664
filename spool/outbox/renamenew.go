package outbox

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// NFS and most FUSE file systems have no rename that fails when the new name is taken. A hard link
// fails in the same way, so there a file is linked under its new name and then unlinked.

// lacksRenameNew reports whether an error of RenameNew means that the file system does not support it.
func lacksRenameNew(err error) bool {
	return errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported)
}

// putNew moves a file to a path that must be free, also on a file system without RenameNew. There,
// a crash can leave the file under both names, and the caller must recognize that on its next attempt.
func putNew(to *disk.Tree, from disk.Dir, name, path string) error {
	return to.Put(linkingDir{from}, name, path, false)
}

// linkingDir is a directory whose RenameNew falls back to a link and an unlink.
type linkingDir struct{ disk.Dir }

// Unwrap returns the underlying directory.
func (d linkingDir) Unwrap() disk.Dir { return d.Dir }

func (d linkingDir) RenameNew(name string, to disk.Dir, newName string) error {
	if err := d.Dir.RenameNew(name, to, newName); !lacksRenameNew(err) {
		return err
	}
	err := d.Link(name, to, newName)
	// An NFS client that repeats the request after a lost response finds its own link.
	if err != nil && (!errors.Is(err, fs.ErrExist) || !isSameInode(d, name, to, newName)) {
		return err
	}
	return d.Remove(name)
}

func isSameInode(a disk.Dir, nameA string, b disk.Dir, nameB string) bool {
	stA, errA := a.Stat(nameA)
	stB, errB := b.Stat(nameB)
	if errA != nil || errB != nil {
		return false
	}
	return stA.Ino != 0 && stA.Ino == stB.Ino && stA.Dev == stB.Dev
}

// CheckArchive returns a *spool.RemedyError that wraps spool.ErrUnsafe if the directory at path is
// on a network or FUSE file system that cannot hold an archive. On such a file system it creates and
// removes a hidden file. A directory that cannot be examined is not an error here; Open reports it.
func CheckArchive(path string) error {
	if on, err := disk.FileSystemOf(path); err != nil || on.IsLocal() {
		return nil
	}
	d, err := disk.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = d.Close() }()
	// The name is unique because a running node may be probing too.
	if _, err := probeRenameNew(d, disk.ProbeName+"-"+rand.Text()); errors.Is(err, spool.ErrUnsafe) {
		return err
	}
	return nil
}

// probeRenameNew reports whether the file system of an archive supports RenameNew. It returns an
// error that wraps spool.ErrUnsafe if the file system has no hard links either.
func probeRenameNew(d disk.Dir, name string) (supported bool, err error) {
	second := name + ".2"
	clean := func() error { return errors.Join(disk.RemoveIfExists(d, name), disk.RemoveIfExists(d, second)) }
	if err := clean(); err != nil {
		return false, err
	}
	f, err := d.Create(name, 0o600)
	if err != nil {
		return false, err
	}
	if err = f.Close(); err == nil {
		err = d.RenameNew(name, d, second)
	}
	if !lacksRenameNew(err) {
		return err == nil, errors.Join(err, clean())
	}
	// Some FUSE file systems answer EIO or EINVAL to an operation that they do not implement.
	if err = d.Link(name, d, second); err != nil && !disk.IsFull(err) {
		_ = clean()
		return false, &spool.RemedyError{
			Err: fmt.Errorf("%w: the file system of the archive %s supports neither renaming without overwriting nor hard links (%s), "+
				"so an archived file could be overwritten", spool.ErrUnsafe, d.Path(), disk.RootCauseText(err)),
			Remedy: message.Of("put the archive on a local file system or on NFS"),
		}
	}
	return false, errors.Join(err, clean())
}
