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
//	K1 rename the file into the queue    K1 create a marker in each queue
//	K2 sync the queue                    K2 sync the queues
//	                                     K3 rename the file to shared/<id>
//	                                     K4 sync shared/
//	K5 check the file, and put it back if it has a writer
//	K6 make the file available in the queues
//
// A crash before K3 leaves only stale markers, which have no body. After a crash that follows the
// rename, the next run finds the file in its queues, under an id that no collector has published.

// claim is one file that is being moved into its queues.
type claim struct {
	*intake.File
	id      spool.ID // without fixedBit
	from    disk.Dir // the source directory, in which the file is named at
	at      string
	was     Item   // the item in the source queue, if the file was claimed before
	copies  []Item // one per queue
	moved   bool   // the body is in shared/
	writing bool   // the file has a writer and could not be put back
}

// claims is the batch of files that one call claims. Every step is idempotent, so a later Pick can
// complete a batch that failed.
type claims struct {
	ids    *draw
	files  []*claim
	queues []*Queue // the queues that received files or markers
	looked bool     // K5 is done
	back   []*claim // files that were put back but not yet synced

	// again reports that the files were claimed before. queue is their source, or nil if they do
	// not come from a queue. taken is called once the files are durably in their new queues, and is
	// called again if it fails.
	again bool
	queue *Queue
	taken func([]*claim) error
}

// claim claims files that are ready.
func (o *Outbox) claim(ready []*intake.File) error {
	if len(ready) == 0 {
		return nil
	}
	c := &claims{ids: o.ids.begin()}
	for _, file := range ready {
		c.files = append(c.files, &claim{File: file, id: o.ids.next(false), from: o.dirs.root, at: file.Name})
	}
	if err := o.takeDoneFiles(c); err != nil {
		o.ids.end(c.ids)
		return err
	}
	return o.enqueue(c)
}

// claimAgain starts a batch that moves files from q into other queues. The files have no writers. q
// keeps them until they are durable in the new queues, so that no watermark passes them.
func (o *Outbox) claimAgain(q *Queue) *claims {
	return &claims{ids: o.ids.begin(), again: true, looked: true, queue: q, taken: func(files []*claim) error {
		if err := q.dir.Sync(); err != nil {
			return err
		}
		for _, f := range files {
			q.forget(f.was)
		}
		return nil
	}}
}

// add adds a file from the directory from to the batch.
func (c *claims) add(from disk.Dir, it Item, id spool.ID, to []intake.Recipient) {
	c.files = append(c.files, &claim{File: &intake.File{Name: it.Name, Stat: it.stat, To: to}, id: id, from: from, at: it.fileName(), was: it})
}

// enqueue moves a batch into its queues. The caller must hold claiming.mu, and no earlier batch may be
// unfinished.
func (o *Outbox) enqueue(c *claims) error {
	if !c.again {
		o.counts.claims.Store(int64(len(c.files))) // before the finder drops them, so that Stats misses none
	}
	c.files = slices.DeleteFunc(c.files, func(f *claim) bool { return !o.enterQueues(c, f) })
	if len(c.files) > 0 {
		disk.Crash(disk.PointClaimRenamed)
	}
	o.claiming.unfinished = c
	return o.finishClaims()
}

// finishClaims completes the unfinished batch, if there is one.
func (o *Outbox) finishClaims() error {
	c := o.claiming.unfinished
	if c == nil {
		return nil
	}
	if err := o.complete(c); err != nil {
		o.signalLater()
		return fmt.Errorf("claim: %w", err)
	}
	o.claiming.unfinished = nil
	for _, f := range c.files {
		for _, it := range f.copies {
			if f.writing {
				it.queue.hold(it)
				o.holdForWriter(it)
			} else {
				it.queue.add(it, !c.again)
			}
		}
	}
	o.counts.claims.Store(0)
	o.ids.end(c.ids)
	return nil
}

// complete performs steps K2 to K5.
func (o *Outbox) complete(c *claims) error {
	if err := o.leaveOutbox(c); err != nil {
		return err
	}
	if err := syncQueues(c.queues); err != nil {
		return err
	}
	if err := o.moveBodies(c); err != nil {
		return err
	}
	if !c.looked {
		if len(c.files) > 0 {
			disk.Crash(disk.PointClaimed)
		}
		o.lookAtClaims(c)
		c.looked = true
	}
	if err := o.leaveOutbox(c); err != nil {
		return err
	}
	if err := o.spreadCopies(c); err != nil {
		return err
	}
	if c.taken != nil {
		return c.taken(c.files)
	}
	return o.dropRecords(c.files)
}

// leaveOutbox completes giveBack. It syncs the files that were put back before it removes their
// traces from the queues.
func (o *Outbox) leaveOutbox(c *claims) error {
	if len(c.back) == 0 {
		return nil
	}
	if err := o.dirs.root.Sync(); err != nil {
		return err
	}
	for _, f := range c.back {
		o.leaveQueues(f)
	}
	if err := errors.Join(syncQueues(c.queues), o.dirs.shared.Sync()); err != nil {
		return err
	}
	c.back = nil
	return nil
}

// enterQueues performs K1. On failure it leaves the file in place, records the reason and returns
// false.
func (o *Outbox) enterQueues(c *claims, f *claim) bool {
	err := o.enterEach(c, f)
	if err == nil && len(f.copies) == 1 {
		it := f.copies[0]
		err = f.from.Rename(f.at, it.queue.dir.Dir, it.fileName())
	}
	if err != nil {
		o.giveUp(c, f, err)
		return false
	}
	if !c.again {
		o.finder.Claiming(f.File)
	}
	return true
}

// giveUp abandons the claim of a file and records the reason. A file from a queue is returned to
// that queue after a delay.
func (o *Outbox) giveUp(c *claims, f *claim, err error) {
	o.leaveQueues(f)
	if !c.again {
		o.returnDoneFile(f)
		o.finder.NotTaken(f.File, err)
		return
	}
	o.log.Warn("cannot move a file into its queues, will retry", "item", f.id, "name", f.Name, "err", err)
	if c.queue != nil {
		time.AfterFunc(o.cfg.Settle, func() {
			c.queue.Return(f.was)
			o.finder.Signal()
		})
	}
}

// enterEach opens the file's queues. If there are several, it creates the markers or writes a copy
// plan.
func (o *Outbox) enterEach(c *claims, f *claim) error {
	err := o.enterAll(c, f)
	if errors.Is(err, errNoMarkers) {
		o.leaveQueues(f)
		o.claiming.needsCopies = true
		o.finder.NoteFallback("links", err.Error()+": a file for several collectors is copied for each collector")
		err = o.enterAll(c, f)
	}
	if err == nil && o.claiming.needsCopies && len(f.copies) > 1 {
		err = o.writePlan(f)
	}
	return err
}

func (o *Outbox) enterAll(c *claims, f *claim) error {
	body := ""
	if len(f.To) > 1 {
		body = bodyName(f.id)
		if err := o.dropStale(c, f); err != nil {
			return err
		}
	}
	for _, to := range f.To {
		q, err := o.queue(to.Queue)
		if err != nil {
			return err
		}
		it := newItem(f, q, to.Fixed, body)
		q.expect(it)
		if body != "" && !o.claiming.needsCopies {
			if err := o.mark(f, it); err != nil {
				q.unexpect(it)
				return err
			}
		}
		c.enter(f, it)
	}
	return nil
}

// newItem returns the item for one recipient's queue, without file metadata.
func newItem(f *claim, in *Queue, fixed bool, body string) Item {
	it := Item{ID: f.id, Name: f.Name, Since: time.Now(), Fixed: fixed, Note: f.was.Note, queue: in, body: body}
	if fixed && !it.Old() {
		it.ID.Seq |= fixedBit
	}
	return it
}

// enter records that a file is in a queue.
func (c *claims) enter(f *claim, it Item) {
	f.copies = append(f.copies, it)
	if !slices.Contains(c.queues, it.queue) {
		c.queues = append(c.queues, it.queue)
	}
}

// leaveQueues removes the markers or the copy plan of an abandoned claim.
func (o *Outbox) leaveQueues(f *claim) {
	for _, it := range f.copies {
		if it.Shared() && !o.claiming.needsCopies {
			_ = disk.RemoveIfThere(it.queue.dir, it.fileName()) // a marker without a body is harmless
		}
		it.queue.unexpect(it)
	}
	if o.claiming.needsCopies && len(f.copies) > 1 {
		_ = disk.RemoveIfThere(o.dirs.shared, planName(f.id)) // a plan without a body is harmless
	}
	f.copies = nil
}

// moveBodies performs K3 and K4.
func (o *Outbox) moveBodies(c *claims) error {
	if o.claiming.needsCopies {
		if err := o.syncPlans(c); err != nil {
			return err
		}
	}
	moved := 0
	c.files = slices.DeleteFunc(c.files, func(f *claim) bool {
		if body := f.copies[0].body; body != "" && !f.moved {
			if err := f.from.Rename(f.at, o.dirs.shared.Dir, body); err != nil {
				o.giveUp(c, f, err)
				return true
			}
			f.moved = true
			o.counts.shared.Add(1)
		}
		if f.moved {
			moved++
		}
		return false
	})
	if moved == 0 {
		return nil
	}
	disk.Crash(disk.PointBodyMoved)
	return o.dirs.shared.Sync()
}

// lookAtClaims performs K5. It runs after the sync, which gives a concurrent open of the old name
// time to complete; see Item.alone. A file that fails the check is put back or waits for its
// writer.
func (o *Outbox) lookAtClaims(c *claims) {
	c.files = slices.DeleteFunc(c.files, func(f *claim) bool {
		why, err := o.checkClaim(f)
		if why == "" && err == nil || !o.giveBack(f, why, err) {
			o.finder.Kept(f.File)
			return false
		}
		c.back = append(c.back, f)
		return true
	})
}

// checkClaim checks a claimed file and fills in the metadata of its items. A file that is unchanged
// and has no writer will not get one, because its old name can no longer be opened. That check
// applies only in Auto and Quiet. In the other modes the producer declares the file complete, and
// Unchanged and Finish detect later changes.
func (o *Outbox) checkClaim(f *claim) (why string, err error) {
	first := f.copies[0]
	opened, st, err := first.queue.open(first)
	if err != nil {
		return "", err
	}
	defer func() { _ = opened.Close() }()
	seen, busy := first.with(st), false
	switch {
	case !o.cfg.Ready.ChecksWriters():
	case seen.with(f.Stat).isStill(st) != nil:
		why = intake.Settling
	default:
		if seen, busy, err = o.findWriter(opened, seen, len(f.copies)); busy {
			why = intake.HasWriter
		}
	}
	for i := range f.copies {
		it := &f.copies[i]
		*it = it.with(st)
		it.alone, it.preread = seen.alone, seen.preread
	}
	return why, err
}

// giveBack returns a file that was claimed too early to its name, where it is observed again, and
// reports whether it succeeded. If a newer file has the name, the claim remains. The file then
// becomes available when its writer is done. An unreadable file becomes available at once, and the
// sender reports the error.
func (o *Outbox) giveBack(f *claim, why string, err error) bool {
	first := f.copies[0]
	d, at := first.queue.place(first)
	if o.dirs.root.Put(d, at, f.Name, false) != nil {
		f.writing = err == nil
		return false
	}
	if f.moved {
		o.counts.shared.Add(-1)
	}
	o.returnDoneFile(f)
	o.finder.PutBack(f.File, first.stat, why, err)
	return true
}
