package send

import (
	"context"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// loadTTL is how long the state of a worker's consumer is used.
	loadTTL = 5 * time.Second
	// maxLoadTime bounds the question before an upload, which reports a collector that does not respond.
	maxLoadTime = 2 * time.Second
)

// workerState is a collector's response to a request for its load.
type workerState struct {
	consumer spool.ConsumerState
	err      error
	at       time.Time
}

func (w workerState) isNoWorker() bool { return codeOf(w.err) == link.CodeNotAcknowledged }

// stateOf asks a collector for its load, unless the last response still holds.
func (s *Sender) stateOf(ctx context.Context, c fsm.Collector) workerState {
	s.mu.Lock()
	w := s.workers[c.ID]
	s.mu.Unlock()
	if w.isNoWorker() || time.Since(w.at) < loadTTL {
		return w
	}
	report, err := s.linkTo(c).Follow(ctx, s.cfg.Cluster, spool.Follow{})
	w = workerState{consumer: report.Load.State, err: err, at: time.Now()}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.workers[c.ID] = w
	return w
}

func (s *Sender) isModeOne() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cluster.Mode == fsm.ModeOne
}

// preferWorking moves the first candidates to the end while they are workers whose consumers are stopped or failing. Only
// an outbox can recall a job, so it would wait there.
func (s *Sender) preferWorking(ctx context.Context, candidates []fsm.Collector) []fsm.Collector {
	if len(candidates) < 2 || !s.isModeOne() {
		return candidates
	}
	ctx, cancel := context.WithTimeout(ctx, maxLoadTime)
	defer cancel()
	first := max(0, slices.IndexFunc(candidates, func(c fsm.Collector) bool {
		consumer := s.stateOf(ctx, c).consumer
		return consumer != spool.ConsumerStopped && consumer != spool.ConsumerFailing
	}))
	return slices.Concat(candidates[first:], candidates[:first])
}

// IsJob reports whether a file has been delivered to a worker of a pool. A worker that does not respond any more counts,
// because only a wait can save its job. The error says that the file may be a job, but that nobody can wait for it.
func (s *Sender) IsJob(ctx context.Context, r Result) (bool, error) {
	if len(r.copies) != 1 || !r.copies[0].receipt.Retain || !s.isModeOne() {
		return false, nil
	}
	w := s.stateOf(ctx, r.copies[0].holder)
	if codeOf(w.err) == link.CodeQueryBlocked {
		return false, attemptError{link.ErrorOf(w.err)}
	}
	return !w.isNoWorker(), nil
}
