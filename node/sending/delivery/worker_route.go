package delivery

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
)

// shareWait is how long unassigned files wait for the workers whose share they are. After that, a worker with a slow
// link leaves its share to the others.
const shareWait = time.Second

// chooseInModeOne returns the collector for the next of some files, and how many of them it may get. It returns nil if
// they must stay unassigned. since is when that wait began. See [queue.capacity] for bulk.
func (r *router) chooseInModeOne(queues []*queue, files int, since time.Time, bulk bool) (q *queue, capacity int) {
	now := time.Now()
	candidates, views := r.availableWorkers(queues, now)
	if len(candidates) == 0 {
		return leastFull(r.preferOtherNodes(queues), bulk)
	}
	candidates, workers := withRoom(candidates, views)
	for _, s := range balance.Shares(workers, files) {
		q := candidates[s.Worker]
		capacity, _ := q.capacity(now, bulk, false)
		if s.Files > 0 || now.Sub(since) < shareWait {
			capacity = min(capacity, s.Files)
		}
		if bulk {
			capacity = min(capacity, balance.Portion(workers, s.Worker, files))
		}
		if w := workers[s.Worker]; w.IsLimited() {
			capacity = min(capacity, w.Room())
		}
		if capacity > 0 {
			return q, capacity
		}
	}
	return nil, 0
}

// chooseForUrgent returns the collector for urgent files in mode one, and how many it may get at a time. It returns nil
// if none is healthy and below its limit.
func (r *router) chooseForUrgent(queues []*queue) (q *queue, capacity int) {
	candidates, views := r.availableWorkers(queues, time.Now())
	if len(candidates) == 0 {
		return forUrgent(r.preferOtherNodes(queues)), schedule.MaxBatchFiles
	}
	candidates, workers := withRoom(candidates, views)
	if len(candidates) == 0 {
		return nil, 0
	}
	best := balance.Shares(workers, 1)[0].Worker
	if workers[best].IsLimited() {
		return candidates[best], min(workers[best].Room(), schedule.MaxBatchFiles)
	}
	return candidates[best], schedule.MaxBatchFiles
}

// availableWorkers returns the healthy collectors of a cluster, starting at a random one to break ties. It returns none
// unless the cluster consists of workers, because the counts of other collectors are unknown.
func (r *router) availableWorkers(queues []*queue, now time.Time) (candidates []*queue, views []workerView) {
	if len(queues) == 0 || r.balancers[queues[0].cluster] == nil {
		return nil, nil
	}
	first := rand.IntN(len(queues))
	for _, q := range slices.Concat(queues[first:], queues[:first]) {
		if !q.acceptsUrgent() {
			continue
		}
		v := q.worker.view(now)
		if v.kind == kindOther {
			return nil, nil
		}
		v.IsLocal = r.RetainingHere[q.id]
		candidates = append(candidates, q)
		views = append(views, v)
	}
	return candidates, views
}
