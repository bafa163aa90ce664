package delivery

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file returns the files of a worker that is draining, full or gone to the unassigned queue. They keep their file ids.

// hasLeft reports whether the collector is a worker that has left the table, and whose files may move.
func (t queryTarget) hasLeft() bool { return t.isWorker && t.failsOver && !t.listed }

// isDeparted reports whether takeBack handles the holder's files. Its failed files stay, so that an operator can list and
// retry them.
func (h *holder) isDeparted() bool {
	return h.target.hasLeft() && !slices.ContainsFunc(h.files, (*retainedFile).Fixed)
}

// takeBack makes the files unassigned that wait for departed or full workers. The caller must hold workMu.
func (q *queue) takeBack() {
	q.mu.Lock()
	mayMove := q.pause.OK() && !q.failover.isDelayedLocked(time.Now()) && !q.env.closing.Load()
	var departed []*worker
	for _, h := range q.retention.holders {
		if h.isDeparted() && len(h.files) > h.failed {
			departed = append(departed, h.to.worker)
		}
	}
	q.mu.Unlock()
	if !mayMove {
		return
	}
	for _, w := range departed {
		plan := movePlan{donor: w, from: w.view(time.Now()).Worker, reach: balance.All, why: "the worker has left the table"}
		plan.from.State = balance.Lost
		q.startUnassigning(plan)
	}
	q.unassignUnsent()
}

// startUnassigning starts a move of the donor's files in this queue to the unassigned queue.
func (q *queue) startUnassigning(plan movePlan) {
	if m := q.reserveMove(plan, link.MaxAsk); m != nil {
		m.start(0, func() {})
	}
}

// unassignUnsent makes the files without a receipt unassigned if the queue's worker has left. If it is full, the files stay
// that depend on it.
func (q *queue) unassignUnsent() {
	hasLeft := q.queryTarget().hasLeft()
	if !hasLeft && !time.Now().Before(q.worker.rejectedUntil()) {
		return
	}
	q.mu.Lock()
	hasPool := q.collector.mode == fsm.ModeOne
	files := q.schedule.Remove(func(f *file, isDelayed bool) bool {
		if hasLeft {
			return f.mobility() != immobile
		}
		isFree := f.mobility() == byMove && !f.resume
		return hasPool && isFree && !isDelayed
	})
	q.mu.Unlock()
	if len(files) == 0 {
		return
	}
	inDoubt := itemsOf(slices.DeleteFunc(slices.Clone(files), func(f *file) bool { return !f.inDoubt() }))
	q.dir.keepFileIDs(inDoubt)
	for _, it := range inDoubt {
		if q.isIntact(q.env.ctx, it) {
			q.followUps.add(spool.WorkerRemove, []spool.ID{it.ID})
		}
	}
	q.uploader.wakeBalancer(q.cluster) // the router follows limits only in a cluster with a balancer
	q.failover.move(files, "", false)
}

// isLeaving reports whether the worker is limited and drains.
func (v workerView) isLeaving() bool { return v.IsLimited() && v.IsDraining }

// givesBack reports whether emptyLeaving takes the files with this reach from the worker. A move to another worker would
// keep it waiting for the taker, which may be vanishing too.
func (v workerView) givesBack(reach balance.Reach) bool {
	return v.isLeaving() && (reach == balance.Unread || reach == balance.Retries)
}

// emptyLeaving makes the waiting files of a limited worker that drains unassigned.
func (w *worker) emptyLeaving(v workerView, queues []*queue) {
	isReachable := v.isCurrent && !v.respondingSince.IsZero() && !v.hasFollowUps
	hasWaiting := v.held > 0 && v.Unread+v.Retrying > 0
	if !v.isLeaving() || !isReachable || !hasWaiting {
		return
	}
	if target := w.queue.queryTarget(); !target.failsOver || target.paused {
		return
	}
	if isDue := w.beginGiveBack(); !isDue {
		return
	}
	plan := movePlan{donor: w, from: v.Worker, reach: balance.Unread}
	if v.Retrying > 0 {
		plan.reach = balance.Retries
	}
	for _, q := range queues {
		q.startUnassigning(plan)
	}
}

func (w *worker) beginGiveBack() (isDue bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	isDue = !time.Now().Before(w.refill.giveBackAt)
	if isDue {
		w.refill.giveBackAt = time.Now().Add(drainingPause)
	}
	return isDue
}

// releaseIfEmpty releases a draining cache once, when it has nothing of this outbox any more. If the
// request fails, the worker goes after its own timeout.
func (w *worker) releaseIfEmpty(v workerView) {
	isEmpty := v.held+v.Unsent == 0 && !v.hasFollowUps
	w.mu.Lock()
	defer w.mu.Unlock()
	wasReleased := w.refill.isReleased
	w.refill.isReleased = isEmpty && v.IsDraining && w.gauge.Load().IsCache()
	if w.refill.isReleased && !wasReleased {
		w.env.spawn(func() { newJobsAt(w.queue).act(w.env.ctx, spool.JobRelease, []spool.ID{w.env.unusedID()}) })
	}
}
