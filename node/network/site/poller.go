package site

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// Poller makes the polls of a client node. While nothing changes, they are the node's only traffic:
// each poll carries the heartbeats, and the response has no table. Only Left and ServerKeys are safe for
// concurrent use.
type Poller struct {
	// Left is set when the node has left its network. A report would list it again.
	Left atomic.Bool

	beats *Heartbeats
	tag   string                   // of the last table; "" if the next poll must work with any server
	keys  atomic.Pointer[[]string] // the server's network keys, from the last table

	nodeID  string
	base    *httpapi.Clusters // the table that tag identifies
	reports *Reporter         // nil if the node sends no reports
	guard   *keyring.Guard    // nil in an open network
	// reconnected is set while a rejected report is repeated on a new connection.
	reconnected bool
	// reportDelay limits the poll that follows a rejected report, because that poll carries none. It is 0
	// after an accepted report.
	reportDelay   time.Duration
	reportBackoff retry.Backoff
}

// NewPoller returns the Poller of a node. reports is nil if the node sends none, and guard is nil in an open
// network.
func NewPoller(nodeID string, beats *Heartbeats, reports *Reporter, guard *keyring.Guard) *Poller {
	return &Poller{nodeID: nodeID, beats: beats, reports: reports, guard: guard}
}

// ServerKeys returns the ids of the server's network keys as of the last poll, or nil if they are unknown.
func (p *Poller) ServerKeys() []string {
	if keys := p.keys.Load(); keys != nil {
		return *keys
	}
	return nil
}

// Poll waits for a table that differs from current, for at most wait. It returns nil and no error if
// there is none, or if the poll must be repeated without a tag. networkID is empty until the node has a network.
func (p *Poller) Poll(
	ctx context.Context, c *httpapi.Client, networkID string, current fsm.Table, wait time.Duration,
) (*httpapi.Clusters, error) {
	if wait == 0 { // this may be the first poll of a different server
		p.tag = ""
	}
	began := time.Now()
	req := httpapi.Watch{Index: current.Index, Tag: p.tag, Wait: p.beats.keepAlive.Interval(wait), Site: p.nodeID, Base: p.base}
	if wait > 0 {
		p.beats.Attach(&req, current)
	} else {
		req.Network = networkID
	}
	if p.guard != nil && p.guard.ClockWarning() != "" {
		req.Clock = time.Now()
	}
	p.attachReport(&req)
	got, err := p.watch(ctx, c, req)
	if errors.Is(err, errUrgentReport) {
		p.beats.Failed(req, false)
		return nil, nil
	}
	took := time.Since(began)
	if ctx.Err() == nil {
		p.beats.keepAlive.Record("poll", min(took, req.Wait), err == nil)
	}
	if err != nil {
		return nil, p.recordFailure(c, req, err)
	}
	p.reconnected = false
	if req.Serial != "" {
		p.reportDelay = 0
		p.reportBackoff.Reset()
	}
	p.beats.RecordDelay(took - req.Wait - req.Wait/16) // the server adds up to a sixteenth
	p.tag = got.Tag
	if got.Table != nil {
		p.base = got.Table
		p.keys.Store(&got.Table.Keys)
	}
	if got.WantsReport && req.Serial != "" {
		p.reports.Resend()
	}
	return got.Table, nil
}

// errUrgentReport ends a poll, so that the next one can carry a report.
var errUrgentReport = errors.New("the site has an urgent report")

// watch sends a poll. It returns errUrgentReport if it has abandoned the poll for a report.
func (p *Poller) watch(ctx context.Context, c *httpapi.Client, req httpapi.Watch) (httpapi.Watched, error) {
	if req.Serial == "" {
		return c.Watch(ctx, req)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var checker sync.WaitGroup
	checker.Go(func() {
		if p.reports.AwaitUrgent(ctx, time.Now().Add(req.Wait)) {
			cancel(errUrgentReport)
		}
	})
	got, err := c.Watch(ctx, req)
	cancel(nil)
	checker.Wait()
	if err != nil && errors.Is(context.Cause(ctx), errUrgentReport) {
		err = errUrgentReport
	}
	return got, err
}

// attachReport lets a poll carry the node's report, if the server accepts it and the node can prove that
// the report is its own.
func (p *Poller) attachReport(req *httpapi.Watch) {
	switch {
	case p.reports == nil:
	case req.Tag == "":
		p.reports.Connected()
		if p.reportDelay > 0 {
			req.Wait = min(req.Wait, p.reportDelay)
		}
	case req.AcceptsReports() && p.canProveIdentity() && !p.Left.Load():
		p.reports.Attach(req)
		req.Every = p.beats.Announced()
	}
}

// canProveIdentity reports whether the node has a valid certificate, or needs none because the network is open.
func (p *Poller) canProveIdentity() bool {
	return p.guard == nil || p.guard.HasCertificate(p.guard.Now())
}

// recordFailure handles a failed poll. It returns nil if the server rejected a poll with a tag. The
// cause may be a heartbeat or the report, and neither affects the table.
func (p *Poller) recordFailure(c *httpapi.Client, req httpapi.Watch, err error) error {
	_, rejected := errors.AsType[*httpapi.Problem](err)
	rejected = rejected || errors.Is(err, httpapi.ErrForeign)
	if errors.Is(err, httpapi.ErrForbidden) {
		c.Close() // the connection may predate the certificate
	}
	p.beats.Failed(req, rejected)
	if !rejected || req.Tag == "" {
		return err
	}
	if errors.Is(err, httpapi.ErrForbidden) && req.Serial != "" && !p.reconnected {
		p.reconnected = true // a poll without a tag would delay the node's first report for its whole duration
		return nil
	}
	p.tag = ""
	if req.Serial != "" {
		p.reportDelay = p.reportBackoff.Next(retry.Rejected)
	}
	return nil
}

// Remainder counts the files that a short-lived site has not delivered when it ends.
type Remainder struct {
	Files   int
	AtLeast bool // the site may hold more files
}

// SayFarewell reports to a member that the site has ended. Without a remainder, the site leaves the list of sites. Otherwise it
// stays there with a last report, which the members show as stuck. The site must have stopped polling.
func (p *Poller) SayFarewell(ctx context.Context, c *httpapi.Client, left Remainder) error {
	err := p.sendFarewell(ctx, c, left)
	if errors.Is(err, httpapi.ErrForbidden) {
		c.Close() // the connection may predate the certificate
		err = p.sendFarewell(ctx, c, left)
	}
	return err
}

func (p *Poller) sendFarewell(ctx context.Context, c *httpapi.Client, left Remainder) error {
	if left == (Remainder{}) {
		return c.LeaveSites(ctx, p.nodeID)
	}
	report, _ := p.reports.source.Sampled()
	report.SiteState = left.state(report.OldestS)
	report.Spools = nil
	report.Sends = nil
	report.Jobs = httpapi.SiteStages{}
	_, err := c.Watch(ctx, httpapi.Watch{
		Site:   p.nodeID,
		Tag:    httpapi.SiteTagPrefix + "0", // any tag permits a report
		Base:   new(httpapi.Clusters),
		Serial: rand.Text()[:8],
		Report: &report,
		Every:  p.beats.Announced(),
	})
	return err
}

// state returns the site's last state. oldestS is the age of its oldest file in seconds.
func (r Remainder) state(oldestS int64) httpapi.SiteState {
	count := fmt.Sprintf("%d undelivered files", r.Files)
	if r.Files == 1 {
		count = "1 undelivered file"
	}
	if r.AtLeast {
		count += ", and perhaps more"
	}
	s := stateOf(spool.Stuck(spool.CodeEnded, "ended with "+count, message.Of("start the site again if its outbox still exists")))
	s.Files = r.Files
	s.OldestS = oldestS
	return s
}
