package delivery

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/routing"
	"github.com/bucket-relay/bucket-relay/spool"
)

// A file is in doubt when its collector may have published it. Such a file is never moved to
// another queue: a move gives it a new id, and the collector would not recognize the file if it
// came back. The file stays in its queue, and that queue sends it to a stand-in, which is another
// collector of the cluster. Every collector therefore sees the file under one id only.

// standInState records the fail-over of one file. A restart resets it.
type standInState struct {
	id      fsm.CollectorID // the stand-in that may have published the file; "" for none
	since   time.Time       // when that doubt began
	retryAt time.Time       // earliest time of the next attempt at any stand-in
}

// standInEpoch maps an epoch of the outbox to the epoch under which stand-ins know this queue's files.
//
// A stand-in cannot use a file's own id, because the watermark of the stand-in's own queue may have
// passed it. The derived epoch has this queue's watermarks. The mapping must never change:
// collectors recognize a repeated file by it, also after the sender was upgraded.
func (q *queue) standInEpoch(epoch uint64) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "stand-in %016x %s", epoch, q.name()))
	return binary.BigEndian.Uint64(sum[:])
}

// standInKey returns the idempotency key of a file at every stand-in.
func (q *queue) standInKey(id spool.ID) string {
	id.Epoch = q.standInEpoch(id.Epoch)
	return id.String()
}

// standInMarks returns the queue's watermarks in the epochs that stand-ins know.
func (q *queue) standInMarks() []spool.Mark {
	marks, _ := q.files.Marks(true)
	for i := range marks {
		marks[i].Epoch = q.standInEpoch(marks[i].Epoch)
	}
	return marks
}

// failOver starts a request to a stand-in for files that have been in doubt for failover_after.
// A queue has at most one such request in flight.
func (q *queue) failOver() {
	now := time.Now()
	q.mu.Lock()
	needed := q.mayReassignLocked() && !q.failingOver
	q.mu.Unlock()
	if !needed {
		return
	}
	cl, working := q.u.substitutes(q, now)
	if len(working) == 0 {
		return
	}
	id, due := q.takeDue(cl, working, now)
	if len(due) == 0 {
		return
	}
	q.u.mu.Lock()
	standIn := q.u.queueLocked(q.cluster, id)
	q.u.mu.Unlock()
	r := standIn.standInRequest(due)

	q.mu.Lock()
	defer q.mu.Unlock()
	q.putBack(due[len(r.batch):])
	if len(r.batch) == 0 {
		return
	}
	q.failingOver = true
	if !slices.Contains(q.standIns, standIn) {
		q.standIns = append(q.standIns, standIn)
	}
	q.u.sending.Add(1)
	q.u.wg.Go(func() { q.deliver(r) })
}

// takeDue removes files that are due for the same stand-in from memory: small files, or one large file.
func (q *queue) takeDue(cl fsm.Cluster, working []fsm.CollectorID, now time.Time) (to fsm.CollectorID, due []*delivery) {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken, large := 0, false
	due = q.cull(func(d *delivery, _ bool) bool {
		at, ever := q.mayMoveAt(d)
		isLarge := d.item.Size > smallFile
		if !d.inDoubt() || !ever || now.Before(at) || taken == batchFiles || taken > 0 && (large || isLarge) {
			return false
		}
		id := q.chooseStandInLocked(d, cl, working, now)
		if id == "" || taken > 0 && id != to {
			return false
		}
		to, large, taken = id, isLarge, taken+1
		return true
	})
	return to, due
}

// chooseStandInLocked returns the collector to offer a file to, or "" if the file has to wait. The
// choice depends on the file's name, so a restart tends to repeat it and causes no further copy.
func (q *queue) chooseStandInLocked(d *delivery, cl fsm.Cluster, working []fsm.CollectorID, now time.Time) fsm.CollectorID {
	if s := d.standIn; s.id != "" && now.Sub(s.since) < q.failover {
		if slices.Contains(working, s.id) {
			return s.id
		}
		return ""
	}
	untried := slices.DeleteFunc(slices.Clone(working), func(id fsm.CollectorID) bool { return slices.Contains(d.tried, id) })
	if len(untried) == 0 { // every stand-in has failed once: start another round after a backoff
		d.tried, d.standIn.retryAt = nil, now.Add(Backoff(max(1, d.attempts)))
		return ""
	}
	return slices.MinFunc(untried, routing.Prefer(routing.KeyOf(cl, d.item.Name)))
}

// standInRequest returns a request to this queue's collector for a prefix of another queue's files.
// The prefix is empty when the process has too many open files. The request does not wait for a
// free connection, because the collector's own queue could occupy all of them indefinitely.
func (q *queue) standInRequest(due []*delivery) *request {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch := due
	if due[0].item.Size <= smallFile {
		batch = (&line{ds: due}).nextBatch(q.batchSizeLocked(), batchBytes)
		batch = batch[:q.u.cfg.OpenFiles.reserve(batch, &q.traffic)]
	}
	if len(batch) > 0 {
		q.count(batch, 1)
	}
	return &request{peer: q.peer, node: q.node, kind: q.kind, batch: batch, standIn: q}
}

// judgeStandIn records the results of a request to a stand-in and acts on each file's result.
func (q *queue) judgeStandIn(r *request, results []transfer.Result) {
	now := time.Now()
	r.standIn.standInAnswered(r, results, now)
	var by [fates][]*delivery
	q.mu.Lock()
	for i, d := range r.batch {
		f := q.standInFateLocked(d, r.standIn.id, results[i], now)
		by[f] = append(by[f], d)
	}
	q.putBack(by[next])
	q.mu.Unlock()
	q.u.sending.Add(-1)
	r.standIn.noteDelivered(r, results)
	ctx := context.WithoutCancel(q.u.ctx)
	q.finish(ctx, by[delivered])
	q.forget(ctx, by[gone])
	q.setAside(by[dead])
	q.renew(ctx, by[changed])
	if len(by[delivered]) > 0 && q.files.Empty() { // no later request will carry the watermarks
		ctx, cancel := context.WithTimeout(q.u.ctx, settleTimeout)
		r.standIn.settle(ctx, q.standInMarks())
		cancel()
	}
	q.mu.Lock()
	q.failingOver = false
	q.mu.Unlock()
	signal(q.wake)
}

// standInAnswered updates the health and the counters of a collector that acted as a stand-in.
func (q *queue) standInAnswered(r *request, results []transfer.Result, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.count(r.batch, -1)
	q.u.cfg.OpenFiles.release(r.batch)
	if r.peer == q.peer {
		q.judgeCollectorLocked(results, now, false)
	}
	for i, d := range r.batch {
		if results[i].Err == nil {
			q.countReceipt(d, now)
		} else {
			q.countFailure(sendError(results[i].Err).Code)
		}
	}
	q.watchLocked()
	signal(q.wake)
}

// standInFateLocked decides what becomes of a file after an attempt at a stand-in.
func (q *queue) standInFateLocked(d *delivery, id fsm.CollectorID, r transfer.Result, now time.Time) fate {
	d.attempts++
	if r.Err == nil {
		return delivered
	}
	se := sendError(r.Err)
	retryAt := now.Add(Backoff(d.attempts))
	if se.Code == transfer.CodeSource {
		d.standIn.retryAt = retryAt
		return q.unreadLocked(d, se.Err, now)
	}
	d.code, d.why = se.Code, fmt.Sprintf("at collector %s: %v", id, se)
	if f, final := d.finalFate(se); final {
		return f
	}
	if se.Outcome == transfer.Unknown && d.standIn.id != id {
		d.standIn.id, d.standIn.since, d.duplicate = id, now, true
	}
	if d.standIn.id == id {
		d.standIn.retryAt = retryAt
	}
	if !slices.Contains(d.tried, id) {
		d.tried = append(d.tried, id)
	}
	return next
}
