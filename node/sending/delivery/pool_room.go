package delivery

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
)

// This file says which collectors of a cluster in mode one have room for files.

// hasWorkers reports whether a worker of a cluster has responded, and its files are not bound to it by an order.
func (r *router) hasWorkers(cluster fsm.ClusterName) bool {
	p := r.pools[cluster]
	return p != nil && p.hasWorkers.Load() && !r.ordered
}

// chooseInModeOne returns the collector for the next of some files, and how many of them it may get. It returns nil if
// they must stay unassigned. See [queue.capacity] for bulk.
func (r *router) chooseInModeOne(queues []*queue, files int, bulk bool) (q *queue, capacity int) {
	now := time.Now()
	candidates, workers := r.availableWorkers(queues, now)
	if len(candidates) == 0 {
		return leastFull(r.withoutFull(r.preferOtherNodes(queues), now), bulk)
	}
	for _, s := range balance.Assign(workers, files) {
		q := candidates[s.Worker]
		if capacity, _ := q.capacity(now, bulk, false); capacity > 0 {
			return q, min(capacity, s.Jobs)
		}
	}
	return nil, 0
}

// chooseForUrgent returns the collector for urgent files in mode one, and how many it may get at a time. It returns nil
// if none is healthy and has capacity.
func (r *router) chooseForUrgent(queues []*queue) (q *queue, capacity int) {
	now := time.Now()
	candidates, workers := r.availableWorkers(queues, now)
	if len(candidates) == 0 {
		return forUrgent(r.withoutFull(r.preferOtherNodes(queues), now)), schedule.MaxBatchFiles
	}
	shares := balance.Assign(workers, 1)
	if len(shares) == 0 {
		return nil, 0
	}
	return candidates[shares[0].Worker], shares[0].Jobs
}

// availableWorkers returns the healthy collectors of a cluster, starting at a random one to break ties. It returns none
// unless the cluster consists of workers, because the counts of other collectors are unknown.
func (r *router) availableWorkers(queues []*queue, now time.Time) (candidates []*queue, workers []balance.Worker) {
	if len(queues) == 0 || !r.hasWorkers(queues[0].cluster) {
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
		workers = append(workers, v.Worker)
	}
	return candidates, workers
}

// withoutFull returns the collectors, except for healthy workers that are full.
func (r *router) withoutFull(queues []*queue, now time.Time) []*queue {
	if len(queues) == 0 || !r.hasWorkers(queues[0].cluster) {
		return queues
	}
	return slices.DeleteFunc(slices.Clone(queues), func(q *queue) bool { return q.worker.view(now).isFull() })
}

// FreeSlots returns the number of further files that the workers of a cluster would begin at once. Files of this outbox
// that are on their way, or that wait at another worker, count against it. It is 0 if the cluster is no pool of workers.
//
// The first result after a pause may be 0, because the call only makes the pool follow its workers. It never waits for
// the disk.
func (u *Uploader) FreeSlots(cluster fsm.ClusterName) int {
	cl := u.clusterView(cluster)
	if !cl.sharesJobs || len(cl.listed) == 0 {
		return 0
	}
	return cl.listed[0].worker.pool.freeSlots(cl)
}

func (p *pool) freeSlots(cl clusterView) int {
	now := time.Now()
	p.mu.Lock()
	p.slotsAskedAt = now
	p.mu.Unlock()
	p.wakeIfAsleep()
	views, _ := cl.views(now)
	free := -cl.unassigned
	for _, v := range views {
		switch {
		case v.kind == kindOther:
			return 0
		case v.isCurrent && v.isHealthy:
			free += v.FreeSlots()
		}
		if mayReturn := v.State != balance.Unsure; mayReturn {
			free -= min(v.held+v.Unsent, v.Waiting())
		}
	}
	return max(0, free)
}

// NonWorkers returns the active collectors that lack the option worker, although another active collector of their
// cluster has it. Such a collector ends the balancing of its cluster. The result follows the collectors' last responses.
func (u *Uploader) NonWorkers() (all []fsm.Collector) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for name := range u.router.pools {
		if cluster := u.router.Table.Clusters[name]; cluster.Mode == fsm.ModeOne && u.router.hasWorkers(name) {
			all = append(all, nonWorkersOf(cluster, u.router.listed[name])...)
		}
	}
	return all
}

// nonWorkersOf is [Uploader.NonWorkers] for one cluster and its queues.
func nonWorkersOf(cluster fsm.Cluster, queues []*queue) []fsm.Collector {
	byKind := map[collectorKind][]fsm.Collector{}
	for _, q := range queues {
		if c, _ := cluster.Collector(q.id); c.State == fsm.StateActive {
			kind := q.worker.currentKind()
			byKind[kind] = append(byKind[kind], c)
		}
	}
	if len(byKind[kindWorker]) == 0 {
		return nil
	}
	return byKind[kindOther]
}
