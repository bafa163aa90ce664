package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Finish removes delivered files from the queue. The last queue that has a file also removes or
// archives its content. The batch is synced together, and Watermarks advances only after that sync.
//
// The first result has one entry per item. It is nil on success, ErrChanged if the file no longer
// matches what was delivered, ErrBusy if a process has the file open for writing, or a disk error.
// Items with an error stay in the queue. The second result is an error of the whole batch, such as
// a failed sync. No item is settled then, and the same call with the same items resumes the work.
//
// After a crash before the removal, the file is sent again and gets the same receipt. A crash
// between the removal and the sync may or may not leave the file. No watermark passes an id
// before the sync. The body of a shared file is durably removed before its last marker,
// so a crash never leaves a body without a marker.
func (q *Queue) Finish(ctx context.Context, items []Item) ([]error, error) {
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
	if err := o.beginCall(); err != nil {
		return errs, err
	}
	defer o.endCall()
	disk.Crash(disk.PointBeforeRemove)
	last := make([]bool, len(items)) // this queue removes the content
	keep := make([]bool, len(items)) // the content belongs in the archive, if there is one
	for i, it := range items {
		if errs[i] = ctx.Err(); errs[i] == nil && delivered {
			errs[i] = q.checkSent(it)
		}
		if errs[i] == nil {
			var received bool
			last[i], received, errs[i] = q.releaseMarker(it, delivered)
			keep[i] = last[i] && o.archive != nil && (delivered || received && o.isIntact(ctx, it))
		}
	}
	if err := o.removeLast(q, items, last, keep, errs); err != nil {
		return errs, err
	}
	disk.Crash(disk.PointRemoved)
	if err := q.dir.Sync(); err != nil {
		return errs, err
	}
	var records []digestID
	for i, it := range items {
		if errs[i] != nil {
			continue
		}
		q.forget(it)
		if id := digestIDOf(q.name, it.key(), it.body); last[i] && (o.keepsPositions() || o.digests().mayHave(id)) {
			records = append(records, id)
		}
	}
	o.digests().remove(records...)
	o.removePositions(records)
	return errs, nil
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

// releaseMarker removes the item's marker unless it is the last one. It reports whether this queue must
// remove the file's content, and whether another collector is known to have received the file.
func (q *Queue) releaseMarker(it Item, delivered bool) (last, received bool, err error) {
	if !it.Shared() {
		return true, false, nil
	}
	// Without the lock, two queues could each see the other's marker and leak the body.
	q.o.markerMu.Lock()
	defer q.o.markerMu.Unlock()
	st, err := q.dir.Stat(it.fileName())
	if errors.Is(err, fs.ErrNotExist) {
		return false, false, nil // removed by an earlier call
	}
	if err != nil || st.Links <= 1 {
		return err == nil, wasReceived(st), err
	}
	if delivered && q.o.archive != nil && !wasReceived(st) {
		q.flagReceived(it)
	}
	return false, wasReceived(st), q.dir.Remove(it.fileName())
}

// removeLast removes or archives the content of the items that no other queue has.
func (o *Outbox) removeLast(q *Queue, items []Item, last, keep []bool, errs []error) error {
	to := o.archive
	if !slices.Contains(keep, true) {
		to = nil
	}
	if to != nil {
		if err := to.acquire(o.dirs.shared.Dir); err != nil {
			return err
		}
		defer to.mu.RUnlock()
	}
	resent, archived := o.findResent(to, items, last, keep)
	defer resent.close()
	if to != nil {
		o.logOrder(to, q, items, archived)
		if err := to.copyAll(q, items, archived, errs); err != nil {
			return err
		}
	}
	remove := func(i int) {
		if !last[i] || errs[i] != nil {
			return
		}
		into := to
		if !archived[i] {
			into = nil
		}
		if errs[i] = o.removeContent(q, items[i], into); errs[i] == nil {
			resent.forget(i)
		}
	}
	if to != nil && !to.needsCopy { // sequential, so that the first file with a name keeps it
		for i := range items {
			remove(i)
		}
	} else {
		o.forEachConcurrently(len(items), remove)
	}
	removed, shared := 0, 0
	for i, it := range items {
		if !last[i] || errs[i] != nil {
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
	if err := o.dirs.shared.Sync(); err != nil {
		return err
	}
	disk.Crash(disk.PointBodyRemoved)
	for i, it := range items {
		if last[i] && errs[i] == nil && it.Shared() {
			errs[i] = disk.RemoveIfExists(q.dir, it.fileName())
		}
	}
	return nil
}

// removeContent removes a file's content or renames it into the archive. If the archive needs copies,
// the copy already exists.
func (o *Outbox) removeContent(q *Queue, it Item, to *archive) error {
	d, name := q.locate(it)
	var err error
	if to != nil && !to.needsCopy {
		err = to.move(d, name, it)
	} else {
		err = d.Remove(name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		if _, exists := d.Stat(name); exists == nil {
			return fmt.Errorf("archive: %w", err) // the archive was just removed
		}
		return nil
	}
	if err == nil && it.Shared() {
		o.counts.shared.Add(-1)
		o.damaged.Delete(it.body)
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
func (o *Outbox) forEachConcurrently(n int, do func(i int)) {
	var next atomic.Int64
	work := func() {
		for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
			do(i)
		}
	}
	var wg sync.WaitGroup
	for i := 1; i < n && o.removers.TryAcquire(1); i++ {
		wg.Go(func() {
			defer o.removers.Release(1)
			work()
		})
	}
	work()
	wg.Wait()
}
