package sending

import (
	"context"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// verdictWait is how long a request waits for the verdict on a job. A job with a lease gets it at once.
const verdictWait = 20 * time.Millisecond

// resultGate decides whether the results of a job may be sent now. Safe for concurrent use.
type resultGate struct {
	life      context.Context // ends the waits
	jobs      Jobs
	awaitSend func(context.Context, spool.TrackingID) error
	waits     sync.WaitGroup

	mu      sync.Mutex                    // guards pending, and the start of a wait
	pending map[spool.TrackingID]*verdict // the running calls of awaitSend
}

// verdict is one call of awaitSend.
type verdict struct {
	began time.Time
	done  chan struct{}
	err   error // valid after done
}

// allows implements delivery.Config.MaySendResult. A wait for the job's sender goes on in the background.
func (g *resultGate) allows(job spool.TrackingID) bool {
	if isAwaited, _ := g.jobs.AwaitsResults(job); !isAwaited { // Results.Loop drops the result, or reports the error
		return false
	}
	v := g.ask(job)
	if v == nil {
		return false
	}
	select {
	case <-v.done:
		return v.err == nil
	case <-time.After(time.Until(v.began.Add(verdictWait))):
		return false
	}
}

// ask returns the pending verdict on a job, or nil if the node is closing.
func (g *resultGate) ask(job spool.TrackingID) *verdict {
	g.mu.Lock()
	defer g.mu.Unlock()
	if v := g.pending[job]; v != nil || g.life.Err() != nil {
		return v
	}
	v := &verdict{began: time.Now(), done: make(chan struct{})}
	g.pending[job] = v
	g.waits.Go(func() {
		defer close(v.done)
		v.err = g.awaitSend(g.life, job)
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.pending, job)
	})
	return v
}
