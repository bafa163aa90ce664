package delivery

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/node/link"
	"github.com/bucket-relay/bucket-relay/node/routing"
)

// tableEntry is what the table says about a collector and its cluster.
type tableEntry struct {
	listed        bool // the collector is in the table; if not, the other fields are the last known ones
	draining      bool
	node          string // id or name of the node that runs the collector
	token         string // id of the token that registered the collector; only raft members know it
	endpoint      link.Endpoint
	mode          fsm.Mode
	failoverAfter time.Duration // how long a file in doubt waits before it fails over
}

// collector is what a queue knows about its collector, from the table, from gossip and from
// responses. The queue's mutex guards it.
type collector struct {
	id       fsm.CollectorID
	log      *slog.Logger
	near     func(address string) bool // Config.Near
	schedule *schedule.Schedule[*file] // the queue's; gets the collector's health and capabilities

	tableEntry
	unlistedSince time.Time

	link link.Link // to endpoint; nil until the collector has been in the table
	// generation counts the changes of link. A response from an earlier generation says nothing
	// about the collector's health or capabilities.
	generation  int
	cancelProbe context.CancelFunc // ends the last probe; nil before the first
	legacy      bool               // the collector runs bucket-relay for Node.js
	failure     *link.Error        // the last failure; nil after a success, and never nil while the breaker is open
	// hasEarlierMarks is set once the collector has the final watermarks of earlier epochs.
	hasEarlierMarks bool
}

// codeGossip is the failure code for a collector whose node gossip considers failed.
const codeGossip = "unseen"

// setEntry applies the collector's entry in the table.
func (c *collector) setEntry(e tableEntry, open link.Opener, now time.Time) {
	if c.link == nil || e.endpoint != c.endpoint {
		if c.cancelProbe != nil { // it may wait for many seconds, and no request starts meanwhile
			c.cancelProbe()
		}
		c.link = open(e.endpoint)
		c.generation++
		c.learnCapabilities()
	}
	if e.endpoint.Address != c.endpoint.Address || e.endpoint.Node != c.endpoint.Node { // another process
		c.schedule.Breaker.Reset()
		c.failure, c.hasEarlierMarks = nil, false
	}
	if !c.listed || e.token != c.token { // the collector has returned to the table, or has a new token
		c.schedule.Breaker.EndBackoff(now)
	}
	c.tableEntry = e
	c.schedule.SetDistant(c.distant())
}

// unlist records that the collector has left the table or the cluster cl. cl is zero if the
// cluster has left the table too.
func (c *collector) unlist(cl fsm.Cluster, now time.Time) {
	if c.listed {
		c.listed, c.unlistedSince = false, now
	}
	if cl.Name != "" {
		c.mode, c.failoverAfter = routing.ModeOf(cl.Mode), failoverAfterOf(cl)
	}
}

// setGossip records whether gossip considers the collector's node failed. If so, the collector is
// probed at once. If the node has returned, the backoff ends.
func (c *collector) setGossip(down bool, now time.Time) {
	breaker := &c.schedule.Breaker
	switch {
	case down:
		if !breaker.Open() {
			c.failure = &link.Error{Code: codeGossip, Detail: "the members have lost contact with its node"}
		}
		breaker.Suspect(now)
	case c.failureCode() == codeGossip: // gossip was the only evidence of a failure
		c.markHealthy()
	default:
		breaker.EndBackoff(now)
	}
}

// recordResponse updates the collector's health from the results of a request. One receipt or
// file-specific rejection marks it as healthy. Otherwise a failure opens the breaker, unless the
// uploader is stopping. Local failures are ignored.
func (c *collector) recordResponse(r *request, now time.Time, stopping bool) {
	if r.generation != c.generation {
		return
	}
	c.learnCapabilities()
	var failure *link.Error
	for i := range r.results {
		err := r.results[i].Err
		if err == nil {
			c.hasEarlierMarks = c.hasEarlierMarks || r.closesEarlier
			c.markHealthy()
			return
		}
		switch e := link.ErrorOf(err); {
		case e.Local():
		case e.FileSpecific():
			c.markHealthy()
			return
		default:
			failure = e
		}
	}
	if failure == nil || stopping {
		return
	}
	if !c.schedule.Breaker.Open() || failure.Code != c.failureCode() {
		c.log.Debug("collector is failing; backing off", "collector", c.id, "code", failure.Code, "err", failure)
	}
	c.failure = failure
	c.schedule.Breaker.Fail(now, schedule.Failure{
		Unreachable: failure.Code == link.CodeUnreachable, NotReady: failure.Unavailable(), RetryAfter: failure.RetryAfter,
		Metered: c.metered(r.took), Progressed: progressed(failure, r.took), Cheap: failure.Code == link.CodeNoToken,
	})
}

// distant reports whether the collector may be beyond the LAN.
func (c *collector) distant() bool { return c.near != nil && !c.near(c.endpoint.Address) }

// localFailure is a threshold: an attempt that fails sooner than this has not left this host or the
// LAN.
const localFailure = 10 * time.Millisecond

// metered reports whether a failed attempt may have left the LAN. It also checks how long the attempt
// took, because a collector on the LAN counts as distant if it has been down since this node started.
func (c *collector) metered(took time.Duration) bool { return took >= localFailure && c.distant() }

// progressed reports whether a request broke only after it had made progress. A request without
// progress times out sooner.
func progressed(e *link.Error, took time.Duration) bool {
	return (e.Code == link.CodeCut || e.Code == link.CodeStalled) && took >= 15*time.Second
}

// connected reports whether a probe failed only after it had opened a connection, which may have been
// a connection to a gateway.
func connected(e *link.Error) bool {
	via, ok := errors.AsType[interface {
		error
		Connected() bool
	}](e.Err)
	return e.Code != link.CodeUnreachable || ok && via.Connected() || e.Err != nil && !isNetworkError(e.Err)
}

// isNetworkError reports whether err may come from a link that is down. A failed TLS handshake does not.
func isNetworkError(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op != "remote error" // how crypto/tls reports an alert
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.Is(err, io.EOF)
}

// recordProbe updates the collector's health from the result of a probe.
func (c *collector) recordProbe(generation int, err error, began, now time.Time) {
	switch {
	case generation != c.generation:
	case err == nil:
		c.markHealthy()
	case c.schedule.Breaker.Open():
		c.failure = link.ErrorOf(err)
		c.schedule.Breaker.Fail(now, schedule.Failure{
			Unreachable: true, Metered: c.metered(now.Sub(began)), Connected: connected(c.failure), Cheap: c.failure.Code == link.CodeNoToken,
		})
	}
}

func (c *collector) markHealthy() {
	if c.schedule.Breaker.Open() {
		c.log.Debug("collector has recovered", "collector", c.id)
	}
	c.schedule.Breaker.Reset()
	c.failure = nil
}

// learnCapabilities passes what the link has learned to the schedule.
func (c *collector) learnCapabilities() {
	can := c.link.Capabilities()
	if can.Legacy && !c.legacy {
		c.log.Warn("collector runs bucket-relay for Node.js; delivery to it is at-least-once", "collector", c.id)
	}
	c.legacy = can.Legacy
	switch {
	case can.Batches:
		c.schedule.SetBatching(schedule.BatchingSupported)
	case can.Known:
		c.schedule.SetBatching(schedule.BatchingUnsupported)
	default:
		c.schedule.SetBatching(schedule.BatchingUnknown)
	}
}

// healthy reports whether the collector is in the table and not failing.
func (c *collector) healthy() bool { return c.listed && !c.schedule.Breaker.Open() }

// failureCode returns the code of the last failure, or "" if there is none.
func (c *collector) failureCode() string {
	if c.failure == nil {
		return ""
	}
	return c.failure.Code
}

// failureText describes the last failure, or returns "" if there is none.
func (c *collector) failureText() string {
	if c.failure == nil {
		return ""
	}
	return c.failure.Cause()
}

// failoverAfterOf returns how long a file in doubt waits before it fails over.
func failoverAfterOf(cl fsm.Cluster) time.Duration {
	if cl.FailoverAfter > 0 {
		return cl.FailoverAfter
	}
	return fsm.DefaultFailoverAfter
}
