package transfer

import (
	"context"
	"math"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// This file holds both ends of a held poll, which a worker answers when its load changes.

const (
	headerAwait = "Relay-Await"
	// maxHold is below the idle timeouts of common proxies.
	maxHold = 25 * time.Second
	// maxAskingHold applies while a job asks, which the sender may not know yet.
	maxAskingHold = time.Second
	// A held poll compares the load after a tenth of the time that it has waited, within these bounds.
	minHoldPause = 10 * time.Millisecond
	maxHoldPause = 500 * time.Millisecond
)

// hold waits while the worker has the load that a request names, for up to maxHold. A job that begins to ask for its
// sender ends the wait too.
func (c *Collector) hold(r *http.Request) {
	known := r.Header.Get(headerAwait)
	if known == "" || actionOf(r) != spool.WorkerInspect {
		return
	}
	began := time.Now()
	asking := math.MaxInt
	for time.Since(began) < maxHold && !c.isClosing() {
		load, ok := c.cfg.Worker.Load()
		if !ok || load.Fingerprint() != known || load.Asking > asking {
			return
		}
		asking = load.Asking
		if asking > 0 && time.Since(began) >= maxAskingHold {
			return
		}
		if !await.Sleep(r.Context(), min(maxHoldPause, max(minHoldPause, time.Since(began)/10))) {
			return
		}
	}
}

func (c *Collector) isClosing() bool { return c.cfg.IsClosing != nil && c.cfg.IsClosing() }

// awaitLoad implements [spool.WorkerAwait].
func (c *Client) awaitLoad(ctx context.Context, to link.Endpoint, cluster, known string) ([]spool.Processing, *spool.Load, error) {
	req := c.newRequest(methodAsk, to, string(spool.WorkerInspect))
	req.Header.Set(headerAwait, known)
	return c.askWith(ctx, req, to, cluster, nil, maxHold+firstByteTimeout)
}
