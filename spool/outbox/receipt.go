package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A retained file must be durable, and must still be the content that its collector has. Its owner therefore
// syncs it, and then stores the size and the digest of its receipt as a digest record (digest.go). From then on
// only that record decides whether the file is intact. Its modification time no longer matters.

// CodeDiffers is the code of a dead letter for which the outbox has returned ErrDiffers.
const CodeDiffers = "differs"

// Receipt describes the content that a collector has acknowledged for an item.
type Receipt struct {
	Item   Item
	Size   int64 // in bytes
	SHA256 spool.Digest
}

// unknownSize is the size in the receipt record of a file whose delivered content is unknown. No file matches it.
const unknownSize = -1

// ConflictingReceipt returns the receipt for an item whose collector has other content under the item's id.
func ConflictingReceipt(it Item) Receipt { return Receipt{Item: it, Size: unknownSize} }

// fileSystemSync syncs the file system of an outbox for concurrent callers. It is safe for concurrent use.
type fileSystemSync struct {
	group disk.SyncGroup
	// failed reports that a sync has failed or is unsupported. Any file that was written before may have
	// caused the error, and only the file's own sync would report it again.
	failed atomic.Bool
}

// sync syncs the file system of d, and reports whether all files are durable. d must be the same in every call.
func (s *fileSystemSync) sync(d disk.Dir) bool {
	if s.failed.Load() {
		return false
	}
	err := s.group.Sync(func() error {
		if s.failed.Load() {
			return errors.ErrUnsupported
		}
		err := d.SyncAll()
		s.failed.Store(err != nil)
		return err
	})
	return err == nil
}

// SyncContent makes the content of items durable. A large batch shares one sync of the file system. It skips
// the files that have a digest record, which are synced already, and the files that Open would not find.
func (q *Queue) SyncContent(items []Item) error {
	if err := q.o.calls.enter(); err != nil {
		return err
	}
	defer q.o.calls.leave()
	var jobs []sealJob
	for _, it := range items {
		if r, _ := q.o.digests.lookup(it.digestID(), it.MTime); r == nil { // a file with an unreadable record is synced again
			jobs = append(jobs, sealJob{it.unsealed(), q})
		}
	}
	if len(jobs) >= syncAllFrom {
		if durable := q.o.syncAll.sync(q.o.dirs.relay); durable {
			return nil
		}
	}
	return forEachJob(context.Background(), jobs, func(j sealJob) error {
		f, err := j.open()
		if f == nil {
			return err
		}
		return errors.Join(j.sync(f), f.Close())
	})
}

// RecordReceipts durably stores the receipts of items that the caller owns. Call SyncContent first. A file keeps
// its first receipt, which all queues of a shared file use, and the receipt follows the file to another queue.
// Open, [File.Verify], Recheck and Finish then return ErrDiffers for any other content, also in later runs.
func (q *Queue) RecordReceipts(receipts []Receipt) error {
	if err := q.o.calls.enter(); err != nil {
		return err
	}
	defer q.o.calls.leave()
	records := make(map[digestID]digestRecord, len(receipts))
	for _, r := range receipts {
		records[r.Item.digestID()] = digestRecord{sum: r.SHA256, isReceipt: true, size: r.Size}
	}
	if err := cmp.Or(q.o.digests.put(records), q.o.digests.sync()); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range receipts {
		q.unsealed.untrackLocked(r.Item.key())
	}
	return nil
}

// HasReceipt reports whether the file has a stored receipt. The receipt of a shared file may be from another queue.
func (f *File) HasReceipt() bool { return f.recorded != nil && f.recorded.isReceipt }

// checkSize returns ErrDiffers if r is a receipt for another size.
func (r *digestRecord) checkSize(size int64) error {
	switch {
	case r == nil || !r.isReceipt || r.size == size:
		return nil
	case r.size == unknownSize:
		return ErrDiffers
	}
	return fmt.Errorf("%w: it had %d bytes and now has %d", ErrDiffers, r.size, size)
}

// checkSum returns ErrDiffers or a *CorruptError, depending on the kind of r, if r has another digest.
func (r *digestRecord) checkSum(sum spool.Digest) error {
	switch {
	case r == nil || r.sum == sum:
		return nil
	case r.isReceipt:
		return fmt.Errorf("%w: its SHA-256 was %s and is now %s", ErrDiffers, r.sum, sum)
	}
	return &CorruptError{Recorded: r.sum, Found: sum}
}

// compareWithReceipt reads a file, and returns its item with the current metadata if it matches the receipt r.
// Otherwise it returns ErrDiffers or a disk error.
func (q *Queue) compareWithReceipt(ctx context.Context, it Item, r *digestRecord) (Item, error) {
	f, st, err := q.open(it)
	if err != nil {
		return it, err
	}
	defer func() { _ = f.Close() }()
	if err := r.checkSize(st.Size); err != nil {
		return it, err
	}
	sum, err := hashWhile(f, ctx.Err)
	if err = cmp.Or(err, r.checkSum(sum)); err != nil {
		return it, err
	}
	if it.checkUnchanged(st) != nil { // an operator may have restored the content
		err = sealJob{it.unsealed(), q}.sync(f)
	}
	if err != nil {
		return it, err
	}
	it = it.withStat(st)
	it.retained = true
	it.rechecked = &sum
	return it, nil
}

// checkReceipt is checkSent by content. changed is the result of checkSent. It stands if the file has no stored
// receipt for the content that this queue has delivered.
func (q *Queue) checkReceipt(ctx context.Context, it Item, changed error) (Item, error) {
	r, err := q.recordOf(it)
	switch {
	case r == nil || !r.isReceipt:
		return it, cmp.Or(err, changed)
	case changed == nil && it.rechecked != nil && *it.rechecked == r.sum:
		return it, nil
	case changed != nil && r.size != it.Size && r.size != unknownSize: // another queue has delivered a later version of a shared file
		return it, changed
	}
	current, err := q.compareWithReceipt(ctx, it, r)
	if err != nil {
		return it, ignoreNotExist(err) // an earlier call of Finish has removed it
	}
	return current, q.checkSent(current)
}
