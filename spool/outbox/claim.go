package outbox

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A claim moves a file into its queues in these steps:
//
//	one queue                            several queues
//	K1 rename the file into the queue    K1 create a queue link in each queue
//	K2 sync the queue                    K2 sync the queues
//	                                     K3 rename the file to shared/<id>
//	                                     K4 sync shared/
//	K5 check the file, and put it back if it has a writer
//	K6 make the file available in the queues
//
// A crash before K3 leaves only stale queue links, which have no body. After a crash that follows the
// rename, the next run finds the file in its queues, under an id that no collector has published.

// claim is one file that is being moved into its queues.
type claim struct {
	*intake.File
	id         spool.ID // without fixedBit
	from       disk.Dir // the source directory, in which the file is named fromName
	fromName   string
	sourceItem Item   // the item in the source queue, if the file was claimed before
	items      []Item // one per queue
	bodyMoved  bool   // the body is in shared/
	hasWriter  bool   // the file has a writer and could not be put back
}

// claimBatch is the batch of files that one call claims. Every step is idempotent, so a later Pick can
// complete a batch that failed.
type claimBatch struct {
	state    batchState
	alloc    *allocation
	files    []*claim
	queues   []*Queue        // the queues that received files or queue links
	hasQueue map[*Queue]bool // the members of queues
	putBack  []*claim        // files that were put back but not yet synced

	// These fields apply to a requeued batch. source is the queue of its files, or nil if they do not
	// come from a queue. onQueued is called once the files are durably in their new queues, and is
	// called again if it fails.
	source   *Queue
	onQueued func([]*claim) error
}

// batchState says where the files of a batch come from, and whether they need step K5.
type batchState uint8

const (
	batchUnchecked batchState = iota // new files from the outbox, before K5
	batchChecked                     // new files from the outbox, after K5
	batchRequeued                    // files that were claimed before, and need no K5; the batch keeps this state
)

// isNew reports whether the files come from the outbox, so that the finder knows them.
func (c *claimBatch) isNew() bool { return c.state != batchRequeued }

// claim claims files that are ready.
func (cl *claimer) claim(ready []*intake.File) error {
	if len(ready) == 0 {
		return nil
	}
	c := &claimBatch{alloc: cl.ids.begin()}
	for _, file := range ready {
		c.files = append(c.files, &claim{File: file, id: cl.ids.next(false), from: cl.root, fromName: file.Name})
	}
	if err := cl.done.take(c); err != nil {
		cl.ids.end(c.alloc)
		return err
	}
	return cl.enqueue(c)
}

// newRequeueBatch starts a batch that moves files from q into other queues. The files have no writers. q
// keeps them until they are durable in the new queues, so that no watermark passes them.
func (cl *claimer) newRequeueBatch(q *Queue) *claimBatch {
	return &claimBatch{
		alloc:  cl.ids.begin(),
		state:  batchRequeued,
		source: q,
		onQueued: func(files []*claim) error {
			if err := q.dir.Sync(); err != nil {
				return err
			}
			for _, f := range files {
				for _, it := range f.items {
					it.queue.withhold(it) // so that the Observer does not miss the file
				}
				cl.successors.countIfHeld(f.sourceItem, len(f.items)-1)
				q.forget(f.sourceItem)
			}
			return nil
		},
	}
}

// add adds a file from the directory from to the batch.
func (c *claimBatch) add(from disk.Dir, it Item, id spool.ID, to []intake.Recipient) {
	c.files = append(c.files, &claim{
		File:       &intake.File{Name: it.Name, Stat: it.stat, To: to},
		id:         id,
		from:       from,
		fromName:   it.fileName(),
		sourceItem: it,
	})
}

// enqueueSuccessors is enqueue for copied or resent files, which make the earlier files of their inputs outdated.
func (cl *claimer) enqueueSuccessors(c *claimBatch, recordOf func(*claim) positionRecord) error {
	cl.successors.announce(c.files, recordOf)
	defer cl.successors.signalIfAny()
	return cl.enqueue(c)
}

// enqueue moves a batch into its queues. The caller must hold mu, and no earlier batch may be
// unfinished.
func (cl *claimer) enqueue(c *claimBatch) error {
	if c.isNew() {
		cl.inProgress.Store(int64(len(c.files))) // before the finder drops them, so that Stats misses none
	}
	defer cl.root.Hold()()
	failed := false
	c.files = slices.DeleteFunc(c.files, func(f *claim) bool {
		if failed && cl.ordered {
			cl.abandonClaim(c, f, errBehind)
			return true
		}
		failed = !cl.placeInQueues(c, f)
		return failed
	})
	if len(c.files) > 0 {
		disk.Crash(disk.PointClaimRenamed)
	}
	cl.unfinished = c
	return cl.finishClaims()
}

// finishClaims completes the unfinished batch, if there is one.
func (cl *claimer) finishClaims() error {
	c := cl.unfinished
	if c == nil {
		return nil
	}
	if err := cl.complete(c); err != nil {
		cl.signalLater()
		return fmt.Errorf("claim: %w", err)
	}
	cl.unfinished = nil
	cl.countEntering(c)
	for _, f := range c.files {
		for _, it := range f.items {
			if f.hasWriter {
				it.queue.withhold(it)
				cl.writers.waitFor(it)
			} else {
				it.queue.add(it, c.isNew())
			}
		}
	}
	cl.inProgress.Store(0)
	cl.ids.end(c.alloc)
	return nil
}

// complete performs steps K2 to K5.
func (cl *claimer) complete(c *claimBatch) error {
	if err := cl.finishPutBack(c); err != nil {
		return err
	}
	if err := syncQueues(c.queues); err != nil {
		return err
	}
	if err := cl.moveBodies(c); err != nil {
		return err
	}
	if c.state == batchUnchecked {
		if len(c.files) > 0 {
			disk.Crash(disk.PointClaimed)
		}
		cl.checkClaims(c)
		c.state = batchChecked
	}
	if err := cl.finishPutBack(c); err != nil {
		return err
	}
	if err := cl.copier.distribute(c); err != nil {
		return err
	}
	if c.onQueued != nil {
		return c.onQueued(c.files)
	}
	return cl.done.remove(c.files)
}

// finishPutBack completes putBackClaim. It syncs the files that were put back before it removes their
// traces from the queues.
func (cl *claimer) finishPutBack(c *claimBatch) error {
	if len(c.putBack) == 0 {
		return nil
	}
	if err := cl.root.Sync(); err != nil {
		return err
	}
	for _, f := range c.putBack {
		cl.removeFromQueues(f)
	}
	if err := errors.Join(syncQueues(c.queues), cl.bodies.dir.Sync()); err != nil {
		return err
	}
	c.putBack = nil
	return nil
}

// placeInQueues performs K1. On failure it leaves the file in place, records the reason and returns
// false.
func (cl *claimer) placeInQueues(c *claimBatch, f *claim) bool {
	if err := cl.prepareQueues(c, f); err != nil {
		cl.abandonClaim(c, f, err)
		return false
	}
	if len(f.items) == 1 {
		it := f.items[0]
		if err := f.from.Rename(f.fromName, it.queue.dir.Dir, it.fileName()); err != nil {
			cl.abandonClaim(c, f, err)
			return false
		}
	}
	if c.isNew() {
		cl.finder.ClaimStarted(f.File)
	}
	return true
}

// abandonClaim abandons the claim of a file and records the reason. A file from a queue is returned to
// that queue after a delay. An ordered queue gets it back at once, before later files can leave.
func (cl *claimer) abandonClaim(c *claimBatch, f *claim, err error) {
	cl.removeFromQueues(f)
	if c.isNew() {
		cl.done.restore(f)
		cl.finder.ClaimFailed(f.File, err)
		return
	}
	cl.log.Warn("cannot move a file into its queues, will retry", "item", f.id, "name", f.Name, "err", err)
	if c.source != nil && cl.ordered {
		c.source.Return(f.sourceItem)
	} else if c.source != nil {
		time.AfterFunc(cl.settle, func() {
			c.source.Return(f.sourceItem)
			cl.finder.Signal()
		})
	}
}

// prepareQueues opens the file's queues. If there are several, it creates the queue links or writes a copy
// plan.
func (cl *claimer) prepareQueues(c *claimBatch, f *claim) error {
	err := cl.prepareItems(c, f)
	if errors.Is(err, errNoQueueLinks) {
		cl.removeFromQueues(f)
		cl.copier.needed = true
		err = cl.prepareItems(c, f)
	}
	if err != nil {
		return err
	}
	if cl.copier.needed && len(f.items) > 1 {
		cl.finder.ReportFallback("links", errNoQueueLinks.Error()+": a file for several inboxes is copied for each inbox")
		return cl.copier.writePlan(f)
	}
	return nil
}

func (cl *claimer) prepareItems(c *claimBatch, f *claim) error {
	body := ""
	if len(f.To) > 1 {
		body = bodyName(f.id)
	}
	f.items = slices.Grow(f.items, len(f.To))
	for _, to := range f.To {
		q, err := cl.queues.get(to.Queue)
		if err != nil {
			return err
		}
		it := newItem(f, q, to.Fixed, body)
		q.expect(it)
		if body != "" && !cl.copier.needed {
			if err := cl.createQueueLink(f, it); err != nil {
				q.unexpect(it)
				return err
			}
		}
		c.addItem(f, it)
	}
	return nil
}

// newItem returns the item for one recipient's queue, without file metadata.
func newItem(f *claim, in *Queue, fixed bool, body string) Item {
	now := time.Now()
	it := Item{
		ID:       f.id,
		Name:     f.Name,
		Since:    now,
		Arrived:  now,
		AgedFrom: now,
		Urgent:   in.isUrgent(f.Name),
		Fixed:    fixed,
		Note:     f.sourceItem.Note,
		Released: f.sourceItem.Released,
		queue:    in,
		body:     body,
	}
	if f.sourceItem.queue != nil {
		it.Since = f.sourceItem.Since
		it.AgedFrom = f.sourceItem.AgedFrom
	}
	if fixed {
		it.ID = withFixedBit(it.ID)
	}
	return it
}

// addItem records that a file is in a queue.
func (c *claimBatch) addItem(f *claim, it Item) {
	f.items = append(f.items, it)
	c.addQueue(it.queue)
}

// addQueue records that a queue must be synced.
func (c *claimBatch) addQueue(q *Queue) {
	if c.hasQueue == nil {
		c.hasQueue = map[*Queue]bool{}
	}
	if !c.hasQueue[q] {
		c.hasQueue[q] = true
		c.queues = append(c.queues, q)
	}
}

// removeFromQueues removes the queue links or the copy plan of an abandoned claim.
func (cl *claimer) removeFromQueues(f *claim) {
	for _, it := range f.items {
		if it.Shared() && !cl.copier.needed {
			_ = disk.RemoveIfExists(it.queue.dir, it.fileName()) // a queue link without a body is harmless
		}
		it.queue.unexpect(it)
	}
	if cl.copier.needed && len(f.items) > 1 {
		_ = disk.RemoveIfExists(cl.bodies.dir, planName(f.id)) // a plan without a body is harmless
	}
	f.items = nil
}

// moveBodies performs K3 and K4.
func (cl *claimer) moveBodies(c *claimBatch) error {
	if cl.copier.needed {
		if err := cl.copier.syncPlans(c); err != nil {
			return err
		}
	}
	failed := false
	c.files = slices.DeleteFunc(c.files, func(f *claim) bool {
		body := f.items[0].body
		if body == "" || f.bodyMoved {
			return false
		}
		if failed && cl.ordered {
			cl.abandonClaim(c, f, errBehind)
			return true
		}
		if err := f.from.Rename(f.fromName, cl.bodies.dir.Dir, body); err != nil {
			failed = true
			cl.abandonClaim(c, f, err)
			return true
		}
		f.bodyMoved = true
		cl.bodies.count.Add(1)
		return false
	})
	if !slices.ContainsFunc(c.files, func(f *claim) bool { return f.bodyMoved }) {
		return nil
	}
	disk.Crash(disk.PointBodyMoved)
	return cl.bodies.dir.Sync()
}

// checkClaims performs K5. It runs after the sync, which gives a concurrent open of the old name
// time to complete; see Item.exclusive. A file that fails the check is put back or waits for its
// writer.
func (cl *claimer) checkClaims(c *claimBatch) {
	c.files = slices.DeleteFunc(c.files, func(f *claim) bool {
		reason, err := cl.checkClaim(f)
		if err != nil && cl.ordered { // the file keeps its position, and the sender reports the error
			for i := range f.items {
				f.items[i] = f.items[i].withStat(f.Stat)
			}
			reason = intake.Reason{}
			err = nil
		}
		if passed := reason == (intake.Reason{}) && err == nil; !passed {
			if isBack := cl.putBackClaim(f, reason, err); isBack {
				c.putBack = append(c.putBack, f)
				return true
			}
		}
		cl.finder.ClaimSucceeded(f.File)
		return false
	})
}

// checkClaim checks a claimed file and fills in the metadata of its items. A file that is unchanged
// and has no writer will not get one, because its old name can no longer be opened. That check
// applies only in Auto and Quiet. In the other modes the producer declares the file complete, and
// Unchanged and Finish detect later changes.
func (cl *claimer) checkClaim(f *claim) (reason intake.Reason, err error) {
	first := f.items[0]
	opened, st, err := first.queue.open(first)
	if errors.Is(err, spool.ErrInUse) {
		return intake.HasWriter, nil
	}
	if err != nil {
		return reason, err
	}
	defer func() { _ = opened.Close() }()
	seen := first.withStat(st)
	switch {
	case !cl.checksWriters:
	case first.withStat(f.Stat).checkUnchanged(st) != nil: // it has changed since the finder saw it
		reason = intake.Settling
	default:
		var busy bool
		seen, busy, err = cl.writers.find(opened, seen)
		if busy {
			reason = intake.HasWriter
		}
	}
	for i := range f.items {
		it := &f.items[i]
		*it = it.withStat(st)
		it.exclusive = seen.exclusive
	}
	return reason, err
}

// putBackClaim returns a file that was claimed too early to its name, where it is observed again, and
// reports whether it succeeded. If a newer file has the name, the claim remains. The file then
// becomes available when its writer is done. An unreadable file becomes available at once, and the
// sender reports the error.
func (cl *claimer) putBackClaim(f *claim, reason intake.Reason, err error) bool {
	first := f.items[0]
	d, at := first.queue.locate(first)
	if cl.root.Put(d, at, f.Name, false) != nil {
		f.hasWriter = err == nil
		return false
	}
	if f.bodyMoved {
		cl.bodies.count.Add(-1)
	}
	cl.done.restore(f)
	cl.finder.PutBack(f.File, first.stat, reason, err)
	return true
}
