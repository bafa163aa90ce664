package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Finish removes delivered files from the queue. The last queue that has a file also removes or
// archives its content. The batch is synced together, and Watermarks advances only after that sync.
//
// The first result has one entry per item. It is nil on success, ErrChanged or ErrDiffers if the file no
// longer matches what was delivered, ErrBusy if a process has the file open for writing, spool.ErrInUse, or a disk
// error. Items with an error stay in the queue. The second result is an error of the whole batch, such as
// a failed sync. No item is settled then, and the same call with the same items resumes the work.
// Finish updates the items that it has compared with their receipts, so that such a call does not read them again.
//
// After a crash before the removal, the file is sent again and gets the same receipt. A crash
// between the removal and the sync may or may not leave the file. No watermark passes an id
// before the sync. The body of a shared file is durably removed before its last queue link,
// so a crash never leaves a body without a queue link.
func (q *Queue) Finish(ctx context.Context, items []Item) ([]error, error) {
	defer q.unretain(items) // a retained file that stays is part of the backlog again
	return q.remove(ctx, items, true)
}

// Drop removes files from the queue without checking for changes. It archives only a shared file that
// another collector has received and that no other queue has. Its results have the same meaning as in Finish.
func (q *Queue) Drop(ctx context.Context, items []Item) ([]error, error) {
	return q.remove(ctx, items, false)
}

func (q *Queue) remove(ctx context.Context, items []Item, delivered bool) ([]error, error) {
	errs := make([]error, len(items))
	o := q.o
	if err := o.calls.enter(); err != nil {
		return errs, err
	}
	defer o.calls.leave()
	if !delivered && ctx.Err() == nil {
		if err := o.prepareDiscard(items); err != nil {
			return errs, fmt.Errorf("record the dropped files: %w", err)
		}
	}
	if err := o.conflicts.Sync(); err != nil && delivered { // a file that has left without a loss counts as delivered
		return errs, fmt.Errorf("record the files that an inbox has not stored: %w", err)
	}
	disk.Crash(disk.PointBeforeRemove)
	disposals := make([]disposal, len(items))
	for i := range items {
		if err := ctx.Err(); err != nil {
			errs[i] = err
			continue
		}
		disposals[i], errs[i] = q.prepareRemoval(ctx, &items[i], delivered)
	}
	if err := o.remover.removeLast(q, items, disposals, errs); err != nil {
		return errs, err
	}
	disk.Crash(disk.PointRemoved)
	if err := q.dir.Sync(); err != nil {
		return errs, err
	}
	var records []digestID
	gone := make([]Item, 0, len(items))
	for i, it := range items {
		if errs[i] != nil {
			continue
		}
		gone = append(gone, it)
		isLast := disposals[i].removesContent()
		q.countRemoval(it, delivered, isLast)
		if !isLast {
			continue // another queue still needs the records
		}
		if id := digestIDOf(q.name, it.key(), it.body); o.positions.mayHave(id) || o.digests.mayHave(id) {
			records = append(records, id)
		}
	}
	q.forget(gone...)
	o.digests.remove(records...)
	o.firstIDs.remove(gone)
	o.removeJobRecords(gone)
	o.positions.remove(records)
	return errs, nil
}

// prepareRemoval checks a file and releases its queue link. It returns what this queue must do with the content.
//
// A file with a stored receipt is read if its metadata has changed, and before it is archived.
func (q *Queue) prepareRemoval(ctx context.Context, it *Item, delivered bool) (_ disposal, err error) {
	if delivered {
		if err = q.checkSent(*it); errors.Is(err, ErrChanged) || errors.Is(err, ErrDiffers) {
			*it, err = q.checkReceipt(ctx, *it, err)
		}
		if err != nil {
			return leaveContent, err
		}
	}
	last, received, err := q.releaseQueueLink(*it, delivered)
	switch {
	case !last: // also after an error
		return leaveContent, err
	case q.o.archive == nil:
		return deleteContent, nil
	case !delivered:
		if received && q.o.digests.isIntact(ctx, *it) {
			return archiveContent, nil
		}
		return deleteContent, nil
	case it.retained || it.Shared(): // another queue may have retained a shared file
		*it, err = q.checkReceipt(ctx, *it, nil)
		if err != nil {
			return leaveContent, err
		}
	}
	return archiveContent, nil
}

// checkSent verifies that the file has not changed since it was sent. A missing file was removed by an
// earlier call. If Item.exclusive is set, a stat is sufficient.
func (q *Queue) checkSent(it Item) error {
	if it.exclusive {
		d, name := q.locate(it)
		st, err := d.Stat(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		return it.checkUnchanged(st)
	}
	f, st, err := q.open(it)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if err := it.checkUnchanged(st); err != nil {
		return err
	}
	busy, err := f.Writer()
	if busy {
		return fmt.Errorf("%s: %w", it.Name, ErrBusy)
	}
	if errors.Is(err, disk.ErrNoLease) {
		return nil // without leases, the metadata is the only evidence
	}
	return err
}

// releaseQueueLink removes the item's queue link unless it is the last one. It reports whether this queue must
// remove the file's content, and whether another collector is known to have received the file.
func (q *Queue) releaseQueueLink(it Item, delivered bool) (last, received bool, err error) {
	if !it.Shared() {
		return true, false, nil
	}
	// Without the lock, two queues could each see the other's queue link and leak the body.
	q.o.bodies.linkMu.Lock()
	defer q.o.bodies.linkMu.Unlock()
	st, err := q.dir.Stat(it.fileName())
	if errors.Is(err, fs.ErrNotExist) {
		return false, false, nil // removed by an earlier call
	}
	if err != nil {
		return false, false, err
	}
	received = wasReceived(st)
	if st.Links <= 1 {
		return true, received, nil
	}
	if delivered && q.o.archive != nil && !received {
		q.flagReceived(it)
	}
	return false, received, q.dir.Remove(it.fileName())
}
