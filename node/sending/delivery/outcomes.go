package delivery

import (
	"maps"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Outcomes counts how the retained files of one cluster have ended since the uploader was opened. A file that fails and
// then succeeds counts for both.
type Outcomes struct {
	Processed, Failed, Discarded uint64
	Times                        spool.DeliveryTimes // from the claim of each processed file until its holder has reported it
}

// outcomeCounter counts by cluster, so that its size does not depend on the collectors. It is safe for concurrent use.
type outcomeCounter struct {
	mu        sync.Mutex
	byCluster map[fsm.ClusterName]Outcomes
}

// count counts the new states of a holder's files.
func (c *outcomeCounter) count(h *holder, changes []stateChange, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := c.byCluster[h.to.cluster]
	for _, change := range changes {
		switch change.to.State {
		case spool.ProcessingDone:
			sum.Processed++
			sum.Times.Add(now.Sub(h.from.files.ItemOf(&change.file.RetainedFile).Since))
		case spool.ProcessingFailed:
			sum.Failed++
		case spool.ProcessingDiscarded:
			sum.Discarded++
		}
	}
	if c.byCluster == nil {
		c.byCluster = map[fsm.ClusterName]Outcomes{}
	}
	c.byCluster[h.to.cluster] = sum
}

func (c *outcomeCounter) snapshot() map[fsm.ClusterName]Outcomes {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.byCluster)
}

// Outcomes returns the outcomes of each cluster that has been asked for any.
func (u *Uploader) Outcomes() map[fsm.ClusterName]Outcomes { return u.events.ended.snapshot() }

// NamedClusters returns the clusters that the current rules name, or nil if they are not known in advance.
func (u *Uploader) NamedClusters() []fsm.ClusterName { return u.routes().Rules.Named() }
