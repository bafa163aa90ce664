package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A move renames a file or a queue link to a new id. The target of a queue link stays valid. Files are
// moved on fail-over, after a modification and on retry. The new id is above every watermark sent
// so far, so the collector cannot mistake the file for a settled one.

// mover moves files between queues. It is safe for concurrent use with different items.
//
// Until a move is durable, both queues hold its files, so that no watermark passes them. The digest and
// position records of a file exist under its new id before the file does.
type mover struct {
	ordered    bool
	ids        *idAllocator
	origins    *originStore
	digests    *digestStore
	positions  *positionStore
	successors *successors
	barriers   *barriers
	claims     *claimer // a rerouted file is claimed again

	renaming sync.RWMutex // read-locked during each rename; see Outbox.EachUnconfirmed

	mu       sync.Mutex
	unsynced []*move // guarded by mu: the moves whose sync failed
}

// move is a batch of files that is being moved between two queues. Either queue may be a dead
// letter directory.
type move struct {
	alloc         *allocation // nil if the files keep their ids
	source        *Queue
	target        *Queue
	before, after []Item
	carried       bool   // digest records were given new ids
	positioned    bool   // position records were written
	distributes   bool   // see Queue.Distribute
	renews        bool   // see Queue.Renew
	trial         *Trial // the trial that the move begins or undoes, or nil
}

// Move moves items that the caller owns to another queue under new ids. A move within one queue
// also refreshes their metadata.
//
// The caller owns the items in moved and in left. The items in left are unchanged, and err gives the
// cause. If the sync fails, the renamed items are in neither result. The outbox then retries the
// sync and makes them available later.
func (q *Queue) Move(ctx context.Context, items []Item, to *Queue) (moved, left []Item, err error) {
	return q.move(ctx, items, &move{source: q, target: to})
}

// Renew is Move within the queue for files that were modified. They count as completed again, and lose their positions.
func (q *Queue) Renew(ctx context.Context, items []Item) (renewed, left []Item, err error) {
	return q.move(ctx, items, &move{source: q, target: q, renews: true})
}

// Distribute is like Move, for a collector that ignores positions. In an unordered outbox, a file that has not been moved
// before takes its position from this move. A backlog then needs no position record for each file.
func (q *Queue) Distribute(ctx context.Context, items []Item, to *Queue) (moved, left []Item, err error) {
	return q.move(ctx, items, &move{source: q, target: to, distributes: !q.o.cfg.Ordered})
}

func (q *Queue) move(ctx context.Context, items []Item, m *move) (moved, left []Item, err error) {
	if err := q.o.calls.enter(); err != nil {
		return nil, items, err
	}
	defer q.o.calls.leave()
	if q != m.target {
		if err := q.o.mover.finishEarlier(); err != nil {
			return nil, items, err
		}
	}
	m.alloc = q.o.ids.begin()
	var errs []error
	for _, it := range items {
		if err := ctx.Err(); err != nil {
			left = append(left, it)
			errs = append(errs, err)
			continue
		}
		if len(left) > 0 && q.o.cfg.Ordered {
			left = append(left, it)
			continue
		}
		renamed, err := q.o.mover.renameTo(m, it)
		switch {
		case err == nil:
			m.before = append(m.before, it)
			m.after = append(m.after, renamed)
		case errors.Is(err, fs.ErrNotExist):
			q.forgetVanished(it)
		default:
			left = append(left, it)
			errs = append(errs, fmt.Errorf("%s: %w", it.Name, err))
		}
	}
	disk.Crash(disk.PointMoved)
	if err := q.o.mover.sync(m); err != nil {
		return nil, left, errors.Join(append(errs, err)...)
	}
	return m.after, left, errors.Join(errs...)
}

// renameTo renames one file into the target's directory under a new id.
func (mv *mover) renameTo(m *move, it Item) (Item, error) {
	renamed := it
	renamed.ID = mv.origins.nextID(it, it.Fixed, m.target.name)
	renamed.FromEarlierRun = false
	renamed.queue = m.target
	mv.barriers.follow(it, renamed.ID, m.target.name)
	if err := mv.rename(m, it, renamed); err != nil {
		return it, err
	}
	if m.source != m.target {
		renamed.Arrived = time.Now()
		return renamed, nil
	}
	d, at := m.target.locate(renamed)
	st, err := d.Stat(at)
	if err != nil {
		return renamed, nil // opening the item reports the error
	}
	return renamed.withStat(st), nil
}

// rename gives a file and its records the id of renamed.
func (mv *mover) rename(m *move, it, renamed Item) error {
	carried, err := mv.digests.carry(it.digestID(), renamed.digestID())
	if err != nil {
		return err
	}
	if mv.needsPositionRecord(m, it) {
		mv.positions.carry(it, renamed.digestID())
		m.positioned = true
	}
	mv.renaming.RLock()
	err = m.source.dir.Rename(it.fileName(), m.target.dir.Dir, renamed.fileName())
	mv.renaming.RUnlock()
	if err != nil {
		if carried { // the file keeps its old id
			_, _ = mv.digests.carry(renamed.digestID(), it.digestID())
			mv.digests.remove(renamed.digestID())
		}
		return err
	}
	m.carried = m.carried || carried
	return nil
}

// needsPositionRecord reports whether a file must keep its position through a move, and would lose it with its id.
func (mv *mover) needsPositionRecord(m *move, it Item) bool {
	if m.renews || it.Shared() {
		return false
	}
	if m.undoesTrial() {
		return mv.positions.of(it.digestID()) != m.trial.item.key()
	}
	return !m.distributes || mv.successors.mayFollow(it.Name) || mv.positions.of(it.digestID()) != it.key()
}

// sync makes a move durable. After an error, later calls of Pick retry the sync. Until then both queues
// count the files, so that no watermark passes them.
func (mv *mover) sync(m *move) error {
	for _, it := range m.after {
		if m.target.kind != deadLetters {
			m.target.withhold(it)
		} else {
			m.target.unsealed.track(it.unsealed())
		}
	}
	if err := mv.syncDirs(m); err != nil {
		mv.mu.Lock()
		mv.unsynced = append(mv.unsynced, m)
		mv.mu.Unlock()
		mv.claims.signalLater()
		return fmt.Errorf("move files to %s: %w", m.target.name, err)
	}
	m.countMove()
	m.source.o.dead.trials.follow(m)
	m.source.forget(m.before...)
	if m.alloc != nil {
		mv.removeOldRecords(m.before)
		mv.ids.end(m.alloc)
	}
	if m.source.kind == deadLetters {
		m.source.removeReasons(m.before)
	}
	if m.undoesTrial() {
		mv.removeOldRecords(m.before)
		m.trial.hasEnded.Store(true)
	}
	return nil
}

// syncDirs syncs the directories that a move has changed. The target precedes the source: a file that a power
// cut leaves in both directories is at worst sent twice, but a file in neither would be lost.
func (mv *mover) syncDirs(m *move) error {
	if m.positioned {
		mv.positions.sync()
	}
	if err := m.target.dir.Sync(); err != nil {
		return err
	}
	if m.carried {
		if err := mv.digests.sync(); err != nil {
			return err
		}
	}
	if m.source == m.target {
		return nil
	}
	return m.source.dir.Sync()
}

// removeOldRecords removes the digest and position records that files had before they got new ids. The
// records of a shared file stay, because their names do not depend on the queue link.
func (mv *mover) removeOldRecords(items []Item) {
	var ids []digestID
	for _, it := range items {
		if !it.Shared() {
			ids = append(ids, it.digestID())
		}
	}
	mv.digests.remove(ids...)
	mv.positions.remove(ids)
}

// reroute implements [Outbox.Reroute].
func (mv *mover) reroute(ctx context.Context, q *Queue, items []Item, admit func(intake.File) intake.File) (int, []Item, error) {
	if err := mv.finishEarlier(); err != nil {
		return 0, items, err
	}
	if err := mv.claims.acquire(); err != nil {
		return 0, items, err
	}
	defer mv.claims.release()
	c := mv.claims.newRequeueBatch(q)
	var left []Item
	var errs []error
	for _, it := range items {
		r := admit(intake.File{Name: it.Name, Stat: it.stat})
		wouldOvertake := mv.ordered && len(left) > 0
		if it.Shared() || len(r.To) == 0 || wouldOvertake {
			left = append(left, it)
			continue
		}
		queues := make([]string, len(r.To))
		for i, to := range r.To {
			queues[i] = to.Queue
		}
		id := mv.origins.nextID(it, false, queues...)
		mv.barriers.follow(it, id, queues...)
		if err := mv.carryToRecipients(it, id, r.To); err != nil {
			left = append(left, it)
			errs = append(errs, err)
			continue
		}
		c.add(q.dir.Dir, it, id, r.To)
	}
	mv.positions.sync()
	leaveSource := c.onQueued
	c.onQueued = func(files []*claim) error {
		if err := errors.Join(mv.digests.sync(), leaveSource(files)); err != nil {
			return err
		}
		was := make([]Item, len(files))
		for i, f := range files {
			was[i] = f.sourceItem
		}
		mv.removeOldRecords(was)
		return nil
	}
	errs = append(errs, mv.claims.enqueue(c), ctx.Err())
	return len(c.files), left, errors.Join(errs...)
}

// carryToRecipients carries the records of a file that is about to be claimed under a new id.
func (mv *mover) carryToRecipients(it Item, id spool.ID, to []intake.Recipient) error {
	record, err := mv.digests.lookup(it.digestID(), it.MTime)
	if err != nil {
		return err
	}
	for _, next := range mv.claims.recordIDs(id, to) {
		mv.positions.carry(it, next)
		if record != nil {
			err = errors.Join(err, mv.digests.put(map[digestID]digestRecord{next: *record}))
		}
	}
	return err
}

// retryUnsynced retries the moves whose sync failed.
func (mv *mover) retryUnsynced() error {
	mv.mu.Lock()
	moves := mv.unsynced
	mv.unsynced = nil
	mv.mu.Unlock()
	var errs []error
	for _, m := range moves {
		err := mv.sync(m)
		if err == nil && m.target.kind != deadLetters {
			m.target.Return(m.after...)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
