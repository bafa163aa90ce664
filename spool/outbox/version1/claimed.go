package version1

import (
	"errors"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// OldName is the directory in .relay that holds the claims of version 1 until all are in
	// queues.
	OldName = "old"
	// ClaimedName is the claims directory of version 1. A file with this name locks out version 1.
	ClaimedName = "claimed"
)

const claimedText = `The undelivered files of this outbox are in queues/, in one directory per
collector. Older versions, which use claimed/, cannot deliver them. To downgrade
to such a version, stop the node and run

    bucket-relay queue unpack DIRECTORY

This command returns all queued files to the outbox under their original names.
`

// Open locks version 1 out of an outbox and returns the directory of its claims, or nil if there is
// none. full reports that the disk had no space for the file that locks it out.
func Open(relay, dead disk.Dir) (old disk.Dir, full bool, err error) {
	isLockedOut, err := setClaimsAside(relay)
	if err != nil {
		return nil, false, err
	}
	if !isLockedOut {
		err := disk.ReplaceFile(relay, ClaimedName, []byte(claimedText), 0o640)
		full = disk.IsFull(err)
		if err != nil && !full { // on a full disk, the outbox must run in order to free space
			return nil, false, err
		}
	}
	old, err = relay.Sub(OldName, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, full, nil
	}
	if err != nil {
		return nil, full, err
	}
	if err := finishRetries(dead, old); err != nil {
		return nil, full, errors.Join(err, old.Close())
	}
	return old, full, nil
}

// setClaimsAside moves the claims of version 1 to old/, if there are any. It reports whether the file that locks out
// version 1 already has the name of their directory.
func setClaimsAside(relay disk.Dir) (isLockedOut bool, err error) {
	st, err := relay.Stat(ClaimedName)
	if err != nil {
		return false, ignoreNotExist(err)
	}
	if !st.Mode.IsDir() {
		return true, nil
	}
	return false, ignoreNotExist(renameClaimed(relay))
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func renameClaimed(relay disk.Dir) error {
	claimed, err := relay.Sub(ClaimedName, false)
	if err != nil {
		return err
	}
	defer func() { _ = claimed.Close() }()
	if _, err := relay.Stat(OldName); errors.Is(err, fs.ErrNotExist) {
		return errors.Join(relay.Rename(ClaimedName, relay, OldName), relay.Sync())
	}
	// Version 1 ran again before all its claims were adopted.
	old, err := relay.Sub(OldName, false)
	if err != nil {
		return err
	}
	defer func() { _ = old.Close() }()
	return errors.Join(merge(claimed, old), relay.RemoveSub(ClaimedName), relay.Sync())
}

// merge recursively moves the files of one directory into another.
func merge(from, to disk.Dir) error {
	err := disk.Each(from, func(e disk.Entry) error {
		if !e.Type.IsDir() {
			return from.Rename(e.Name, to, e.Name)
		}
		below, err := from.Sub(e.Name, false)
		if err != nil {
			return err
		}
		defer func() { _ = below.Close() }()
		there, err := to.Sub(e.Name, true)
		if err != nil {
			return err
		}
		defer func() { _ = there.Close() }()
		return errors.Join(merge(below, there), from.RemoveSub(e.Name))
	})
	return errors.Join(err, to.Sync(), from.Sync())
}
