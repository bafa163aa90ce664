package ui

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// errSilent says that a node did not answer in time: it hangs, or the network
// drops what is sent to it.
var errTimeout = errors.New("no answer")

// answer is what a node said when it was asked once.
type pollResult struct {
	from     *httpapi.Client
	started  time.Time
	at       time.Time // when it had answered
	err      error     // nil, errSilent, or what went wrong; the rest is then void
	status   httpapi.Status
	spools   httpapi.Spools
	members  *httpapi.Members  // nil when it has none to tell, as in a static network
	clusters *httpapi.Clusters // nil when it does not know them yet
}

// pollLoop asks one node again and again, until ctx ends. After a silence it
// asks once more at once and for half as long.
func (w *Watcher) pollLoop(ctx context.Context, node *httpapi.Client, out chan<- pollResult) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	limit := w.cfg.timeout
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		a := pollNode(ctx, node, limit)
		select {
		case <-ctx.Done():
			return
		case out <- a:
		}
		pause, again := interval, w.cfg.timeout
		if errors.Is(a.err, errTimeout) && limit == w.cfg.timeout {
			pause, again = 0, w.cfg.timeout/2
		}
		limit = again
		timer.Reset(pause)
	}
}

// ask puts all four questions at the same time. Who a node is and what it holds
// must be answered; the rest may be refused.
func pollNode(ctx context.Context, node *httpapi.Client, limit time.Duration) pollResult {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	a := pollResult{from: node, started: time.Now()}
	var members httpapi.Members
	var clusters httpapi.Clusters
	var statusErr, spoolsErr, membersErr, clustersErr error
	var wg sync.WaitGroup
	wg.Go(func() { a.status, statusErr = node.Status(ctx) })
	wg.Go(func() { a.spools, spoolsErr = node.Spools(ctx) })
	wg.Go(func() { members, membersErr = node.Members(ctx) })
	wg.Go(func() { clusters, clustersErr = node.Clusters(ctx, 0, 0) })
	wg.Wait()
	a.at = time.Now()
	a.err = errors.Join(statusErr, spoolsErr)
	if a.err != nil && ctx.Err() != nil {
		a.err = errTimeout
	}
	if membersErr == nil {
		a.members = &members
	}
	if clustersErr == nil {
		a.clusters = &clusters
	}
	return a
}
