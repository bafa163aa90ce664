package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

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
	if err := q.reportDiscardedResults(items, delivered); err != nil {
		return errs, err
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
// earlier call. A stat is sufficient if Item.exclusive is set, and for a loan, which no other program can write.
func (q *Queue) checkSent(it Item) error {
	if it.exclusive || it.IsLent() {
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

// remover removes or archives the content of the files that leave their last queue. It is safe for
// concurrent use with different items.
//
// The body of a shared file is durably gone before its last queue link is removed, so a crash never leaves a
// body without a queue link.
type remover struct {
	archive   *archive    // nil if delivered files are removed
	logsOrder atomic.Bool // the outbox is ordered, or an inbox has used its positions in this run
	bodies    *bodyStore
	positions *positionStore
	resent    *resentRecords
	slots     *semaphore.Weighted // limits the extra goroutines of forEachConcurrently
}

// disposal is what a queue does with the content of a file that leaves it. Queue.prepareRemoval chooses it, and
// only archiveContent can change afterwards:
//
//	archiveContent ─┬─ a resent copy whose original is archived ─▶ deleteContent
//	                └─ the file cannot be renamed ───────────────▶ copyContent
type disposal uint8

const (
	leaveContent   disposal = iota // another queue has the file, or the file cannot leave
	deleteContent                  // remove the content
	archiveContent                 // rename the content into the archive
	copyContent                    // copy the content into the archive, and then remove it
)

// removesContent reports whether the content leaves the outbox.
func (d disposal) removesContent() bool { return d != leaveContent }

// removeLast removes or archives the content of the items that no other queue has. It updates disposals and errs.
func (rm *remover) removeLast(q *Queue, items []Item, disposals []disposal, errs []error) error {
	to := rm.archive
	if !slices.Contains(disposals, archiveContent) {
		to = nil
	}
	if to != nil {
		if err := to.acquire(); err != nil {
			return err
		}
		defer to.release()
	}
	var resent resentFiles
	if rm.archive != nil {
		resent = rm.resent.find(to, items, disposals)
	}
	defer resent.close()
	if to != nil {
		rm.logOrder(to, q, items, disposals)
		if err := to.copyAll(q, items, disposals, errs); err != nil {
			return err
		}
	}
	isLeaving := func(i int) bool { return disposals[i].removesContent() && errs[i] == nil }
	remove := func(i int) {
		if !isLeaving(i) {
			return
		}
		var into *archive
		if disposals[i] == archiveContent {
			into = to
		}
		errs[i] = rm.removeContent(q, items[i], into)
		if errs[i] == nil {
			resent.forget(i)
		}
	}
	if to != nil && !to.needsCopy { // sequential, so that the first file with a name keeps it
		for i := range items {
			remove(i)
		}
	} else {
		rm.forEachConcurrently(len(items), remove)
	}
	removed, shared := 0, 0
	for i, it := range items {
		if !isLeaving(i) {
			continue
		}
		removed++
		if it.Shared() {
			shared++
		}
	}
	if to != nil && removed > 0 {
		if err := to.sync(); err != nil {
			return err
		}
	}
	if shared == 0 {
		return nil
	}
	if err := rm.bodies.dir.Sync(); err != nil {
		return err
	}
	disk.Crash(disk.PointBodyRemoved)
	for i, it := range items {
		if isLeaving(i) && it.Shared() {
			errs[i] = disk.RemoveIfExists(q.dir, it.fileName())
		}
	}
	return nil
}

// logOrder records the positions of the items that are about to be archived. A failure does not stop
// deliveries: a resend reports that the order of these files is approximate.
func (rm *remover) logOrder(to *archive, q *Queue, items []Item, disposals []disposal) {
	hasJobs := slices.ContainsFunc(items, func(it Item) bool { return it.retained }) // an earlier run may have got their receipts
	needsPositions := hasJobs || rm.logsOrder.Load()
	if !needsPositions || !slices.Contains(disposals, archiveContent) {
		return
	}
	positions := rm.positions.open()
	defer positions.close()
	var lines []byte
	for i, it := range items {
		if disposals[i] == archiveContent {
			e := orderEntry{
				id:       fileKey{it.ID.Epoch, it.ID.Seq},
				position: positions.of(digestIDOf(q.name, it.key(), it.body)),
				size:     it.Size,
				mtime:    it.MTime,
				name:     it.Name,
			}
			if !slices.Contains(to.order.runs, e.position.epoch) {
				lines = to.order.appendNumbers(lines, []uint64{e.position.epoch})
			}
			lines = appendOrderLine(lines, e.String())
		}
	}
	rm.positions.report(to.order.append(to.dir, lines))
}

// removeContent removes a file's content or renames it into the archive unless that is nil.
func (rm *remover) removeContent(q *Queue, it Item, to *archive) error {
	d, name := q.locate(it)
	var err error
	if to != nil {
		err = to.move(d, name, it)
	} else {
		err = d.Remove(name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		if _, statErr := d.Stat(name); statErr == nil {
			return fmt.Errorf("archive: %w", err) // the archive was just removed
		}
		return nil
	}
	if err == nil && it.Shared() {
		rm.bodies.count.Add(-1)
		rm.bodies.damaged.Delete(it.body)
	}
	return err
}

// maxRemovers is the number of files that a single call removes concurrently. A removal blocks on a
// network file system, and where freed blocks are discarded synchronously (the mount option discard
// without a journal).
const maxRemovers = 16

// forEachConcurrently concurrently calls do for each i in [0, n). All calls share one limit on extra
// goroutines, because each occupies a thread while the disk stalls, and every request to every
// collector can cause a call.
func (rm *remover) forEachConcurrently(n int, do func(i int)) {
	var next atomic.Int64
	work := func() {
		for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
			do(i)
		}
	}
	var wg sync.WaitGroup
	for i := 1; i < n; i++ {
		if acquired := rm.slots.TryAcquire(1); !acquired {
			break
		}
		wg.Go(func() {
			defer rm.slots.Release(1)
			work()
		})
	}
	work()
	wg.Wait()
}
