package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Finish takes files that the queue's collector has out of the queue. The bytes
// go, or are moved to the archive, with the last queue that has them. All of it is
// made durable together; only after that do the Marks move on.
//
// The first result has one error for each item: nil; ErrChanged when the
// file is not what the item says, so that what was delivered is not what lies
// there; ErrBusy when a process still has it open for writing; or the disk's.
// Those items stay. The second is that of the syncs: nothing may be believed over
// then, and the same call with the same items goes on where it stopped.
//
// What a crash leaves: before the removal the file, which is sent again and answered
// with the same receipt; after it but before the sync, the file or nothing. A
// receiver is never told that an id is over before the sync. Of a file with several
// queues the body goes first, durably, and then the last marker: so no body is left
// that nobody has a marker for.
func (q *Queue) Finish(ctx context.Context, items []Item) ([]error, error) {
	return q.remove(ctx, items, true)
}

// Drop takes files out of the queue that nobody is to have any more, whatever they
// are now, and archives nothing. Its results are those of Finish.
func (q *Queue) Drop(ctx context.Context, items []Item) ([]error, error) {
	return q.remove(ctx, items, false)
}

func (q *Queue) remove(ctx context.Context, items []Item, delivered bool) ([]error, error) {
	errs := make([]error, len(items))
	o := q.o
	if err := o.enter(); err != nil {
		return errs, err
	}
	defer o.leave()
	disk.Crash(disk.PointBeforeRemove)
	last := make([]bool, len(items)) // the bytes go with this queue
	for i, it := range items {
		if errs[i] = ctx.Err(); errs[i] == nil && delivered {
			errs[i] = q.checkSent(it)
		}
		if errs[i] == nil {
			last[i], errs[i] = q.leave(it)
		}
	}
	if err := o.removeLast(q, items, last, errs, delivered); err != nil {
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
		if id := digestIDOf(q.name, it.key(), it.body); last[i] && o.digests().mayHave(id) {
			records = append(records, id)
		}
	}
	o.digests().remove(records...)
	return errs, nil
}

// checkSent makes sure that the file is the one that was sent. One that is not
// there was removed by an earlier call. Of a file that was alone once it had its
// claim's name, a look at it is enough.
func (q *Queue) checkSent(it Item) error {
	if it.alone {
		d, name := q.place(it)
		st, err := d.Stat(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		return it.isStill(st)
	}
	f, st, err := q.open(it)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if err := it.isStill(st); err != nil {
		return err
	}
	busy, err := f.Writer()
	if busy {
		return fmt.Errorf("%s: %w", it.Name, ErrBusy)
	}
	if errors.Is(err, disk.ErrNoLease) {
		return nil // the file's times are all there is to go by
	}
	return err
}

// leave removes a marker that is not the last one of its file, and reports whether
// the file's bytes are to go with this queue.
func (q *Queue) leave(it Item) (last bool, err error) {
	if !it.Shared() {
		return true, nil
	}
	// Two queues that both saw the other's marker would leave the body for ever.
	q.o.removing.Lock()
	defer q.o.removing.Unlock()
	st, err := q.dir.Stat(it.fileName())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil // by an earlier call
	}
	if err != nil || st.Links <= 1 {
		return err == nil, err
	}
	return false, q.dir.Remove(it.fileName())
}

// removeLast removes or archives the bytes of items that no other queue has.
func (o *Outbox) removeLast(q *Queue, items []Item, last []bool, errs []error, delivered bool) error {
	to := o.archive
	if !delivered {
		to = nil
	}
	if to != nil {
		if err := to.hold(o.shared.Dir); err != nil {
			return err
		}
		defer to.using.RUnlock()
		if err := to.copyAll(q, items, last, errs); err != nil {
			return err
		}
	}
	remove := func(i int) {
		if last[i] && errs[i] == nil {
			errs[i] = o.removeBytes(q, items[i], to)
		}
	}
	if to != nil && !to.elsewhere { // of two files with one name the first keeps it
		for i := range items {
			remove(i)
		}
	} else {
		o.sideBySide(len(items), remove)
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
	if err := o.shared.Sync(); err != nil {
		return err
	}
	disk.Crash(disk.PointBodyRemoved)
	for i, it := range items {
		if last[i] && errs[i] == nil && it.Shared() {
			errs[i] = disk.RemoveIfThere(q.dir, it.fileName())
		}
	}
	return nil
}

// removeBytes takes a file off the disk: away, or into an archive on the same file
// system. Where the archive is elsewhere, the copy is there already.
func (o *Outbox) removeBytes(q *Queue, it Item, to *archive) error {
	d, name := q.place(it)
	var err error
	if to != nil && !to.elsewhere {
		err = to.move(d, name, it)
	} else {
		err = d.Remove(name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		if _, there := d.Stat(name); there == nil {
			return fmt.Errorf("archive: %w", err) // it was removed a moment ago
		}
		return nil
	}
	if err == nil && it.Shared() {
		o.counts.shared.Add(-1)
	}
	return err
}

// removers is how many files a call removes at a time while no other does. A removal waits for the
// disk where that is told at once which blocks are free (the mount option discard, without a
// journal), and for the server of a network file system.
const removers = 16

// sideBySide calls do for each number below n, for several at a time. Each holds a thread while the disk
// stands still, and there may be a call for every request to every collector: so all share the helpers.
func (o *Outbox) sideBySide(n int, do func(i int)) {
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
