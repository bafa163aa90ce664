package outbox

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Probe runs the tests with which [Open] rejects a directory, and returns the same errors. archive may be nil. Probe
// takes no lock and leaves nothing behind, so a node may have the outbox open. It does not read the queues.
func Probe(root, archive disk.Dir) error {
	return disk.WithScratch(root, relayName, func(relay, scratch disk.Dir) error {
		if err := checkExistingDirs(root, relay); err != nil {
			return err
		}
		if err := scratch.Sync(); err != nil {
			return err
		}
		name := disk.UniqueProbeName()
		if err := probeClaim(root, scratch, name); err != nil || archive == nil {
			return err
		}
		if err := archive.Sync(); err != nil {
			return err
		}
		_, err := archiveNeedsCopy(scratch, archive, name)
		return err
	})
}

// checkExistingDirs applies checkSameDevice to the directories that an earlier Open has created in .relay.
func checkExistingDirs(root, relay disk.Dir) error {
	top, err := root.Self()
	if err != nil {
		return err
	}
	for _, name := range []string{queuesName, sharedName, deadName, doneName} {
		d, err := relay.Sub(name, false)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if err := errors.Join(checkSameDevice(top, d), d.Close()); err != nil {
			return err
		}
	}
	return nil
}

func checkSameDevice(root disk.Stat, d disk.Dir) error {
	st, err := d.Self()
	if err != nil {
		return err
	}
	if st.Dev != root.Dev {
		return fmt.Errorf("%w: %s is on a different file system than the outbox, so files cannot be moved there", spool.ErrUnsafe, d.Path())
	}
	return nil
}

// probeClaim moves an empty file in the same way as a claim. Comparing device numbers is not sufficient,
// because a rename also fails across a bind mount or a btrfs subvolume.
func probeClaim(root, to disk.Dir, name string) error {
	err := disk.ProbeMove(root, to, name)
	if disk.IsCrossDevice(err) {
		return fmt.Errorf("%w: cannot move files to %s: %w", spool.ErrUnsafe, to.Path(), err)
	}
	if disk.IsFull(err) {
		return nil // a full outbox must be able to send, because that frees space
	}
	return err
}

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
