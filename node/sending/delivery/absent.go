package delivery

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// This file has the rules for jobs whose workers are absent.

// AwaitsWorker reports whether a cluster is a pool in which no worker takes new files. Its files are then claimed for the
// unassigned queue, where they age and can be cancelled like any other job.
func (r Routes) AwaitsWorker(name fsm.ClusterName) bool {
	cl := r.Table.Clusters[name]
	takesFiles := func(c fsm.Collector) bool { return c.State != fsm.StateDraining }
	if cl.Mode != fsm.ModeOne || slices.ContainsFunc(cl.Collectors, takesFiles) {
		return false
	}
	return r.Table.InvitesWorkers(name) || slices.Contains(r.Pools, name)
}

// silentSinceLocked returns since when a worker that has unfinished files of the queue has not responded, or zero. The
// age of those files says nothing, because a job may run for hours.
func (rt *retention) silentSinceLocked() (since time.Time) {
	for _, h := range rt.holders {
		hasUnfinished := len(h.files) > h.failed+h.behind
		isSilent := h.target.isWorker && h.target.acceptsQueries() && h.failures > 0
		if !hasUnfinished || !isSilent {
			continue
		}
		if since.IsZero() || h.failingSince.Before(since) {
			since = h.failingSince
		}
	}
	return since
}
