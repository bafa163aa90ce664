package receiving

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// maxOpenOutcomes bounds the files that a worker remembers. A sender that retains nothing never asks for an outcome.
const maxOpenOutcomes = 1 << 12

// ReportTime is how long a stopping worker waits for a sender that does not ask for the outcome of its job, take it back,
// or confirm an outcome.
const ReportTime = 10 * time.Second

// harmlessReturns is how often a sender may restore a file before the worker assumes that the sender cannot take it. A sender
// also restores a file after a lost response or a failed move.
const harmlessReturns = 2

// openOutcomes has the files of a worker whose senders have not been told how they ended. A sender repeats such a job
// if the worker leaves the table. The zero value is ready to use. Safe for concurrent use.
type openOutcomes struct {
	mu   sync.Mutex
	keys map[string]string // the idempotency keys, by their bare form
	// returned counts, by bare key, how often a sender has tried to take a file and has left it here. A sender does that if its
	// own copy is damaged.
	returned map[string]int
	// reportedAt has the time at which an outcome was last reported to each outbox, until it sends [spool.JobRelease].
	reportedAt map[spool.SpoolID]time.Time
}

func (o *openOutcomes) published(p inbox.Publication) {
	key := spool.BareKey(p.ID)
	if _, err := spool.ParseID(key); err != nil { // not from an outbox
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.keys == nil {
		o.keys = map[string]string{}
	}
	if len(o.keys) < maxOpenOutcomes {
		o.keys[key] = p.ID
	}
}

// answered records the response to a sender's query.
func (o *openOutcomes) answered(keys []string, states []spool.Processing) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, p := range states {
		if isUnfinished(p) || p.State == spool.ProcessingOutputPending {
			continue
		}
		key := spool.BareKey(keys[i])
		isNewFailure := p.State == spool.ProcessingFailed && o.keys[key] != "" // a sender keeps asking for a failed job
		if p.State.Final() || isNewFailure {
			o.reportLocked(key)
		}
		delete(o.keys, key)
		delete(o.returned, key)
	}
}

func (o *openOutcomes) reportLocked(key string) {
	id, err := spool.ParseID(key)
	if err != nil { // no other sender repeats a job
		return
	}
	if o.reportedAt == nil || len(o.reportedAt) >= maxOpenOutcomes {
		o.reportedAt = map[spool.SpoolID]time.Time{}
	}
	o.reportedAt[id.Spool] = time.Now()
}

// released records that the outboxes of the keys have received all outcomes.
func (o *openOutcomes) released(keys []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, key := range keys {
		if id, err := spool.ParseID(spool.BareKey(key)); err == nil {
			delete(o.reportedAt, id.Spool)
		}
	}
}

// countUnreleased counts the outboxes that may not have received an outcome.
func (o *openOutcomes) countUnreleased() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.reportedAt, func(_ spool.SpoolID, at time.Time) bool { return time.Since(at) >= ReportTime })
	return len(o.reportedAt)
}

func isUnfinished(p spool.Processing) bool {
	return p.State == spool.ProcessingPending || p.State.Withdrawn()
}

// restored records that a sender has returned files to the inbox.
func (o *openOutcomes) restored(keys []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.keys == nil {
		o.keys = map[string]string{}
	}
	if o.returned == nil {
		o.returned = map[string]int{}
	}
	for _, key := range keys {
		if len(o.returned) < maxOpenOutcomes {
			o.returned[spool.BareKey(key)]++
			o.keys[spool.BareKey(key)] = key
		}
	}
}

func (o *openOutcomes) returnsOf(key string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.returned[spool.BareKey(key)]
}

// BeginLeaving makes the inboxes with max_unfinished reject every new file, because a drain does not stop the files that a
// sender has already assigned. It also resets [Jobs.Returned], because an earlier move may have failed for a harmless reason.
func (in *Inboxes) BeginLeaving() {
	for _, r := range in.all() {
		r.isLeaving.Store(true)
		r.outcomes.forgetReturned()
	}
}

func (o *openOutcomes) forgetReturned() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.returned = nil
}

func (o *openOutcomes) all() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Values(o.keys))
}

// Jobs counts the files of a node's workers that keep it from leaving without a repeat.
type Jobs struct {
	Receiving  int // are being uploaded
	Unfinished int // are unread, run, or wait for a retry
	Sending    int // have results that are still in the outbox
	Unreported int // have ended, and their senders have not asked yet
	Withdrawn  int // their senders are taking them back
	Returned   int // their senders could not take them back, so this may be their only intact copy
	// Unreleased counts outboxes, not files. Each has got an outcome within ReportTime, and has not confirmed it.
	Unreleased int
}

// Jobs counts the files of the inboxes with the option worker. It reads the disks.
func (in *Inboxes) Jobs() (total Jobs, _ error) {
	for _, r := range in.all() {
		if !r.cfg.Worker {
			continue
		}
		jobs, err := unlessStalled(&r.monitor, func() (Jobs, error) { return r.countJobs(in.cfg.NodeID) })
		if err != nil {
			return total, err
		}
		total.Receiving += jobs.Receiving
		total.Unfinished += jobs.Unfinished
		total.Sending += jobs.Sending
		total.Unreported += jobs.Unreported
		total.Withdrawn += jobs.Withdrawn
		total.Returned += jobs.Returned
		if r.cache != nil { // last, so that an outcome that is reported meanwhile is not missed
			total.Unreleased += r.outcomes.countUnreleased()
		}
	}
	return total, nil
}

func (r *role) countJobs(nodeID string) (jobs Jobs, _ error) {
	jobs.Receiving = r.inbox.Load().Receiving() // first, so that a file that is published meanwhile is not missed
	left, err := r.countLeft(nodeID)
	if err != nil {
		return jobs, err
	}
	jobs.Unfinished = left.unread + left.taken
	keys := r.outcomes.all()
	states, err := r.inbox.Load().StatesWithOutputs(keys)
	pending := 0
	for i, p := range states {
		returns := r.outcomes.returnsOf(keys[i])
		switch {
		case p.State.Withdrawn() && returns <= harmlessReturns:
			jobs.Withdrawn++
		case isUnfinished(p) && returns > 0:
			jobs.Returned++
		case p.State == spool.ProcessingOutputPending:
			jobs.Sending++
		case p.State.Final(), p.State == spool.ProcessingFailed:
			jobs.Unreported++
		case p.State == spool.ProcessingPending:
			pending++
		}
	}
	jobs.Unfinished = max(jobs.Unfinished, pending) // a job whose results leave during the count is only pending
	return jobs, err
}
