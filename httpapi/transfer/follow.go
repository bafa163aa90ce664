package transfer

import (
	"context"
	"math"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// This file holds both ends of the request that a worker holds until it has news; see [spool.Follow].

const pathFollow spool.WorkerAction = "follow"

const (
	headerAwait = "Relay-Await"
	headerHold  = "Relay-Hold"
	headerOrder = "Relay-Order"
	// maxAskingHold applies while a job asks, which the sender may not know yet.
	maxAskingHold = time.Second
	// A held request compares the load after a tenth of the time for which that has not changed, within these bounds.
	minHoldPause = 10 * time.Millisecond
	maxHoldPause = 500 * time.Millisecond
)

// Follow implements [link.Link.Follow]. The request is safe for every kind of collector.
func (c *Client) Follow(ctx context.Context, to link.Endpoint, cluster string, f spool.Follow) (spool.WorkerReport, error) {
	req := c.newRequest(methodAsk, to, string(pathFollow))
	if f.Order != "" {
		req.Header.Set(headerOrder, string(f.Order))
	}
	if f.Hold > 0 {
		req.Header.Set(headerAwait, f.Known.Fingerprint())
		req.Header.Set(headerHold, strconv.FormatInt(f.Hold.Milliseconds()+1, 10))
	}
	report, err := c.askWorker(ctx, req, to, cluster, f.Keys, f.Hold)
	switch {
	case !isDeclined(err):
		return report, err
	case f.Order != "":
		return c.orderAtFormerWorker(ctx, to, cluster, f)
	}
	return c.followFormerWorker(ctx, to, cluster, f)
}

// follow responds to a [spool.Follow] without an order. Only its arrival renews the leases of the files. If the response is
// lost, the sender counts the worker's silence from a time before the end of the hold.
func (c *Collector) follow(r *http.Request, keys []string) (report spool.WorkerReport, err error) {
	var states []spool.Processing
	if len(keys) > 0 && actionOf(r) == pathFollow {
		if states, err = statesIn(c.cfg.Inbox(), keys); err != nil {
			return report, err
		}
	}
	hasLeft := func(p spool.Processing) bool { return p.State.Final() || p.State == spool.ProcessingUnknown }
	hasWaited := false
	if !slices.ContainsFunc(states, hasLeft) {
		hasWaited = c.hold(r)
	}
	if err := r.Context().Err(); err != nil { // the worker must not conclude that the sender knows the outcomes
		return report, err
	}
	if hasWaited || states == nil {
		return c.cfg.Worker.Inspect(keys)
	}
	report, err = c.cfg.Worker.Inspect(nil)
	report.States = states
	return report, err
}

// hold waits while the worker has the load that a request names. A job that begins to ask for its sender ends the wait too.
func (c *Collector) hold(r *http.Request) (hasWaited bool) {
	known := r.Header.Get(headerAwait)
	if known == "" {
		return false
	}
	limit := spool.MaxHold
	if ms, err := strconv.ParseUint(r.Header.Get(headerHold), 10, 32); err == nil {
		limit = min(limit, time.Duration(ms)*time.Millisecond)
	}
	began := time.Now()
	unchangedSince := c.awaited.since(known)
	asking := math.MaxInt
	for ; !c.isClosing(); hasWaited = true {
		load, ok := c.cfg.Worker.Load()
		if !ok || load.Fingerprint() != known || load.Asking > asking {
			break
		}
		asking = load.Asking
		if asking > 0 {
			limit = min(limit, maxAskingHold)
		}
		pause := min(limit-time.Since(began), maxHoldPause, max(minHoldPause, time.Since(unchangedSince)/10))
		if pause <= 0 || !await.Sleep(r.Context(), pause) {
			break
		}
	}
	return hasWaited
}

// awaitedLoad is the last load that a held request has named. It is safe for concurrent use.
type awaitedLoad struct {
	mu          sync.Mutex
	fingerprint string
	first       time.Time
}

// since returns since when the requests have been naming a load.
func (a *awaitedLoad) since(fingerprint string) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.fingerprint != fingerprint {
		a.fingerprint = fingerprint
		a.first = time.Now()
	}
	return a.first
}

func (c *Collector) isClosing() bool { return c.cfg.IsClosing != nil && c.cfg.IsClosing() }
