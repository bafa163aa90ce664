package delivery

import (
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
)

// slotsInterest is how long a call of [Uploader.FreeSlots] keeps the polls of a cluster's workers going.
const slotsInterest = 10 * time.Second

// FreeSlots returns the number of further files that the workers of a cluster would begin at once. Files of this outbox
// that are on their way, or that wait at another worker, count against it. It is 0 if the cluster is no pool of workers.
//
// The first result after a pause may be 0, because the call only starts the polls. It never waits for the disk.
func (u *Uploader) FreeSlots(cluster fsm.ClusterName) int {
	u.mu.Lock()
	b := u.router.balancers[cluster]
	u.mu.Unlock()
	if b == nil {
		return 0
	}
	now := time.Now()
	b.slotsAskedAt.Store(&now)
	u.wakeBalancer(cluster)
	cl := u.clusterView(cluster)
	views, _ := cl.views(now)
	free := -cl.unassigned
	for _, v := range views {
		switch {
		case v.kind == kindOther, !cl.isModeOne:
			return 0
		case v.isCurrent && v.isHealthy:
			free += v.FreeSlots()
		}
		if mayMove := v.State != balance.Unsure; mayMove {
			free -= min(v.held+v.Unsent, v.Waiting())
		}
	}
	return max(0, free)
}
