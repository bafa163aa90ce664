package delivery

import (
	"cmp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// QueueStatus is a snapshot of one queue: the files for one collector, or the pool of a cluster.
type QueueStatus struct {
	Name      string // "<cluster>@<collector>", or "<cluster>@" for a pool
	Cluster   fsm.ClusterName
	Collector fsm.CollectorID // empty for a pool
	Depth     outbox.Depth    // includes the files in flight
	Condition spool.Condition // its Status is never empty
	// HasDirectory is false until the queue has received its first file.
	HasDirectory bool

	// The remaining fields are zero for a pool.

	State       State
	Routed      bool      // the rules can select the cluster, or their clusters are not known in advance
	Code        string    // code of the collector's last failure; empty if it is healthy
	NextAttempt time.Time // end of the backoff in StateBackoff; may have passed
	InFlight    int       // files
	Limit       int       // requests that may be in flight
	AtLeastOnce bool      // the collector runs bucket-relay for Node.js, which ignores ids
	Totals      Totals
}

// State says whether a queue sends to its collector. Its values appear in the API.
type State string

// The states of a queue. If several apply, the last one is reported.
const (
	StateOK       State = "ok"       // the last attempt succeeded, or none was made
	StateDraining State = "draining" // the collector gets no new files
	StateBackoff  State = "backoff"  // the collector is failing
	StatePaused   State = "paused"   // an operator has paused the queue
	StateGone     State = "gone"     // the collector is not in the table
)

// Status returns the status of every queue and pool, sorted by name. It includes the empty queues
// of collectors that have left the table.
func (u *Uploader) Status() []QueueStatus {
	u.mu.Lock()
	defer u.mu.Unlock()
	named := u.routes.Rules.Named()
	all := make([]QueueStatus, 0, len(u.queues)+len(u.pools))
	for _, q := range u.queues {
		s := q.status()
		s.Routed = len(named) == 0 || slices.Contains(named, q.cluster)
		all = append(all, s)
	}
	for _, p := range u.pools {
		v := p.viewLocked()
		all = append(all, QueueStatus{Name: p.files.Name(), Cluster: p.cluster, Depth: v.Depth, Condition: v.condition(), HasDirectory: true})
	}
	slices.SortFunc(all, func(a, b QueueStatus) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

func (q *queue) status() QueueStatus {
	q.mu.Lock()
	defer q.mu.Unlock()
	v := q.viewLocked()
	s := QueueStatus{
		Name: q.name(), Cluster: q.cluster, Collector: q.id, Depth: v.Depth, Condition: v.condition(), HasDirectory: q.files != nil,
		State: StateOK, Code: q.code, InFlight: q.itemsSending, Limit: q.limitLocked(), AtLeastOnce: q.kind == peerOriginal,
		Totals: q.totals.export(),
	}
	switch {
	case !q.listed:
		s.State = StateGone
	case q.paused.holds():
		s.State = StatePaused
	case q.breaker.open():
		s.State, s.NextAttempt = StateBackoff, q.breaker.until
	case q.draining:
		s.State = StateDraining
	}
	return s
}

func (v view) condition() spool.Condition {
	return spool.Condition{Status: spool.Status(v.status), Reason: v.reason, Remedy: v.remedy, Since: v.since}
}

// FileStatus says why a file is still in its queue.
type FileStatus struct {
	Condition   spool.Condition
	NextAttempt time.Time // zero if no attempt is scheduled
	Attempts    int       // since the node started
	Claimed     time.Time // zero if the file is not loaded into memory
}

// FileStatus returns the status of the file id in the named queue.
func (u *Uploader) FileStatus(queue string, id spool.ID) FileStatus {
	w := u.WaitOf(queue, id)
	return FileStatus{spool.Condition{Status: spool.Status(w.Status), Reason: w.Reason, Remedy: w.Remedy}, w.Next, w.Attempts, w.Since}
}

// Condition reports whether files can be claimed from the outbox.
func (u *Uploader) Condition() spool.Condition {
	if reason := u.Trouble(); reason != "" {
		return spool.Stuck(reason, u.diskRemedy())
	}
	return spool.Condition{Status: spool.StatusOK}
}
