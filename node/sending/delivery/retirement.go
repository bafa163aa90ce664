package delivery

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file removes the empty queues of workers that have left the table.

// retireAfter is how long the queue of a departed worker stays at least. Every claim or move that has chosen it has ended by then.
const retireAfter = 30 * time.Second

// retirement removes the empty queues of workers that have left the table, because a pool may see any number of them.
// Uploader.mu guards it.
type retirement struct {
	isRunning bool   // retireLoop runs
	totals    Totals // of the removed queues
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
		kind := q.worker.currentKind()
		mayBeWorker := !q.attached() || u.router.hasWorkers(q.cluster)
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
