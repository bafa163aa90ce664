package fleet

import (
	"cmp"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// dropLostWork removes the figures of a silent site's workers once their files are free to move. The senders count those
// files as retained, and the other workers count them when they get them.
func dropLostWork(site *httpapi.Site, table fsm.Table, now time.Time) {
	if !site.Silent {
		return
	}
	for i, inbox := range site.Spools {
		w := inbox.Work
		mayBeInPool := w != nil && w.Urgent // a report has no other sign of the option worker
		if mayBeInPool && isGivenUp(site, fsm.CollectorID(inbox.Name), table, now) {
			site.Spools[i].Work = &httpapi.Work{State: w.State, Urgent: w.Urgent, Outbox: w.Outbox}
		}
	}
}

// isGivenUp reports whether the senders no longer wait for a worker of a silent site.
func isGivenUp(site *httpapi.Site, id fsm.CollectorID, table fsm.Table, now time.Time) bool {
	c, isListed := table.Collector(id)
	if !isListed || c.Node != site.NodeID { // it was removed, or another device has it
		return true
	}
	cluster := table.Clusters[c.Cluster]
	failsOver := cluster.Mode == fsm.ModeOne && cluster.FailoverAfter != fsm.FailoverNever
	return failsOver && now.Sub(site.LastContact) >= cmp.Or(cluster.FailoverAfter, fsm.DefaultFailoverAfter)
}
