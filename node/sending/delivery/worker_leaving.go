package delivery

import (
	"context"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file returns the files of a worker that is draining or has left the table to the unassigned queue.
// They keep their file ids.

// The reasons of these moves in the history.
const (
	reasonWorkerLeft     = "the worker has left the table"
	reasonWorkerDraining = "the worker is draining"
)

// hasLeft reports whether the collector is a worker that has left the table, and whose files may move.
func (t queryTarget) hasLeft() bool { return t.isWorker && t.failsOver && !t.listed }

// isDeparted reports whether takeBack handles the holder's files. Its failed files stay, so that an operator can list and
// retry them.
func (h *holder) isDeparted() bool {
	return h.target.hasLeft() && !slices.ContainsFunc(h.files, (*retainedFile).Fixed)
}

func isUnfinished(f *retainedFile) bool { return f.state().State != spool.ProcessingFailed }

// takeBack moves the files of a queue that wait for departed or full workers to the unassigned queue.
// The caller must hold workMu.
func takeBack(q *queue) {
	q.mu.Lock()
	mayMove := q.pause.OK() && !q.failover.isDelayedLocked(time.Now()) && !q.env.closing.Load()
	hasDeparted := slices.ContainsFunc(q.retention.holders, func(h *holder) bool { return h.isDeparted() && len(h.files) > h.failed })
	q.mu.Unlock()
	if !mayMove {
		return
	}
	if hasDeparted {
		takeBackRetained(q)
	}
	if q.queryTarget().hasLeft() {
		takeBackUnsent(q)
	}
	unassign(q)
}

func takeBackRetained(q *queue) {
	q.uploader.losses.record(q, func(h *holder) bool { return h.isDeparted() && !h.target.isDraining })
	mayMove := func(h *holder, f *retainedFile) bool {
		return h.target.hasLeft() && h.distrust == "" && isUnfinished(f)
	}
	for _, b := range selectBatches(q, mayMove) {
		release, err := b.reserve(false)
		if err != nil {
			return
		}
		b.returnToUnassigned(b.files, func(*retainedFile) bool { return true }, reasonWorkerLeft)
		release()
	}
}

func takeBackUnsent(q *queue) {
	q.mu.Lock()
	files := q.schedule.Remove(func(f *file, _ bool) bool { return f.mobility() != immobile })
	q.mu.Unlock()
	if len(files) == 0 {
		return
	}
	recordFirstIDs(q, itemsOf(slices.DeleteFunc(slices.Clone(files), func(f *file) bool { return !f.inDoubt() })))
	q.failover.move(files, "", false)
}

func recordFirstIDs(q *queue, items []outbox.Item) {
	if err := q.dir.files.RecordFirstIDs(items); err != nil {
		q.env.cfg.Logger.Warn("cannot record the ids of moved files, so they get new file ids", "queue", q.name, "err", err)
	}
}

// returnToUnassigned moves reserved files to the unassigned queue, and reports whether all have moved.
// The others wait in their queue.
func (b *jobBatch) returnToUnassigned(files []*retainedFile, isDuplicate func(*retainedFile) bool, reason string) bool {
	if len(files) == 0 {
		return true
	}
	q := b.queue
	items := b.reclaim(files)
	recordFirstIDs(q, items)
	for i, f := range files {
		items[i].Note = &file{duplicate: isDuplicate(f), wasUnread: !isDuplicate(f)}
	}
	unassigned, err := q.env.outbox.Queue(outbox.QueueName(string(q.cluster), ""))
	if err != nil {
		q.dir.setFault(opMove, err)
		q.dir.files.Return(items...)
		return len(items) == 0
	}
	moved, left, err := q.env.events.move(context.WithoutCancel(q.env.ctx), q.dir.files, unassigned, items, reason)
	unassigned.Return(moved...)
	q.uploader.attach(unassigned)
	q.dir.setFault(opMove, err)
	q.dir.files.Return(left...)
	return len(moved) == len(items)
}

// startGiveBack takes the waiting files from a draining worker, unless that has just happened.
func (w *worker) startGiveBack(queues []*queue, action spool.WorkerAction) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.refill.isGivingBack || time.Now().Before(w.refill.giveBackAt) {
		return
	}
	w.refill.isGivingBack = true
	w.env.requests.Add(1) // Close waits for it
	w.env.spawn(func() {
		defer w.env.requests.Add(-1)
		mayMove := func(h *holder, f *retainedFile) bool {
			isDonor := h.to == w.queue && h.target.failsOver && !h.target.paused
			return isDonor && isUnfinished(f) && !f.Fixed()
		}
		for _, q := range queues {
			for _, b := range selectBatches(q, mayMove) {
				w.giveBack(b, action)
			}
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.refill.isGivingBack = false
		w.refill.giveBackAt = time.Now().Add(drainingPause)
	})
}

// giveBack has the steps of a move, with the unassigned queue as the taker. The sender's copy must be intact,
// because it becomes the only one.
func (w *worker) giveBack(b *jobBatch, action spool.WorkerAction) {
	release, err := b.reserve(false)
	if err != nil {
		return
	}
	defer release()
	if len(b.files) == 0 {
		return
	}
	defer w.sendFollowUps()
	states, err := w.act(action, keysOf(b.idsOf(b.files)))
	if err != nil {
		w.addFollowUps(spool.WorkerRestore, b.idsOf(b.files))
		return
	}
	var withdrawn []*retainedFile
	wasBegun := map[*retainedFile]bool{}
	for i, f := range b.files {
		if states[i].State.Withdrawn() {
			withdrawn = append(withdrawn, f)
			wasBegun[f] = states[i].State != spool.ProcessingWithdrawn
		}
	}
	intact, _ := intactFiles(w.env.ctx, b, withdrawn) // the worker keeps the others
	damaged := slices.DeleteFunc(withdrawn, func(f *retainedFile) bool { return slices.Contains(intact, f) })
	w.addFollowUps(spool.WorkerRestore, b.idsOf(damaged))
	followUp := spool.WorkerRemove
	if hasMovedAll := b.returnToUnassigned(intact, func(f *retainedFile) bool { return wasBegun[f] }, reasonWorkerDraining); !hasMovedAll {
		followUp = spool.WorkerRestore
	}
	w.addFollowUps(followUp, b.idsOf(intact))
}

// isLeaving reports whether the worker is limited and drains.
func (v workerView) isLeaving() bool { return v.IsLimited() && v.IsDraining }

// givesBack reports whether startGiveBacks takes the files with this reach from the worker. A move would keep the worker
// waiting for the taker, which may be vanishing too.
func (v workerView) givesBack(reach balance.Reach) bool {
	return v.isLeaving() && (reach == balance.Unread || reach == balance.Retries)
}

// startGiveBacks empties the limited workers that drain.
func startGiveBacks(cl clusterView, views []workerView) {
	for i, v := range views {
		isReachable := v.isCurrent && !v.respondingSince.IsZero() && !v.hasFollowUps
		hasWaiting := v.held > 0 && v.Unread+v.Retrying > 0
		if !v.isLeaving() || !isReachable || !hasWaiting {
			continue
		}
		action := spool.WorkerWithdraw
		if v.Retrying > 0 {
			action = spool.WorkerWithdrawRetries
		}
		cl.listed[i].worker.startGiveBack(cl.known, action)
	}
}
