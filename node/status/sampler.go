package status

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
)

// Interval is the time between two samples.
const Interval = 5 * time.Second

// Snapshot is the state of a node at one moment. A published Snapshot is shared and must not be modified.
type Snapshot struct {
	Status httpapi.Status
	Spools []httpapi.Spool
	Sites  []httpapi.Site // empty unless the node is a member
	Issues []health.Issue // of the node, its spools and its network
	// View renders the Issues and Problems. The conditions in the other fields are rendered already.
	View display.View

	bytes byteCounters

	// The Sampler sets the remaining fields.

	Time time.Time
	// Problems follows the issues and the sites over time, by cause. A problem has ended when it is no
	// longer listed.
	Problems map[string]Problem

	outdated chan struct{}
}

// Outdated returns a channel that is closed when the next snapshot has been published.
func (s *Snapshot) Outdated() <-chan struct{} { return s.outdated }

// NameOf returns the name of the collector of a queue or inbox, or "".
func (s *Snapshot) NameOf(p health.Subject) string {
	switch p.Kind {
	case health.KindQueue:
		return s.View.Names().OfQueue(p.Name)
	case health.KindInbox:
		return s.View.Names().Name(p.Name)
	}
	return ""
}

// Sampler publishes a node's snapshots. It never waits for a reader. Safe for concurrent use.
type Sampler struct {
	compute func() Snapshot

	sampling sync.Mutex // held during a sample, so that snapshots are published in order
	latest   atomic.Pointer[Snapshot]
}

// NewSampler returns a Sampler. compute returns the node's current state, and must not wait for a disk.
func NewSampler(compute func() Snapshot) *Sampler { return &Sampler{compute: compute} }

// Loop takes a sample at once and then at every Interval, until ctx ends. An inbox relies on these
// samples to detect a hung disk.
func (s *Sampler) Loop(ctx context.Context) {
	tick := time.NewTicker(Interval)
	defer tick.Stop()
	for {
		s.Sample()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// Sample computes a snapshot, publishes it and returns it.
func (s *Sampler) Sample() *Snapshot {
	s.sampling.Lock()
	defer s.sampling.Unlock()
	next := s.compute()
	next.Time = time.Now()
	next.outdated = make(chan struct{})
	next.Problems = advance(s.problems(), next.Time, next.allIssues())
	if previous := s.latest.Swap(&next); previous != nil {
		close(previous.outdated)
	}
	return &next
}

// Latest returns the last published snapshot. It takes a sample only if there has been none.
func (s *Sampler) Latest() *Snapshot {
	if latest := s.latest.Load(); latest != nil {
		return latest
	}
	return s.Sample()
}

// Follow calls observe with the latest snapshot and then with each new one, until ctx ends. It skips the
// snapshots that become outdated while observe runs.
func (s *Sampler) Follow(ctx context.Context, observe func(*Snapshot)) {
	for {
		snapshot := s.Latest()
		observe(snapshot)
		select {
		case <-ctx.Done():
			return
		case <-snapshot.Outdated():
		}
	}
}

// withSince returns the issue with Since set to the first sample of its cause, unless the source has set
// Since. Since stays zero for a cause that has not been sampled yet.
func (s *Sampler) withSince(issue health.Issue) health.Issue {
	if issue.Since.IsZero() {
		issue.Since = s.problems()[issue.Cause].present.first
	}
	return issue
}

func (s *Sampler) problems() map[string]Problem {
	if latest := s.latest.Load(); latest != nil {
		return latest.Problems
	}
	return nil
}
