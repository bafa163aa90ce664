package outbox

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
)

// Item is a snapshot of one file in one queue. Its id identifies exactly one content. If the file
// changes, Open and Finish return ErrChanged, and a Move into the same queue gives the new content
// a new id. A file that has been retained must not change, so they return ErrDiffers for it.
type Item struct {
	ID    spool.ID
	Name  string
	Size  int64
	MTime time.Time
	// Since is the estimated time at which the file was first claimed. Moves and retries do not change it; see age.go.
	Since time.Time
	// Arrived is the estimated time at which the file entered its queue.
	Arrived time.Time
	// AgedFrom is the time from which Config.MaxAge counts. Unlike Since, it does not depend on the wall
	// clock, and it excludes the time for which the outbox was closed; see age.go.
	AgedFrom time.Time
	// Urgent reports that the file has high priority; see [Outbox.SetUrgent].
	Urgent bool
	// Fixed reports that no other collector may take over the file. See also StoresFixed.
	Fixed bool
	// FromEarlierRun reports that an earlier run claimed the file and may have sent it.
	FromEarlierRun bool
	// Released reports that the file had a receipt, which its owner has forgotten; see [Queue.Release]. It
	// follows the file to another queue, and is lost at a restart.
	Released bool
	// IsDiscarded is set by the owner before Finish if the file's consumer has not processed it; see Config.BeforeDiscard.
	IsDiscarded bool
	// Note is for use by the item's owner. It follows the file to another queue. It is lost at a
	// restart and when the item is evicted from memory.
	Note any

	queue *Queue // the queue that contains the item
	body  string // the name in shared/, or "" if the file is not shared
	stat  disk.Stat
	// firstClaim is set for a dead letter that is being retried. It is the id from which Since counts.
	firstClaim fileKey
	retried    time.Time // when the file was last retried as a dead letter in this run; zero otherwise
	// exclusive reports that the file had one link and no writer after its claim was synced. Its old
	// name can no longer be opened.
	//
	// Two kinds of writer can still appear. First, open(2) counts a process as a writer shortly
	// after it resolves the name. A process that resolved the old name before the rename is missed
	// if it was descheduled for longer than the sync took. Second, a process that has the file open
	// for reading or with O_PATH can reopen it for writing through /proc/self/fd. It can also do
	// that after the removal, so no earlier check would help. Finish detects what such writers have
	// written so far. Later writes are lost with the file.
	exclusive  bool
	retained   bool // the file is retained, or has a stored receipt
	isObsolete bool // the file is being removed, and its inbox does not need it
	// rechecked is the digest that Recheck or Finish has accepted. The digest record is not rewritten, because the
	// other queues of a shared file need it for their own Recheck.
	rechecked *spool.Digest
}

func (it Item) key() fileKey { return keyOf(it.ID.Epoch, it.ID.Seq) }

func (it Item) fileName() string { return it.ID.FileName(it.Name) }

func (it Item) entry() queueEntry {
	return queueEntry{fileKey: it.key(), name: it.fileName(), shared: it.Shared(), urgent: it.Urgent, item: &it, note: it.Note}
}

// StoresFixed reports whether the file's id can hold Fixed. An id of format version 1 cannot, so the caller must set
// the field from the mode of the cluster.
func (it Item) StoresFixed() bool { return it.ID.Seq >= firstSeq }

// Shared reports whether other queues have or had the same file.
func (it Item) Shared() bool { return it.body != "" }

// IsLent reports whether the file was a loan when the item was loaded; see [Queue.Borrow].
func (it Item) IsLent() bool { return loan.IsLoan(it.stat) }

// IsExecutable reports whether the queued file has the executable bit.
func (it Item) IsExecutable() bool { return spool.IsExecutable(it.stat.Mode) }

// withStat returns the item updated with the metadata in st.
func (it Item) withStat(st disk.Stat) Item {
	it.stat = st
	it.Size = st.Size
	it.MTime = st.MTime
	// The results of earlier checks do not apply to this metadata.
	it.exclusive = false
	it.rechecked = nil
	return it
}

// checkUnchanged returns errChanged unless st describes the same content as the item. It ignores the
// ctime, which also changes with the outbox's own renames, a chmod or the removal of another link.
// A false positive would send the file again under a new id.
func (it Item) checkUnchanged(st disk.Stat) error {
	fillsLoan := it.IsLent() && it.Size == st.Size
	if isSameVersion(it.stat, st) || fillsLoan {
		return nil
	}
	return it.errChanged()
}

func isSameVersion(was, is disk.Stat) bool {
	sameInode := was.Ino == is.Ino && was.Dev == is.Dev
	unmodified := was.Size == is.Size && was.MTime.Equal(is.MTime)
	return sameInode && unmodified
}

// errChanged returns ErrChanged, or ErrDiffers if the file has been retained in this run. That needs no stored
// receipt, which a full disk may have prevented.
func (it Item) errChanged() error {
	if it.retained || it.Released {
		return fmt.Errorf("%w: it was modified", ErrDiffers)
	}
	return fmt.Errorf("%s: %w", it.Name, ErrChanged)
}

// sharedDir returns the directory that queue links point into.
func (q *Queue) sharedDir() disk.Dir { return q.o.bodies.dir.Dir }

// locate returns the directory and the name of the item's content.
func (q *Queue) locate(it Item) (disk.Dir, string) {
	if it.body != "" {
		return q.sharedDir(), it.body
	}
	return q.dir.Dir, it.fileName()
}

// open opens the item's content and returns its metadata.
func (q *Queue) open(it Item) (disk.File, disk.Stat, error) {
	d, name := q.locate(it)
	f, err := d.Open(name)
	if err != nil {
		return nil, disk.Stat{}, err
	}
	return f, f.Opened(), nil
}

// content is a [disk.File] or a [loan.Borrowed].
type content interface {
	io.ReaderAt
	io.Closer
	Stat() (disk.Stat, error)
	Opened() disk.Stat
	Tag() string
}

// File is the content of an item, open for reading. Read, Seek and Close must not be called
// concurrently. The other methods are safe for concurrent use.
type File struct {
	*io.SectionReader
	item           Item
	file           content
	recorded       *digestRecord // nil if the file has no record
	isLongTransfer bool          // the file is counted in the transfers of its queue
}

// Open opens an item's file for reading. It follows no symbolic links other than queue links. The
// caller must close the File.
//
// Open returns ErrChanged or ErrDiffers if the file no longer matches the item, ErrDiffers if its size is not that
// of its receipt, fs.ErrNotExist if it is gone, and spool.ErrNotRegular if it is not a regular file. For a loan, it
// returns [loan.ErrPending] and asks the lender for the copy, or it returns [loan.ErrWithdrawn] or [loan.ErrOrphaned].
func (q *Queue) Open(it Item) (*File, error) {
	if err := q.o.calls.enter(); err != nil {
		return nil, err
	}
	defer q.o.calls.leave()
	recorded, err := q.recordOf(it)
	if err != nil {
		return nil, err
	}
	hasReceipt := recorded != nil && recorded.isReceipt
	it.retained = it.retained || hasReceipt
	f, st, err := q.open(it)
	if err != nil {
		if l := q.o.loans.Of(it.fileName()); l != nil {
			l.Recall()
		}
		return nil, err
	}
	if err := cmp.Or(recorded.checkSize(st.Size), it.checkUnchanged(st)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return q.newFile(it, f, recorded), nil
}

// Borrow is like Open, but reads an open loan from its original. The caller must send the file through a [Hasher], to a
// recipient that publishes it only after [Hasher.Sum] has succeeded.
func (q *Queue) Borrow(it Item) (*File, error) {
	l := q.o.loans.Of(it.fileName())
	if l == nil || !l.Status().IsOpen {
		return q.Open(it)
	}
	original, err := l.Borrow()
	if err != nil {
		return nil, err
	}
	return q.newFile(it, original, nil), nil
}

func (q *Queue) newFile(it Item, f content, recorded *digestRecord) *File {
	long := it.Size >= longTransfer
	if long {
		q.unsealed.transfers.Add(1)
		q.o.sealing.hashes.open(it.digestID())
	}
	return &File{SectionReader: io.NewSectionReader(f, 0, it.Size), item: it, file: f, recorded: recorded, isLongTransfer: long}
}

// ContentID is the same for all queues that open a shared file, until the file is written or replaced.
type ContentID struct {
	body string
	stat disk.Stat
}

// ContentID identifies the content of a shared file.
func (f *File) ContentID() ContentID { return ContentID{f.item.body, f.file.Opened()} }

// Close closes the file.
func (f *File) Close() error {
	if f.isLongTransfer {
		f.isLongTransfer = false
		f.item.queue.unsealed.transfers.Add(-1)
		f.item.queue.o.sealing.hashes.close(f.item.digestID())
	}
	return f.file.Close()
}

// Tag returns the tag that an inbox set on the file, or "". Package spool has the functions that read it.
func (f *File) Tag() string { return f.file.Tag() }

// Unchanged returns ErrChanged or ErrDiffers if the file was modified since it was opened or claimed. A nil
// result means that all data read so far belongs to one version of the file.
func (f *File) Unchanged() error {
	st, err := f.file.Stat()
	if err != nil {
		return err
	}
	return f.item.checkUnchanged(st)
}

// Sealed reports whether a digest was recorded for the file, for example while it waited or at its receipt. The caller
// must then hash the file and call Verify before it sends the file, unless the collector compares the file with Seal.
func (f *File) Sealed() bool { return f.recorded != nil }

// Seal returns the recorded digest of a file that has no receipt. It returns nil if there is none.
func (f *File) Seal() *spool.Digest {
	if r := f.recorded; r != nil && !r.isReceipt && r.sum != (spool.Digest{}) {
		return new(r.sum)
	}
	return nil
}

// Verify compares the SHA-256 of the content that was read with the recorded digest. It returns nil if they
// match or the file is not sealed. Otherwise it returns ErrDiffers for a file with a receipt, or a *CorruptError.
func (f *File) Verify(sum spool.Digest) error {
	err := f.recorded.checkSum(sum)
	if damage, ok := errors.AsType[*CorruptError](err); ok {
		damage.mtime = f.item.MTime
		return f.item.recordDamage(damage)
	}
	return err
}

// CodeCorrupt is the code of a dead letter for which the outbox has returned ErrCorrupt.
const CodeCorrupt = "corrupt"

// verify hashes a sealed file and calls Verify.
func (q *Queue) verify(it Item) error {
	f, err := q.Open(it)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if !f.Sealed() {
		return nil
	}
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return err
	}
	return f.Verify(spool.Digest(h.Sum(nil)))
}

// loadItem builds the item for a queue entry and reports whether it is available. A missing file was
// delivered after its name was read. An invalid queue link still yields an item, so that opening it
// reports the error.
func (q *Queue) loadItem(w queueEntry) (it Item, exists bool, err error) {
	if w.item != nil {
		return *w.item, true, nil
	}
	epoch, seq, name, _ := spool.CutFileName(w.name)
	from := q.o.origins.of(q.name, w.fileKey)
	it = Item{
		ID:             spool.ID{Spool: q.o.id, Epoch: epoch, Seq: seq},
		Name:           name,
		Since:          q.o.ids.claimedAt(from.claimed.epoch, from.claimed.seq),
		Arrived:        q.o.ids.claimedAt(epoch, seq),
		AgedFrom:       q.o.ages.agedFrom(from.aged),
		Urgent:         w.urgent,
		Fixed:          seq >= firstSeq && seq&fixedBit != 0,
		FromEarlierRun: epoch != q.o.ids.epoch,
		Released:       q.isIn(&q.released, w.fileKey),
		Note:           w.note,
		queue:          q,
	}
	it, busy, err := q.inspect(it, w)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if it.body != "" {
			if err := q.removeStaleQueueLink(it); err != nil {
				return it, false, err
			}
		}
		q.forgetMissing(it)
		return it, false, nil
	case errors.Is(err, errInvalidQueueLink):
		return it, true, nil
	case err != nil:
		return it, false, err
	case busy:
		// The run that claimed the file may have been killed before it checked for a writer, or
		// while it waited for the writer.
		q.o.writers.waitFor(it)
		return it, false, nil
	}
	return it, true, nil
}

// inspect completes the item of an entry that a directory scan found, with its body and its metadata. In Auto
// and Quiet it also checks for a writer, because a process that opened the file before its claim may still
// write to it.
func (q *Queue) inspect(it Item, w queueEntry) (_ Item, busy bool, err error) {
	if w.shared {
		it.body, err = q.bodyOf(w.name)
		if err != nil {
			return it, false, err
		}
	}
	if q.o.cfg.Ready.ChecksWriters() && q.kind != deadLetters {
		f, st, err := q.open(it)
		if err == nil {
			defer func() { _ = f.Close() }()
			return q.o.writers.find(f, it.withStat(st))
		}
	}
	d, at := q.locate(it) // a file that cannot be opened still counts; the sender reports the error
	st, err := d.Stat(at)
	return it.withStat(st), false, err
}

// Taken returns when the file's present attempt at delivery began: at its claim, or at its retry as a dead letter.
func (it Item) Taken() time.Time { return cmp.Or(it.retried, it.Since) }

// CorruptError is ErrCorrupt with the digests of the file.
type CorruptError struct {
	Recorded, Found spool.Digest // Recorded is zero if IsSuspicion reports true

	mtime time.Time // of the file when it had the digest Found
}

// IsSuspicion reports whether the file had no digest yet, and may have lost content in a power cut.
func (e *CorruptError) IsSuspicion() bool { return e.Recorded == spool.Digest{} }

// Error states both digests, or the suspicion.
func (e *CorruptError) Error() string {
	if e.IsSuspicion() {
		return "the file may be empty or incomplete, because the machine crashed or lost power soon after it was written"
	}
	return fmt.Sprintf("%v: its SHA-256 was %s and is now %s", ErrCorrupt, e.Recorded, e.Found)
}

// isAccepted reports whether an operator has touched the damaged content. A suspect has no known content, so any write counts.
func (e *CorruptError) isAccepted(sum spool.Digest, mtime time.Time) bool {
	return (sum == e.Found || e.IsSuspicion()) && !mtime.Equal(e.mtime)
}

// Unwrap returns ErrCorrupt.
func (e *CorruptError) Unwrap() error { return ErrCorrupt }

// Path returns the path of the item's content while the item is in its queue.
func (it Item) Path() string {
	d, name := it.queue.locate(it)
	return filepath.Join(d.Path(), disk.StoredName(name))
}

// DeadPath returns the path that the item's content has once the item is a dead letter.
func (it Item) DeadPath() string {
	if it.Shared() {
		return it.Path()
	}
	return filepath.Join(it.queue.o.dirs.dead.Path(), it.queue.name, disk.StoredName(it.fileName()))
}

// SharedDamage returns the last CorruptError that any queue of an ordered outbox has found in a shared
// file, or nil. A queue that has not read the file needs it to distinguish a repair from a modification.
func (it Item) SharedDamage() *CorruptError {
	found, _ := it.queue.o.bodies.damaged.Load(it.body)
	damage, _ := found.(*CorruptError)
	return damage
}

// recordDamage stores damage for SharedDamage, and returns it.
func (it Item) recordDamage(damage *CorruptError) error {
	if o := it.queue.o; it.Shared() && o.cfg.Ordered {
		o.bodies.damaged.Store(it.body, damage)
	}
	return damage
}

// Recheck decides whether an item for which Open has returned ErrChanged or ErrDiffers can keep its id, and
// with it its position. That is the case if its content matches the recorded digest. Recheck then returns the
// item with its current metadata.
//
// damage is the last CorruptError of the item, or nil. If the content has not changed since then and only
// the modification time is new, an operator has accepted the content with touch. It keeps the id too.
//
// Errors: a *CorruptError if damage is set and the content is not restored, ErrChanged if the file has
// new content or is being written, and disk errors. A file that has had a receipt gets ErrDiffers instead of ErrChanged.
func (q *Queue) Recheck(ctx context.Context, it Item, damage *CorruptError) (Item, error) {
	if err := q.o.calls.enter(); err != nil {
		return it, err
	}
	defer q.o.calls.leave()
	recorded, err := q.recordOf(it)
	if recorded != nil && recorded.isReceipt {
		return q.compareWithReceipt(ctx, it, recorded)
	}
	if damage != nil { // the sealer may have replaced the record since the file was modified
		recorded = &digestRecord{sum: damage.Recorded}
		err = nil
	}
	changed := it.errChanged()
	if recorded == nil {
		return it, cmp.Or(err, changed)
	}
	f, st, err := q.open(it)
	if err != nil {
		return it, err
	}
	defer func() { _ = f.Close() }()
	if busy, _ := f.Writer(); busy { // without leases, the hash below still notices a write
		return it, changed
	}
	current := it.withStat(st)
	sum, err := hashWhile(f, func() error {
		now, err := f.Stat()
		return cmp.Or(ctx.Err(), err, current.checkUnchanged(now))
	})
	switch {
	case err != nil:
		return it, err
	case sum == recorded.sum, damage != nil && damage.isAccepted(sum, st.MTime):
		current.rechecked = &sum
		return current, nil
	case damage != nil:
		return it, it.recordDamage(&CorruptError{Recorded: recorded.sum, Found: sum, mtime: st.MTime})
	}
	return it, changed
}

// recordOf returns the record that the item's content must match, or nil if there is none.
func (q *Queue) recordOf(it Item) (*digestRecord, error) {
	r, err := q.o.digests.lookup(digestIDOf(q.name, it.key(), it.body), it.MTime)
	if err != nil {
		return nil, fmt.Errorf("read digest record: %w", err)
	}
	if it.rechecked != nil && (r == nil || !r.isReceipt) {
		return &digestRecord{sum: *it.rechecked}, nil
	}
	hasReceipt := r != nil && r.isReceipt
	if !hasReceipt && q.o.boot.suspects[suspectOf(it.stat)] {
		return &digestRecord{}, nil // no content has this digest
	}
	return r, nil
}
