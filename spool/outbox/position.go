package outbox

import (
	"errors"
	"io/fs"
	"log/slog"
	"sync/atomic"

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

// positionStore reads and writes the position records. A missing record makes the order of a resend
// approximate, but no failure stops a delivery or a move. It is safe for concurrent use.
type positionStore struct {
	enabled bool     // the outbox is ordered and has an archive
	relay   disk.Dir // holds positions/
	log     *slog.Logger
	place   string      // names the outbox and its archive in messages
	failing atomic.Bool // the last attempt to record a position has failed
}

func (k fileKey) String() string { return bodyName(spool.ID{Epoch: k.epoch, Seq: k.seq}) }

func parseFileKey(text string) (k fileKey, ok bool) {
	epoch, seq, rest, ok := spool.CutFileName(text + ".x")
	return fileKey{epoch, seq}, ok && rest == "x"
}

// positionRecords is the open directory of the position records. The zero value has no records.
type positionRecords struct{ dir disk.Dir }

// open opens the position records. The caller must call close.
func (s *positionStore) open() positionRecords {
	if !s.enabled {
		return positionRecords{}
	}
	d, err := s.relay.Sub(positionsName, false)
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

// carry records the position of a file under the id that the file is about to get. A failure
// does not stop the move, because a move may be the remedy for a full disk.
func (s *positionStore) carry(it Item, to digestID) {
	from := it.digestID()
	if !s.enabled || from == to {
		return
	}
	d, err := s.relay.Sub(positionsName, true)
	if err == nil {
		text := positionRecords{d}.of(from).String()
		if err = d.Symlink(text, to.name()); disk.IsUnsupported(err) {
			err = writeSyncedFile(d, to.name(), []byte(text))
		}
		err = errors.Join(err, d.Close())
	}
	s.report(err)
}

// sync makes the records of a move durable.
func (s *positionStore) sync() {
	if p := s.open(); p.dir != nil {
		defer p.close()
		s.report(errors.Join(p.dir.Sync(), s.relay.Sync()))
	}
}

// remove removes the records of files that no longer exist under these ids.
func (s *positionStore) remove(ids []digestID) {
	if len(ids) == 0 {
		return
	}
	if p := s.open(); p.dir != nil {
		defer p.close()
		for _, id := range ids {
			_ = p.dir.Remove(id.name()) // most files have no record, and removeAll removes leftovers
		}
	}
}

// removeAll removes all records. A crash can leave records without files, so Open calls it if no file waits.
func (s *positionStore) removeAll() {
	_ = clearDir(s.relay, positionsName) // a leftover is harmless
}

// report logs a failure to record a position, unless the previous attempt failed too.
func (s *positionStore) report(err error) {
	failed := err != nil
	failedBefore := s.failing.Swap(failed)
	if failed && !failedBefore {
		s.log.Warn("cannot record the positions of files, so a resend can change their order", "err", err,
			"remedy", "check that the disks of "+s.place+" have free space and are writable by the node's user")
	}
}
