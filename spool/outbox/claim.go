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

// A claim puts a file into its queues. What a crash leaves after each step:
//
//	one queue                                  several queues
//	K1 rename the file into the queue          K1 make a marker in each queue
//	K2 sync the queue                          K2 sync the queues
//	                                           K3 rename the file to shared/<id>
//	                                           K4 sync shared/
//	K5 look at the file: does somebody write to it? Then it goes back
//	K6 the queues hand it out
//
// Before K3 markers mean nothing, since they have no body. A file that has its new
// name and no more is found in its queues by the next start, with an id
// under which nobody has published it.

// claim is one file on its way into its queues.
type claim struct {
	*intake.File
	id      spool.ID // without the bit for fixed copies
	from    disk.Dir // where it lies, under the name at
	at      string
	was     Item   // of one that was claimed before: what it is in the queue that it leaves
	copies  []Item // one for each queue
	moved   bool   // its bytes are in shared/
	writing bool   // it has a writer and could not be given back
}

// claims are the files of one call. If it fails half-way, a later Pick completes it: every
// step may be taken again.
type claims struct {
	ids    *draw
	files  []*claim
	queues []*Queue // that files or markers were put into
	looked bool     // K5 is done
	back   []*claim // went back, which is not durable yet

	// again says that the files were claimed before. They come from a queue, or from elsewhere
	// when that is nil. taken is called with them once they are in their new queues for good,
	// and again if it fails.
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
		c.files = append(c.files, &claim{File: file, id: o.ids.next(false), from: o.root, at: file.Name})
	}
	if err := o.takeDoneFiles(c); err != nil {
		o.ids.end(c.ids)
		return err
	}
	return o.enqueue(c)
}

// claimAgain begins to put files of a queue into others. Nobody writes to them any more. The
// queue holds them until they are there for good, so that no mark passes them.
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

// add adds a file that lies in a directory.
func (c *claims) add(from disk.Dir, it Item, id spool.ID, to []intake.Recipient) {
	c.files = append(c.files, &claim{File: &intake.File{Name: it.Name, Stat: it.stat, To: to}, id: id, from: from, at: it.fileName(), was: it})
}

// enqueue puts files into their queues. The caller holds picking, and nothing of an earlier
// call is unfinished.
func (o *Outbox) enqueue(c *claims) error {
	if !c.again {
		o.counts.claims.Store(int64(len(c.files))) // before they are forgotten: each is somewhere at any time
	}
	c.files = slices.DeleteFunc(c.files, func(f *claim) bool { return !o.enterQueues(c, f) })
	if len(c.files) > 0 {
		disk.Crash(disk.PointClaimRenamed)
	}
	o.preview(c)
	o.unfinished = c
	return o.finishClaims()
}

// finishClaims completes what this call or an earlier one began to claim.
func (o *Outbox) finishClaims() error {
	c := o.unfinished
	if c == nil {
		return nil
	}
	if err := o.complete(c); err != nil {
		o.signalLater()
		return fmt.Errorf("claim: %w", err)
	}
	o.unfinished = nil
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

// complete takes K2 to K5.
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

// leaveOutbox ends what giveBack began: the files are there for good under their names
// before anything of them is gone from the queues.
func (o *Outbox) leaveOutbox(c *claims) error {
	if len(c.back) == 0 {
		return nil
	}
	if err := o.root.Sync(); err != nil {
		return err
	}
	for _, f := range c.back {
		o.leaveQueues(f)
	}
	if err := errors.Join(syncQueues(c.queues), o.shared.Sync()); err != nil {
		return err
	}
	c.back = nil
	return nil
}

// enterQueues is K1. If it can't be done the file is where it was, with the reason noted.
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

// giveUp leaves a file where it is, with the reason noted. One of a queue is there again after
// a while.
func (o *Outbox) giveUp(c *claims, f *claim, err error) {
	o.leaveQueues(f)
	if !c.again {
		o.returnDoneFile(f)
		o.finder.NotTaken(f.File, err)
		return
	}
	o.log.Warn("file can't be put into its queues yet", "item", f.id, "name", f.Name, "err", err)
	if c.queue != nil {
		time.AfterFunc(o.cfg.Settle, func() {
			c.queue.Return(f.was)
			o.finder.Signal()
		})
	}
}

// enterEach finds the file's queues and, if there are several, makes the markers, or
// writes down that the file is to be copied.
func (o *Outbox) enterEach(c *claims, f *claim) error {
	err := o.enterAll(c, f)
	if errors.Is(err, errNoMarkers) {
		o.leaveQueues(f)
		o.needsCopies = true
		o.finder.NoteFallback("links", err.Error()+": a file for several collectors is copied for each")
		err = o.enterAll(c, f)
	}
	if err == nil && o.needsCopies && len(f.copies) > 1 {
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
		if body != "" && !o.needsCopies {
			if err := o.mark(f, it); err != nil {
				q.unexpect(it)
				return err
			}
		}
		c.enter(f, it)
	}
	return nil
}

// newItem is a file in the queue of one recipient, before anybody looked at it.
func newItem(f *claim, in *Queue, fixed bool, body string) Item {
	it := Item{ID: f.id, Name: f.Name, Since: time.Now(), Fixed: fixed, Note: f.was.Note, queue: in, body: body}
	if fixed && !it.Old() {
		it.ID.Seq |= fixedBit
	}
	return it
}

// enter notes that a file is in a queue.
func (c *claims) enter(f *claim, it Item) {
	f.copies = append(f.copies, it)
	if !slices.Contains(c.queues, it.queue) {
		c.queues = append(c.queues, it.queue)
	}
}

// leaveQueues removes the markers of a file that is not claimed after all.
func (o *Outbox) leaveQueues(f *claim) {
	for _, it := range f.copies {
		if it.Shared() && !o.needsCopies {
			_ = disk.RemoveIfThere(it.queue.dir, it.fileName()) // without a body it means nothing
		}
		it.queue.unexpect(it)
	}
	if o.needsCopies && len(f.copies) > 1 {
		_ = disk.RemoveIfThere(o.shared, planName(f.id)) // nor does this
	}
	f.copies = nil
}

// moveBodies is K3 and K4.
func (o *Outbox) moveBodies(c *claims) error {
	if o.needsCopies {
		if err := o.syncPlans(c); err != nil {
			return err
		}
	}
	moved := 0
	c.files = slices.DeleteFunc(c.files, func(f *claim) bool {
		if body := f.copies[0].body; body != "" && !f.moved {
			if err := f.from.Rename(f.at, o.shared.Dir, body); err != nil {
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
	return o.shared.Sync()
}

// lookAtClaims is K5. The look comes after the sync because a process that was
// opening the file by its old name when it was renamed has it open by then; see
// Item.alone. Files that may not be handed out are back under their names, or wait
// for their writers.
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

// checkClaim looks at a file once it is claimed, and completes its items. If it is
// unchanged and has no writer now, it will have none, since nobody can open it by its old
// name any more. Only in Auto and Quiet is that our business; in the other modes the
// producer has given its word, and what it changes in spite of it is noticed by Unchanged
// and Finish.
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

// giveBack puts a file that was claimed too early back under its name, where it is
// observed, and reports whether it did. If the name is taken by a newer file, the claim
// stands: it is handed out when its writer is done, or, if it could not be read,
// to those who send it, who say so.
func (o *Outbox) giveBack(f *claim, why string, err error) bool {
	first := f.copies[0]
	d, at := first.queue.place(first)
	if o.root.Put(d, at, f.Name, false) != nil {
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
