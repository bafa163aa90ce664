package delivery

import (
	"context"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// The results of a request concern two parties. The queue of the receiving collector records them, for its schedule and
// the collector's health. The queue that has the files decides what becomes of each file. These are different queues
// only if the request went to a stand-in.

// finish acts on the results of a request for files of this queue.
func (q *queue) finish(r *request) {
	r.recordTrials()
	stopping := q.env.ctx.Err() != nil || r.windowClosed || r.afterUnknown()
	t := &triage{schedule: q.schedule, now: time.Now(), took: r.took, ordered: r.InOrder, stopping: stopping}
	if r.toStandIn {
		r.to.record(r, t.now, stopping)
		q.sortFromStandIn(r, t)
	} else {
		q.recordAndSort(r, t)
	}
	r.end(t.now)
	q.dispose(t)
	if r.toStandIn {
		q.standIns.endRequest(r.to, len(t.delivered) > 0)
	}
}

// recordAndSort handles the results from the queue's own collector. It uses one critical section, so that no request
// overtakes the requeued files.
func (q *queue) recordAndSort(r *request, t *triage) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.recordLocked(r, t.now, t.stopping)
	switch {
	case r.InOrder:
		q.order.sending = nil
		t.sortInOrder(r)
	case r.windowClosed:
		t.sortInterrupted(r)
	default:
		t.sort(r)
	}
	q.retainLocked(r, t)
	if r.afterUnknown() {
		q.retention.distrustAllLocked(causeUnknown)
	}
}

// sortFromStandIn handles the results from a stand-in.
func (q *queue) sortFromStandIn(r *request, t *triage) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if r.windowClosed {
		r.Files[0].resume = true
	}
	t.sortStandIn(r)
	q.retainLocked(r, t)
}

// record is recordLocked for the queue of a stand-in.
func (q *queue) record(r *request, now time.Time, stopping bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.recordLocked(r, now, stopping)
}

// recordLocked updates the schedule, the health and the totals after a request to this queue's collector. It wakes the
// loop, so that the next request starts during the disk updates.
func (q *queue) recordLocked(r *request, now time.Time, stopping bool) {
	var summary schedule.Result
	if !stopping {
		summary = r.summarize()
	}
	q.schedule.SetPath(schedule.Path(r.link.Path())) // the request may have measured it
	q.schedule.Finish(now, r.Request, summary)
	q.env.cfg.OpenFiles.release(r.Descriptors)
	q.collector.recordResponse(r, now, stopping)
	q.worker.observeUpload(r, now)
	for i, f := range r.Files {
		if err := r.results[i].Err; err == nil {
			f.flagged = f.flagged && !r.onlyConfirms(i)
			q.totals.countDelivery(f, now)
			if r.results[i].Receipt.Superseded {
				q.totals.Superseded++
			}
		} else if code := link.ErrorOf(err).Code; !r.windowClosed && wasAttempted(err) && f.countsFailure(code) {
			q.totals.countFailure(code, 1)
		}
	}
	q.wakeLocked()
}

// wasAttempted reports whether the result of a file is from an attempt to send it.
func wasAttempted(err error) bool {
	waits := wasGated(err) || awaitsCopy(err)
	return !waits && !wasSkipped(err) && !wasMisplaced(err)
}

// dispose updates the directory for the files of a finished request that do not stay in the
// schedule. Receipts are recorded even while the uploader stops.
func (q *queue) dispose(t *triage) {
	ctx := context.WithoutCancel(q.env.ctx)
	q.removeDelivered(ctx, t.delivered)
	q.dir.dropVanished(ctx, t.vanished)
	q.release(len(t.vanished), nil)
	q.release(len(t.dead), q.dir.deadLetter(q.env.ctx, t.dead))
	q.release(len(t.skipped), q.dir.dropSkipped(ctx, t.skipped))
	q.renew(ctx, t.changed)
	q.failover.passOn(t.refused)
	q.failover.moveMisplaced(t.misplaced)
}

// removeDelivered removes delivered files. A file that has changed since it was sent is sent again
// under a new id, unless it was retained. In that case it becomes a dead letter.
func (q *queue) removeDelivered(ctx context.Context, files []*file) {
	if len(files) == 0 {
		return
	}
	removed, changed, differing := q.dir.removeDelivered(ctx, files)
	q.release(removed, nil)
	await.Signal(q.wake) // also if none was removed, so that the loop schedules the retry
	q.renew(ctx, changed)
	q.release(len(differing), q.dir.deadLetter(ctx, differing))
}

// renew gives changed files new ids and schedules them again.
func (q *queue) renew(ctx context.Context, files []*file) {
	if len(files) == 0 {
		return
	}
	renewed, failed := q.dir.renew(ctx, files)
	if q.env.outbox.Ordered() { // the new ids follow the ids of the files on disk
		q.dir.files.Return(renewed...)
		renewed = nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	q.loaded -= len(files) - len(renewed) - len(failed) // the outbox offers the rest again later
	for _, it := range renewed {
		q.schedule.Add(newFile(it, now))
	}
	for _, it := range failed {
		f := newFile(it, now)
		q.schedule.Delay(f, now.Add(q.schedule.Backoff(f.attempts, 0)))
	}
	await.Signal(q.wake)
}
