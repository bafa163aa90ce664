package ui

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// errTimeout means that a node did not respond in time. The node is hung, or the network drops its
// packets.
var errTimeout = errors.New("request timed out")

// pollResult holds a node's responses to one poll.
type pollResult struct {
	from     *httpapi.Client
	started  time.Time
	at       time.Time // when the poll finished
	err      error     // if not nil, the fields below are invalid
	status   httpapi.Status
	spools   httpapi.Spools
	members  *httpapi.Members  // nil if unavailable, as in a static network
	clusters *httpapi.Clusters // nil if the node has no table yet
}

// pollLoop polls one node until ctx is canceled. After a timeout it retries immediately, once,
// with half the timeout.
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

// pollNode sends four requests concurrently. Status and spools are required. Members and clusters
// are optional.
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
