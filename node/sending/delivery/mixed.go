package delivery

import (
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// NonWorkers returns the active collectors that lack the option worker, although another active collector of their
// cluster has it. Such a collector ends the balancing of its cluster. The result follows the collectors' last responses.
func (u *Uploader) NonWorkers() (all []fsm.Collector) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for name := range u.router.balancers {
		if cluster := u.router.Table.Clusters[name]; cluster.Mode == fsm.ModeOne {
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
			kind := q.worker.view(time.Now()).kind
			byKind[kind] = append(byKind[kind], c)
		}
	}
	if len(byKind[kindWorker]) == 0 {
		return nil
	}
	return byKind[kindOther]
}
