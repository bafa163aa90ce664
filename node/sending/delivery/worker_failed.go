package delivery

import (
	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
)

// EachFailedAtWorkers calls visit with the size of each retained file that is a dead letter at a worker of a cluster. It
// reports whether the cluster is known to have a worker. It never waits for the disk, and visit must not block.
func (u *Uploader) EachFailedAtWorkers(cluster fsm.ClusterName, visit func(size int64)) (hasWorkers bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, q := range u.queues {
		if q.cluster != cluster {
			continue
		}
		target := q.queryTarget()
		hasWorkers = hasWorkers || (target.listed && target.isWorker)
		q.retention.eachFailedAtWorkers(visit)
	}
	return hasWorkers
}

func (rt *retention) eachFailedAtWorkers(visit func(size int64)) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	for _, h := range rt.holders {
		if h.failed == 0 || !h.target.isWorker {
			continue
		}
		for _, f := range h.files {
			if f.state().State == spool.ProcessingFailed {
				visit(f.Size())
			}
		}
	}
}
