package sending

import (
	"context"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
)

// resultGate decides whether the results of a job may be sent now. Safe for concurrent use.
type resultGate struct {
	life      context.Context // ends the waits
	jobs      Jobs
	awaitSend func(context.Context, spool.TrackingID) error // see Config.AwaitSend
	waits     sync.WaitGroup

	mu       sync.Mutex
	isAsking map[spool.TrackingID]bool // guarded by mu: the jobs with a wait
}

// allows implements delivery.Config.MaySendResult.
func (g *resultGate) allows(job spool.TrackingID) bool {
	if isAwaited, _ := g.jobs.AwaitsResults(job); !isAwaited { // Results.Loop drops the result, or reports the error
		return false
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	if g.awaitSend(ended, job) == nil {
		return true
	}
	g.ask(job)
	return false
}

// ask waits for the job's sender in the background. Only a wait makes the worker ask, and counts the sender's silence.
func (g *resultGate) ask(job spool.TrackingID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isAsking[job] || g.life.Err() != nil {
		return
	}
	g.isAsking[job] = true
	g.waits.Go(func() {
		_ = g.awaitSend(g.life, job) // the next call of allows gets the verdict
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.isAsking, job)
	})
}
