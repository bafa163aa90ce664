package network

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/fleet"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/retry"
)

// watcher makes the polls of a client node. While nothing changes, they are the node's only traffic:
// each poll carries the heartbeats, and the response has no table. Only the atomic fields are safe for
// concurrent use.
type watcher struct {
	beats *heartbeats
	tag   string                   // of the last table; "" if the next poll must work with any server
	keys  atomic.Pointer[[]string] // the server's network keys, from the last table

	site    string            // the node's id
	base    *httpapi.Clusters // the table that tag identifies
	reports *fleet.Reporter   // nil if the node sends no reports
	guard   *keyring.Guard    // nil in an open network
	hasLeft atomic.Bool       // the node has left, and a report would list it again
	// reconnected is set while a rejected report is repeated on a new connection.
	reconnected bool
	// reportDelay limits the poll that follows a rejected report, because that poll carries none. It is 0
	// after an accepted report.
	reportDelay   time.Duration
	reportBackoff retry.Backoff
}

// poll waits for a table that differs from current, for at most wait. It returns nil and no error if
// there is none, or if the poll must be repeated in its older form.
func (w *watcher) poll(ctx context.Context, c *httpapi.Client, current fsm.Table, wait time.Duration) (*httpapi.Clusters, error) {
	if wait == 0 { // this may be the first poll of a different server
		w.tag = ""
	}
	began := time.Now()
	req := httpapi.Watch{Index: current.Index, Tag: w.tag, Wait: w.beats.keepAlive.Interval(wait), Site: w.site, Base: w.base}
	if wait > 0 {
		w.beats.attach(&req, current)
	}
	w.attachReport(&req)
	got, err := w.watch(ctx, c, req)
	if errors.Is(err, errUrgentReport) {
		w.beats.failed(req, false)
		return nil, nil
	}
	took := time.Since(began)
	if ctx.Err() == nil {
		w.beats.keepAlive.Record("poll", min(took, req.Wait), err == nil)
	}
	if err != nil {
		return nil, w.recordFailure(c, req, err)
	}
	if w.reconnected = false; req.Serial != "" {
		w.reportDelay = 0
		w.reportBackoff.Reset()
	}
	w.beats.recordDelay(took - req.Wait - req.Wait/16) // the server adds up to a sixteenth
	if w.tag = got.Tag; got.Table != nil {
		w.base = got.Table
		w.keys.Store(&got.Table.Keys)
	}
	if got.WantsReport && req.Serial != "" {
		w.reports.Resend()
	}
	return got.Table, nil
}

// errUrgentReport ends a poll, so that the next one can carry a report.
var errUrgentReport = errors.New("the site has an urgent report")

// watch sends a poll. It returns errUrgentReport if it has abandoned the poll for a report.
func (w *watcher) watch(ctx context.Context, c *httpapi.Client, req httpapi.Watch) (httpapi.Watched, error) {
	if req.Serial == "" {
		return c.Watch(ctx, req)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var checker sync.WaitGroup
	checker.Go(func() {
		if w.reports.AwaitUrgent(ctx, time.Now().Add(req.Wait)) {
			cancel(errUrgentReport)
		}
	})
	got, err := c.Watch(ctx, req)
	cancel(nil)
	if checker.Wait(); err != nil && errors.Is(context.Cause(ctx), errUrgentReport) {
		err = errUrgentReport
	}
	return got, err
}

// attachReport lets a poll carry the node's report, if the server accepts it and the node can prove that
// the report is its own.
func (w *watcher) attachReport(req *httpapi.Watch) {
	switch {
	case w.reports == nil:
	case req.Tag == "":
		if w.reports.Connected(); w.reportDelay > 0 {
			req.Wait = min(req.Wait, w.reportDelay)
		}
	case req.AcceptsReports() && (w.guard == nil || w.guard.HasCertificate(w.guard.Now())) && !w.hasLeft.Load():
		w.reports.Attach(req)
		req.Every = w.beats.announced()
	}
}

// recordFailure handles a failed poll. It returns nil if the server rejected a poll with a tag. The
// cause may be a heartbeat or an older server, and neither affects the table.
func (w *watcher) recordFailure(c *httpapi.Client, req httpapi.Watch, err error) error {
	_, rejected := errors.AsType[*httpapi.Problem](err)
	rejected = rejected || errors.Is(err, httpapi.ErrForeign)
	if errors.Is(err, httpapi.ErrForbidden) {
		c.Close() // the connection may predate the certificate
	}
	w.beats.failed(req, rejected)
	if !rejected || req.Tag == "" {
		return err
	}
	if errors.Is(err, httpapi.ErrForbidden) && req.Serial != "" && !w.reconnected {
		w.reconnected = true // a poll without a tag would delay the node's first report for its whole duration
		return nil
	}
	if w.tag = ""; req.Serial != "" {
		w.reportDelay = w.reportBackoff.Next(retry.Rejected)
	}
	return nil
}

// ServerKeys returns the ids of the network keys of a client node's server, as of the last poll. It
// returns nil if they are unknown, as they are with an older server.
func (n *Network) ServerKeys() []string {
	if _, c := n.parts(); c != nil {
		if keys := c.follower.watcher.keys.Load(); keys != nil {
			return *keys
		}
	}
	return nil
}
