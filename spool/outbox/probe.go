package outbox

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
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
