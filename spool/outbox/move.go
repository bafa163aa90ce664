package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A move renames a file or a marker to a new id. The target of a marker stays valid. Files are
// moved on fail-over, after a modification and on retry. The new id is above every watermark sent
// so far, so the collector cannot mistake the file for a settled one.

// move is a batch of files that is being moved between two queues. Either queue may be a dead
// letter directory.
type move struct {
	ids     *draw // nil if the files keep their ids
	source  *Queue
	to      *Queue
	was, is []Item
	carried bool // digest records were given new ids
}

// Move moves items that the caller owns to another queue under new ids. A move within one queue
// also refreshes their metadata.
//
// The caller owns the items in moved and in left. Those in left are unchanged, and err gives the
// cause. If the sync fails, the renamed items are in neither result. The outbox then retries the
// sync and makes them available later.
func (q *Queue) Move(ctx context.Context, items []Item, to *Queue) (moved, left []Item, err error) {
	if err := q.o.enter(); err != nil {
		return nil, items, err
	}
	defer q.o.leave()
	m := &move{ids: q.o.ids.begin(), source: q, to: to}
	var errs []error
	for _, it := range items {
		if err := ctx.Err(); err != nil {
			left = append(left, it)
			errs = append(errs, err)
			continue
		}
		is, err := q.o.renameTo(m, it)
		switch {
		case err == nil:
			m.was, m.is = append(m.was, it), append(m.is, is)
		case errors.Is(err, fs.ErrNotExist):
			q.forget(it)
		default:
			left = append(left, it)
			errs = append(errs, fmt.Errorf("%s: %w", it.Name, err))
		}
	}
	disk.Crash(disk.PointMoved)
	if err := q.o.sync(m); err != nil {
		return nil, left, errors.Join(append(errs, err)...)
	}
	return m.is, left, errors.Join(errs...)
}

// renameTo renames one file into the target's directory under a new id.
func (o *Outbox) renameTo(m *move, it Item) (Item, error) {
	is := it
	is.ID, is.Earlier, is.queue = o.ids.next(it.Fixed), false, m.to
	carried, err := o.digests().carry(it.digestID(), is.digestID())
	if err != nil {
		return it, err
	}
	if err := m.source.dir.Rename(it.fileName(), m.to.dir.Dir, is.fileName()); err != nil {
		if carried { // the file keeps its old id
			_, _ = o.digests().carry(is.digestID(), it.digestID())
			o.digests().remove(is.digestID())
		}
		return it, err
	}
	m.carried = m.carried || carried
	if m.source != m.to {
		return is, nil
	}
	d, at := m.to.place(is)
	st, err := d.Stat(at)
	if err != nil {
		return is, nil // opening the item reports the error
	}
	return is.with(st), nil
}

// sync makes a move durable. It syncs the target first: a file that a power cut leaves in both
// directories is sent under one id, but a file in neither would be lost. After an error, later
// calls of Pick retry the sync. Until then both queues hold the files, so that no watermark passes
// them.
func (o *Outbox) sync(m *move) error {
	for _, it := range m.is {
		if m.to.kind != deadLetters {
			m.to.hold(it)
		} else {
			m.to.track(it.unsealed())
		}
	}
	err := m.to.dir.Sync()
	if err == nil && m.carried {
		err = o.digests().sync()
	}
	if err == nil && m.source != m.to {
		err = m.source.dir.Sync()
	}
	if err != nil {
		o.registry.addUnsynced(m)
		o.signalLater()
		return fmt.Errorf("move files to %s: %w", m.to.name, err)
	}
	m.source.forget(m.was...)
	if m.ids != nil {
		o.removeOldDigests(m.was)
		o.ids.end(m.ids)
	}
	if m.to.kind == deadLetters {
		o.registry.countDead(m.to.name, len(m.is))
	}
	if m.source.kind == deadLetters {
		o.registry.countDead(m.source.name, -len(m.was))
		m.source.dropReasons(m.was)
	}
	return nil
}

// removeOldDigests removes the records that files had before they got new ids. The record of a
// shared file stays, because its name does not depend on the marker.
func (o *Outbox) removeOldDigests(items []Item) {
	var ids []digestID
	for _, it := range items {
		if !it.Shared() {
			ids = append(ids, it.digestID())
		}
	}
	o.digests().remove(ids...)
}

// Reroute routes items of q that the caller owns as if they were new files. It returns the number
// of rerouted files and the items that the caller still owns. Those include items without a
// recipient, and shared items, for which no rule can tell which collectors lack them. A file whose
// claim fails returns to q after a delay.
func (o *Outbox) Reroute(ctx context.Context, q *Queue, items []Item, admit func(intake.File) intake.File) (int, []Item, error) {
	if err := o.enter(); err != nil {
		return 0, items, err
	}
	defer o.leave()
	o.claiming.mu.Lock()
	defer o.claiming.mu.Unlock()
	if err := o.finishClaims(); err != nil {
		return 0, items, err
	}
	c := o.claimAgain(q)
	var left []Item
	var errs []error
	for _, it := range items {
		r := admit(intake.File{Name: it.Name, Stat: it.stat})
		if it.Shared() || len(r.To) == 0 {
			left = append(left, it)
			continue
		}
		id := o.ids.next(false)
		if err := o.carryToRecipients(it, id, r.To); err != nil {
			left, errs = append(left, it), append(errs, err)
			continue
		}
		c.add(q.dir.Dir, it, id, r.To)
	}
	taken := c.taken
	c.taken = func(files []*claim) error {
		if err := errors.Join(o.digests().sync(), taken(files)); err != nil {
			return err
		}
		was := make([]Item, len(files))
		for i, f := range files {
			was[i] = f.was
		}
		o.removeOldDigests(was)
		return nil
	}
	errs = append(errs, o.enqueue(c), ctx.Err())
	return len(c.files), left, errors.Join(errs...)
}

// carryToRecipients carries the digest record of a file that is about to be claimed under a new id.
func (o *Outbox) carryToRecipients(it Item, id spool.ID, to []intake.Recipient) error {
	sum, err := o.digests().lookup(it.digestID(), it.MTime)
	if sum == nil {
		return err
	}
	if len(to) > 1 && !o.claiming.needsCopies {
		to = []intake.Recipient{{}} // one record for the shared file
	}
	for _, r := range to {
		err = errors.Join(err, o.digests().put(digestID{keyOf(id.Epoch, id.Seq), r.Queue}, digestRecord{*sum, it.MTime.UnixNano()}))
	}
	return err
}

// syncMoves retries the moves whose sync failed.
func (o *Outbox) syncMoves() error {
	var errs []error
	for _, m := range o.registry.takeUnsynced() {
		err := o.sync(m)
		if err == nil && m.to.kind != deadLetters {
			m.to.Return(m.is...)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
