package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file has what differs for an ordered outbox: the choice of the collector, the triage, the diagnosis and
// the skipping of a file. The files of an ordered queue are Fixed, so they never fail over.

// chooseInOrder returns the collector for a file of an ordered outbox in mode one or key. The choice
// ignores health and load. A collector that is draining or has left the table keeps its routing keys
// until its queue is empty, because a new file must not overtake the files there.
func (r *router) chooseInOrder(cl fsm.Cluster, active []*queue, name string) *queue {
	key := r.outboxKey
	if cl.Mode == fsm.ModeKey {
		key = routing.KeyOf(cl, name)
	}
	best := active[0]
	highest := uint64(0)
	for _, q := range r.known[cl.Name] {
		if s := routing.Score(q.id, key); s > highest && r.mayGetKey(q, active, key) {
			best = q
			highest = s
		}
	}
	return best
}

// mayGetKey reports whether q may get a file with a routing key: its collector is active, or it still keeps its keys.
func (r *router) mayGetKey(q *queue, active []*queue, key string) bool {
	return slices.Contains(active, q) || (!r.hasPassed(q, key) && q.keepsKeys())
}

// hasPassed reports whether the file that is being moved has already passed q in the ranking for its routing
// key. Files with that key in q are then newer, so the file must not return behind them.
func (r *router) hasPassed(q *queue, key string) bool {
	return r.emptied != nil && r.emptied.cluster == q.cluster && routing.Score(q.id, key) >= routing.Score(r.emptied.id, key)
}

// keepsKeys reports whether the queue has files, or whether its files are being moved.
func (q *queue) keepsKeys() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	filesInTransit := q.pendingClaims > 0 || q.order.changing
	return filesInTransit || (q.dir != nil && !q.dir.files.Empty())
}

// queueOrder is the state that only an ordered queue uses. The queue's mutex guards it.
type queueOrder struct {
	sending  *file // a copy of the first file of the request in flight; nil if there is no request
	changing bool  // an operator is moving or dropping the files
}

// firstLocked returns a copy of the first file of an ordered queue. ok is false if the queue is not
// ordered or has no file in memory.
func (q *queue) firstLocked() (first file, ok bool) {
	f := q.order.sending
	if f == nil {
		f, _ = q.schedule.First()
	}
	if f == nil {
		return file{}, false
	}
	return *f, true
}

// sortInOrder handles the results of an ordered queue's request. Only the first failure counts as an
// attempt. The other files without a receipt return to the front of the schedule.
func (t *triage) sortInOrder(r *request) {
	var requeued []*file
	ended := t.stopping
	for i, f := range r.Files {
		if r.results[i].Err == nil {
			f.attempts++
			t.delivered = append(t.delivered, f)
			continue
		}
		switch e := link.ErrorOf(r.results[i].Err); {
		case e.Outcome == link.Settled: // the collector has had the file, so it holds nothing back
			t.failed(f, e, false)
		case ended, e.Code == link.CodeAtLimit:
			ended = true
			f.resume = f.resume || e.Outcome != link.Refused
			if e.Outcome == link.Unknown {
				f.enterDoubt(t.now)
			}
			requeued = append(requeued, f)
		default:
			ended = true
			if requeue := t.failedFirst(f, e); requeue {
				requeued = append(requeued, f)
			}
		}
	}
	t.schedule.Requeue(requeued)
}

// failedFirst is failed for the first file of an ordered queue. A file that would become a dead letter
// blocks the queue instead, and is retried until an operator skips it. The exception is a differing copy of a
// file that the collector has, because it holds nothing back.
func (t *triage) failedFirst(f *file, e *link.Error) (requeue bool) {
	f.attempts++
	dead := len(t.dead)
	requeue = t.failed(f, e, false)
	if differs, ok := errors.AsType[*differingError](e.Err); ok && differs.atCollector() {
		return requeue
	}
	f.blocks = len(t.dead) > dead || f.code == codeUnreadable || e.NameUnsupported()
	if len(t.dead) > dead {
		t.dead = t.dead[:dead]
		t.delay(f, 0)
	}
	return requeue
}

// inOrder adds what an operator must know about an ordered queue to its condition c: the file in
// front, and how to give up the order.
func (d diagnosis) inOrder(c spool.Condition) spool.Condition {
	q := d.q
	first, ok := q.firstLocked()
	switch {
	case !ok:
		return c
	case first.blocks && q.collector.healthy() && q.pause.OK():
		return d.blocked(&first)
	case c.OK():
		return c
	}
	c.SetReason("%s; the ordered queue waits with %s in front", c.ReasonText(), first.item.Name)
	needsRepair := q.collector.failing() && !q.collector.isPaused()
	if needsRepair && c.Status == spool.StatusWaiting && !routing.IsAll(q.collector.mode) {
		c.SetRemedy("restore %s, because ordered files do not fail over; to give up the order of its unread files instead, "+
			"run %s (in a static network, remove it from the static file) and %s",
			d.collector(), message.RunOnMember("drain", message.CollectorID(q.id)), d.command("queue move"))
	}
	return c
}

// blocked describes an ordered queue whose first file cannot be delivered.
func (d diagnosis) blocked(first *file) spool.Condition {
	c := d.stuckFile(first)
	if c.OK() {
		c = spool.Stuck(spool.CodeBlocked, message.Format("%s rejects it: %s", d.collector(), first.reason), "remove the cause at the inbox, and the file is retried")
	}
	if first.code == outbox.CodeCorrupt {
		c = spool.Stuck(spool.CodeBlocked, first.reason,
			restoreRemedy(first.item.Path(), first.damage)+" and the file is sent in its position (to send the file unchanged, run touch on it)")
	}
	if first.code == outbox.CodeDiffers {
		c = spool.Stuck(spool.CodeBlocked, first.reason, fmt.Sprintf("restore the delivered content of %s and the file is sent in its position", first.item.Path()))
	}
	c.Code = spool.CodeBlocked
	c.SetReason("%s blocks the ordered queue: %s", first.item.Name, c.ReasonText())
	c.SetRemedy("%s; or run %s, which makes the file a dead letter and sends the later files without it", c.RemedyText(), d.command("queue skip"))
	return c
}

// fileStatusInOrderLocked completes the status s of a file in an ordered queue. The condition in s is
// that of the queue, which applies to all its files and names the first.
func (q *queue) fileStatusInOrderLocked(s FileStatus, id spool.ID) FileStatus {
	first, ok := q.firstLocked()
	isBehindFirst := ok && first.item.ID != id
	isUnexplained := s.Condition.OK() && s.Condition.Reason == ""
	if isBehindFirst && isUnexplained {
		s.Condition.SetReason("the ordered queue is sending %s first", first.item.Name)
	}
	if _, until, isDelayed := q.schedule.FirstDelayed(); isDelayed {
		s.NextAttempt = until
	}
	if q.collector.failing() && q.schedule.Health().Until.After(s.NextAttempt) {
		s.NextAttempt = q.schedule.Health().Until
	}
	return s
}

// codeSkipped is the code of a dead letter that an operator has taken from an ordered queue.
const codeSkipped = "skipped"

// Skipped is the file that Skip has made a dead letter.
type Skipped struct {
	ID     spool.ID
	Name   string
	Reason string // its last failure; empty if it has had none since the node started
}

// Skip makes the first file of an ordered queue a dead letter, so that the later files are sent without
// it. The file must have the given name or, if name is empty, must be blocking the queue. Skip first
// waits for the request in flight. With dryRun it only returns the file.
//
// Errors: ErrNoQueue, ErrNotSkipped, and disk errors.
func (u *Uploader) Skip(ctx context.Context, queue, name string, dryRun bool) (Skipped, error) {
	h, err := u.find(queue)
	if err != nil {
		return Skipped{}, err
	}
	q := h.queue
	if q == nil || !u.outbox.Ordered() {
		return Skipped{}, skipError("queue %s is not ordered, so no file holds back others", message.Queue(queue))
	}
	first, err := q.fileToSkip(name)
	skipped := Skipped{ID: first.item.ID, Name: first.item.Name, Reason: first.reason}
	if err != nil || dryRun {
		return skipped, err
	}
	h.suspend()
	defer h.resume()
	if err := q.skip(ctx, skipped); err != nil {
		return Skipped{}, err
	}
	return skipped, nil
}

// skip makes a file a dead letter, if it is still the first of the queue. The caller must hold workMu.
func (q *queue) skip(ctx context.Context, skipped Skipped) error {
	if err := q.unload(ctx); err != nil {
		return err
	}
	items, err := q.dir.files.Dequeue(ctx, 1)
	if err != nil || len(items) == 0 || items[0].ID != skipped.ID {
		q.dir.files.Return(items...)
		return cmp.Or(err, skipError("%s has left queue %s meanwhile", skipped.Name, message.Queue(q.name)))
	}
	f := newFile(items[0], time.Now())
	f.code = codeSkipped
	f.reason = "skipped by an operator"
	if skipped.Reason != "" {
		f.reason += "; last error: " + skipped.Reason
	}
	if f.damage != nil {
		f.reason += "; " + corruptDeadLetterRemedy(f.item, f.damage)
	}
	mayHaveArrived := f.item.FromEarlierRun && !f.blocks
	f.duplicate = f.duplicate || mayHaveArrived
	if kept := q.dir.deadLetter(ctx, []*file{f}); len(kept) > 0 {
		q.dir.files.Return(items...)
		return cmp.Or(ctx.Err(), errors.New(q.dir.takeFault(opDeadLetter)))
	}
	return nil
}

// fileToSkip returns the first file of the queue if Skip may skip it.
func (q *queue) fileToSkip(name string) (file, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	first, ok := q.firstLocked()
	switch {
	case !ok:
		return file{}, skipError("queue %s has no file to skip", message.Queue(q.name))
	case name != "" && name != first.item.Name:
		return file{}, skipError("the first file of queue %s is %s, and only that file can be skipped", message.Queue(q.name), first.item.Name)
	case name == "" && !first.blocks:
		return file{}, skipError("no rejected file blocks queue %s; to skip its first file anyway, name it: %s", message.Queue(q.name), first.item.Name)
	}
	return first, nil
}

// takeFault describes the failure of a disk operation that the queue will not retry, and forgets it.
func (d *queueDir) takeFault(op string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	text := fmt.Sprintf("%s: %v", op, d.faults[op])
	delete(d.faults, op)
	return text
}

// setChanging records whether an operator is moving or dropping the queue's files.
func (q *queue) setChanging(changing bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.order.changing = changing
}
