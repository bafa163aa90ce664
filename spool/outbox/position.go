package outbox

import (
	"errors"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The position of a file in an ordered outbox is the id of its first claim. The body of a shared file is
// named after that id. Any other file loses the id when it is moved or retried, so a move first writes
// a position record:
//
//	positions/<name of the file's digest record> -> <epoch>.<seq>
//
// The record is a symbolic link, or a regular file where the file system has no symbolic links. Only the
// order log needs positions, so an outbox without an archive has no records.
const positionsName = "positions"

// keepsPositions reports whether the outbox records the positions of its files.
func (o *Outbox) keepsPositions() bool { return o.cfg.Ordered && o.archive != nil }

func (k fileKey) String() string { return bodyName(spool.ID{Epoch: k.epoch, Seq: k.seq}) }

func parseFileKey(text string) (k fileKey, ok bool) {
	epoch, seq, rest, ok := spool.CutFileName(text + ".x")
	return fileKey{epoch, seq}, ok && rest == "x"
}

// positionRecords is the open directory of the position records. The zero value has no records.
type positionRecords struct{ dir disk.Dir }

// openPositions opens the position records. The caller must call close.
func (o *Outbox) openPositions() positionRecords {
	if !o.keepsPositions() {
		return positionRecords{}
	}
	d, err := o.dirs.relay.Sub(positionsName, false)
	if err != nil {
		return positionRecords{}
	}
	return positionRecords{d}
}

func (p positionRecords) close() {
	if p.dir != nil {
		_ = p.dir.Close() // removals need not be durable
	}
}

// of returns the position of a file.
func (p positionRecords) of(id digestID) fileKey {
	if p.dir == nil {
		return id.fileKey
	}
	text, err := p.dir.Readlink(id.name())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		raw, _ := disk.ReadSmall(p.dir, id.name(), 64) // an unreadable record does not parse
		text = string(raw)
	}
	if k, ok := parseFileKey(text); ok {
		return k
	}
	return id.fileKey
}

// carryPosition records the position of a file under the id that the file is about to get. A failure
// does not stop the move, because a move may be the remedy for a full disk.
func (o *Outbox) carryPosition(it Item, to digestID) {
	from := it.digestID()
	if !o.keepsPositions() || from == to {
		return
	}
	d, err := o.dirs.relay.Sub(positionsName, true)
	if err == nil {
		text := positionRecords{d}.of(from).String()
		if err = d.Symlink(text, to.name()); disk.IsUnsupported(err) {
			err = writeSyncedFile(d, to.name(), []byte(text))
		}
		err = errors.Join(err, d.Close())
	}
	o.reportPositionError(err)
}

// syncPositions makes the records of a move durable.
func (o *Outbox) syncPositions() {
	if p := o.openPositions(); p.dir != nil {
		defer p.close()
		o.reportPositionError(errors.Join(p.dir.Sync(), o.dirs.relay.Sync()))
	}
}

// removePositions removes the records of files that no longer exist under these ids.
func (o *Outbox) removePositions(ids []digestID) {
	if len(ids) == 0 {
		return
	}
	if p := o.openPositions(); p.dir != nil {
		defer p.close()
		for _, id := range ids {
			_ = p.dir.Remove(id.name()) // most files have no record, and removeStalePositions removes leftovers
		}
	}
}

// removeStalePositions removes all records if no file waits. A crash can leave records without files.
func (o *Outbox) removeStalePositions() error {
	if len(o.Queues()) == 0 && len(o.registry.deadQueueNames()) == 0 {
		_ = o.clearDir(positionsName) // a leftover is harmless
	}
	return nil
}

// reportPositionError logs a failure to record a position, unless the previous attempt failed too.
func (o *Outbox) reportPositionError(err error) {
	if failed := err != nil; o.positionsFail.Swap(failed) != failed && failed {
		o.log.Warn("cannot record the positions of files, so a resend can change their order", "err", err,
			"remedy", "check that the disks of "+o.String()+" have free space and are writable by the node's user")
	}
}
