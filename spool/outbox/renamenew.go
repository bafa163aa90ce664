package outbox

import (
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// NFS and FUSE may lack a rename that refuses to replace its target. An archive then needs hard links, so that it
// cannot overwrite files; see disk.Tree.PutNew. A file that was claimed too early cannot return to its name safely
// there, so it waits in its queue.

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
	if _, err := probeRenameNew(d, disk.UniqueProbeName()); errors.Is(err, spool.ErrUnsafe) {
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
	err = closeAndRenameNew(f, d, name, second)
	if !disk.LacksRenameNew(err) {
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

func closeAndRenameNew(f disk.File, d disk.Dir, from, to string) error {
	if err := f.Close(); err != nil {
		return err
	}
	return d.RenameNew(from, d, to)
}
