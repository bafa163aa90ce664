package receiving

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// maxOpenOutcomes bounds the files that a worker remembers. A sender that retains nothing never asks for an outcome.
const maxOpenOutcomes = 1 << 12

// ReportTime is how long a stopping worker waits for a sender that does not ask for the outcome of its job, take it back,
// or confirm an outcome.
const ReportTime = 10 * time.Second

// openOutcomes has the files of a worker whose senders have not been told how they ended. A sender repeats such a job
// if the worker leaves the table. The zero value is ready to use. Safe for concurrent use.
type openOutcomes struct {
	mu   sync.Mutex
	keys map[string]string // the idempotency keys, by their bare form
	// kept has the bare keys of the files whose senders have not verified their own copies; see [spool.WorkerKeep].
	kept map[string]bool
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
		if isUnfinished(p) {
			continue
		}
		key := spool.BareKey(keys[i])
		isNewFailure := p.State == spool.ProcessingFailed && o.keys[key] != "" // a sender keeps asking for a failed job
		if p.State.Final() || isNewFailure {
			o.reportLocked(key)
		}
		delete(o.keys, key)
		delete(o.kept, key)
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

func isUnfinished(p spool.Processing) bool { return p.State == spool.ProcessingPending }

// keep implements [spool.WorkerKeep].
func (o *openOutcomes) keep(keys []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.keys == nil {
		o.keys = map[string]string{}
	}
	if o.kept == nil {
		o.kept = map[string]bool{}
	}
	for _, key := range keys {
		if len(o.kept) < maxOpenOutcomes {
			o.kept[spool.BareKey(key)] = true
			o.keys[spool.BareKey(key)] = key
		}
	}
}

func (o *openOutcomes) isKept(key string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.kept[spool.BareKey(key)]
}

// BeginLeaving makes the workers reject every new file, because a drain does not stop the files that a sender has already
// assigned.
func (in *Inboxes) BeginLeaving() {
	for _, r := range in.all() {
		r.isLeaving.Store(true)
	}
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
	Unverified int // their senders are checking their own copies or have found them damaged, so these may be the only ones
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
		total.Unverified += jobs.Unverified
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
	states, err := r.inbox.Load().States(keys)
	if err != nil {
		return jobs, err
	}
	ids := trackingIDs(keys...)
	outputs, err := each.OutputsSince(r.cfg.Spool, ids)
	pending := 0
	for i, p := range states {
		_, hasOutput := outputs[ids[i]]
		switch {
		case isUnfinished(p) && hasOutput:
			jobs.Sending++
		case isUnfinished(p) && r.outcomes.isKept(keys[i]):
			jobs.Unverified++
		case p.State.Final(), p.State == spool.ProcessingFailed:
			jobs.Unreported++
		case p.State == spool.ProcessingPending:
			pending++
		}
	}
	jobs.Unfinished = max(jobs.Unfinished, pending) // a job whose results leave during the count is only pending
	return jobs, err
}
