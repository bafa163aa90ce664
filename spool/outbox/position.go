package outbox

import (
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The position of a file is the id of its first claim. The body of a shared file is
// named after that id. Any other file loses the id when it is moved or retried, so a move first writes
// a position record:
//
//	positions/<name of the file's digest record> -> <epoch>.<seq>
//
// The record is a symbolic link, or a regular file where the file system has no symbolic links. The order log and
// inboxes that replace files need positions. A resent copy has the position of its original. If that is unknown, it
// has the epoch 0 and the time at which the original was archived. Runs are numbered (epochs.go), so positions keep
// their order if the clock is set back.
//
// A backlog in mode one moves every file once. That move writes no records for a collector that ignores positions;
// see [Queue.Distribute].
const positionsName = "positions"

// positionStore reads and writes the position records. A file whose record is missing counts from its move,
// but no failure stops a delivery or a move. It is safe for concurrent use.
type positionStore struct {
	ids     *idAllocator
	relay   disk.Dir // holds positions/
	log     *slog.Logger
	place   string      // names the outbox and its archive in messages
	failing atomic.Bool // the last attempt to record a position has failed

	hasEarlier bool // earlier runs may have left records; only Open changes it
	mu         sync.Mutex
	highest    uint64 // guarded by mu: the highest seq of this run that may have a record
}

// mayHave reports whether a record may exist. It makes no system call.
func (s *positionStore) mayHave(id digestID) bool {
	if id.epoch != s.ids.epoch {
		return s.hasEarlier
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return id.seq <= s.highest
}

// of returns the position of a file.
func (s *positionStore) of(id digestID) fileKey {
	if !s.mayHave(id) {
		return id.fileKey
	}
	records := s.open()
	defer records.close()
	return records.of(id)
}

// ArchivePositions makes an unordered outbox record the positions of the files that it archives from now on, so that
// a resend keeps them.
func (o *Outbox) ArchivePositions() { o.remover.logsOrder.Store(true) }

// Position returns the place of the file in the order of the outbox's claims.
func (f *File) Position() spool.Position {
	o := f.item.queue.o
	first := o.positions.of(f.item.digestID())
	return spool.Position{Run: o.ids.numbers[first.epoch], Seq: first.seq}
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

// carry records the position of a file under the id that the file is about to get.
func (s *positionStore) carry(it Item, to digestID) {
	if from := it.digestID(); from != to {
		s.put(to, s.of(from))
	}
}

// put writes a record for an id of this run. A failure does not stop a move, because the move may be the remedy for
// a full disk.
func (s *positionStore) put(to digestID, position fileKey) {
	s.mu.Lock()
	s.highest = max(s.highest, to.seq)
	s.mu.Unlock()
	s.report(s.write(to.name(), position.String()))
}

func (s *positionStore) write(name, text string) error {
	d, err := s.relay.Sub(positionsName, true)
	if err != nil {
		return err
	}
	err = d.Symlink(text, name)
	if disk.IsUnsupported(err) {
		err = writeSyncedFile(d, name, []byte(text))
	}
	return errors.Join(err, d.Close())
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
	if !slices.ContainsFunc(ids, s.mayHave) {
		return
	}
	if p := s.open(); p.dir != nil {
		defer p.close()
		for _, id := range ids {
			_ = p.dir.Remove(id.name()) // most files have no record, and load removes leftovers
		}
	}
}

// load looks for the records of earlier runs. A crash can leave records without files, so it removes all records
// if no file waits.
func (s *positionStore) load(filesWait bool) {
	if !filesWait {
		_ = clearDir(s.relay, positionsName) // a leftover is harmless
		return
	}
	_, err := s.relay.Stat(positionsName)
	s.hasEarlier = !errors.Is(err, fs.ErrNotExist)
}

// report logs a failure to record a position, unless the previous attempt failed too.
func (s *positionStore) report(err error) {
	failed := err != nil
	failedBefore := s.failing.Swap(failed)
	if failed && !failedBefore {
		s.log.Warn("cannot record the positions of files, so a moved or resent version can replace a newer one", "err", err,
			"remedy", "check that the disks of "+s.place+" have free space and are writable by the node's user")
	}
}
