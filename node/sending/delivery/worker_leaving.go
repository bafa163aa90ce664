package delivery

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file returns the files of a worker that is draining, full or gone to the unassigned queue. They keep their file ids.
// It also removes the empty queues of workers that have left the table.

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

// retireAfter is how long the queue of a departed worker stays at least. Every claim or move that has chosen it has ended by then.
const retireAfter = 30 * time.Second

// retirement removes the empty queues of workers that have left the table, because a pool may see any number of them.
// Uploader.mu guards it.
type retirement struct {
	isRunning            bool   // retireLoop runs
	totals               Totals // of the removed queues
	processed, discarded uint64
}

// RetiredOutcomes returns the outcomes that belong to no row of Status any more.
func (u *Uploader) RetiredOutcomes() Retained {
	u.mu.Lock()
	defer u.mu.Unlock()
	return Retained{Processed: u.retirement.processed, Discarded: u.retirement.discarded}
}

// startRetiringLocked starts retireLoop if it may have work.
func (u *Uploader) startRetiringLocked() {
	if !u.retirement.isRunning && u.ctx.Err() == nil && len(u.departedLocked()) > 0 {
		u.retirement.isRunning = true
		u.wg.Go(u.retireLoop)
	}
}

// retireLoop runs until no departed worker has a queue. It closes a directory one round after its removal, because a
// listing may still be reading it.
func (u *Uploader) retireLoop() {
	var removed []*outbox.Queue
	for isNeeded := true; isNeeded && await.Sleep(u.ctx, retireAfter); {
		closeRemoved(removed)
		removed, isNeeded = u.retireQueues()
		for _, files := range removed {
			files.RemoveDetached()
		}
	}
	closeRemoved(removed)
}

func closeRemoved(removed []*outbox.Queue) {
	for _, files := range removed {
		files.CloseDetached()
	}
}

// departedLocked returns the queues of the unlisted collectors that are workers, or have never been used.
func (u *Uploader) departedLocked() (departed []*queue) {
	for _, q := range u.queues {
		if q.queryTarget().listed {
			continue
		}
		kind := q.worker.view(time.Now()).kind
		mayBeWorker := !q.attached() || u.router.balancers[q.cluster] != nil
		if kind == kindWorker || (kind == kindUnknown && mayBeWorker) {
			departed = append(departed, q)
		}
	}
	return departed
}

// retireQueues forgets the unused queues of departed workers, and returns their directories.
func (u *Uploader) retireQueues() (detached []*outbox.Queue, needsAnotherRound bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	holding := map[*queue]bool{}
	for _, q := range u.queues {
		q.addHolders(holding)
	}
	departed := u.departedLocked()
	retired := map[*queue]bool{}
	for _, q := range departed {
		if holding[q] || !q.retire(&u.retirement) {
			continue
		}
		retired[q] = true
		if q.attached() {
			detached = append(detached, q.dir.files)
		}
	}
	maps.DeleteFunc(u.queues, func(_ string, q *queue) bool { return retired[q] })
	for cluster, known := range u.router.known {
		u.router.known[cluster] = slices.DeleteFunc(slices.Clone(known), func(q *queue) bool { return retired[q] })
	}
	for _, q := range u.queues {
		q.forgetStandIns(retired)
	}
	u.retirement.isRunning = len(departed) > 0
	return detached, u.retirement.isRunning
}

// retire ends the queue and adds its counters to r, unless the queue is still in use.
func (q *queue) retire(r *retirement) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	isBusy := q.loaded+q.pendingClaims+q.schedule.FilesInFlight() > 0
	if isBusy || time.Since(q.collector.unlistedSince) < retireAfter {
		return false
	}
	if q.dir != nil && !q.dir.files.Detach() {
		return false
	}
	r.totals.merge(&q.totals)
	r.processed += q.retention.processed
	r.discarded += q.retention.discarded
	close(q.retired)
	return true
}

// addHolders adds the collectors that have files of a queue to a set.
func (q *queue) addHolders(holding map[*queue]bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, h := range q.retention.holders {
		if len(h.files)+h.moving > 0 || h.querying {
			holding[h.to] = true
		}
	}
}

// forgetStandIns replaces the lists, because their readers do not keep the mutex.
func (q *queue) forgetStandIns(retired map[*queue]bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.retention.holders = slices.DeleteFunc(slices.Clone(q.retention.holders), func(h *holder) bool { return retired[h.to] })
	q.standIns.forgetLocked(retired)
}

// holderNamed returns the queue of the collector in a record.
func (u *Uploader) holderNamed(cluster fsm.ClusterName, r jobRecord) *queue {
	u.mu.Lock()
	defer u.mu.Unlock()
	q := u.queueLocked(cluster, r.Holder)
	u.assumeDepartedLocked(q, r.Node)
	return q
}

// assumeDepartedLocked treats a collector that the table lacks as a departed worker. It may have left before this run.
func (u *Uploader) assumeDepartedLocked(q *queue, node string) {
	if q.queryTarget().listed {
		return
	}
	q.updateCollector(func(c *collector) {
		c.unlist(u.router.Table.Clusters[q.cluster], time.Now())
		c.node = cmp.Or(c.node, node)
	})
	q.worker.assumeWorker()
	u.startRetiringLocked()
}
