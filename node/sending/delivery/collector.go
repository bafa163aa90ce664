package delivery

import (
	"context"
	"log/slog"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// tableEntry is what the table says about a collector and its cluster.
type tableEntry struct {
	listed        bool // the collector is in the table; if not, the other fields are the last known ones
	draining      bool
	node          string // id or name of the node that runs the collector
	token         string // id of the token that registered the collector; only raft members know it
	endpoint      link.Endpoint
	mode          fsm.Mode
	failoverAfter time.Duration // the cluster's setting; see failover.limitLocked
}

// collector is what a queue knows about its collector, from the table, from gossip and from
// responses. The queue's mutex guards it.
type collector struct {
	id       fsm.CollectorID
	log      *slog.Logger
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
	// hasEarlierWatermarks is set once the collector has the final watermarks of earlier epochs.
	hasEarlierWatermarks bool
	ignoresPositions     bool        // according to the last receipt
	receipts             receiptKind // of the last receipt
	// returns counts the signs that another process or inbox may have taken the collector's place.
	returns int
}

// receiptKind says when a collector releases the sender from keeping a file.
type receiptKind uint8

const (
	noReceipt        receiptKind = iota // the collector has issued no receipt since the uploader was opened
	finalReceipt                        // the file is published
	retainingReceipt                    // the file is processed
)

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
		c.returns++
		c.learnCapabilities()
	}
	if e.endpoint.Address != c.endpoint.Address || e.endpoint.Node != c.endpoint.Node { // another process
		c.schedule.Recover()
		c.failure = nil
		c.hasEarlierWatermarks = false
	}
	if !c.listed || e.token != c.token { // the collector has returned to the table, or has a new token
		c.schedule.RestartBackoff(now)
		c.returns++
	}
	c.tableEntry = e
}

// unlist records that the collector has left the table or the cluster cl. cl is zero if the
// cluster has left the table too.
func (c *collector) unlist(cl fsm.Cluster, now time.Time) {
	if c.listed {
		c.listed = false
		c.unlistedSince = now
	}
	if cl.Name != "" {
		c.mode = routing.ModeOf(cl.Mode)
		c.failoverAfter = failoverAfterOf(cl)
	}
}

// setGossip records whether gossip considers the collector's node failed. If so, the collector is
// probed at once. If the node has returned, the backoff ends.
func (c *collector) setGossip(down bool, now time.Time) {
	switch {
	case down:
		if c.schedule.Health().OK() {
			c.failure = &link.Error{Code: codeGossip, Detail: "the members have lost contact with its node"}
		}
		c.schedule.Suspect(now)
	case c.failureCode() == codeGossip: // gossip was the only evidence of a failure
		c.markHealthy()
	default:
		c.schedule.RestartBackoff(now)
		c.returns++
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
			c.receipts = finalReceipt
			if r.results[i].Receipt.Retain {
				c.receipts = retainingReceipt
			}
			c.ignoresPositions = !r.results[i].Receipt.UsesPositions
			c.hasEarlierWatermarks = c.hasEarlierWatermarks || r.closesEarlier
			c.markHealthy()
			return
		}
		switch e := link.ErrorOf(err); {
		case e.Local():
		case e.FileSpecific(), e.Code == link.CodeAtLimit:
			c.markHealthy()
			return
		default:
			failure = e
		}
	}
	if failure == nil || stopping {
		return
	}
	if c.schedule.Health().OK() || failure.Code != c.failureCode() {
		c.log.Debug("collector is failing; backing off", "collector", c.id, "code", failure.Code, "err", failure)
	}
	c.failure = failure
	c.schedule.Fail(now, schedule.Failure{
		Policy:      c.retryPolicy(failure, failure.Unavailable()),
		RetryAfter:  failure.RetryAfter,
		Unreachable: failure.Code == link.CodeUnreachable,
		Progressed:  progressed(failure, r.took),
	})
}

// retryPolicy returns the policy for the backoff after a failure of the collector. On a LAN, a collector that
// may return at any time is polled. Beyond the LAN, traffic may be metered, and the cost of an attempt decides.
func (c *collector) retryPolicy(e *link.Error, mayReturn bool) retry.Policy {
	switch local := c.link.Path().Near || e.Cost == link.CostNone; {
	case local && mayReturn:
		return retry.Poll
	case local:
		return retry.Work
	case e.Code == link.CodePaused: // an attempt is only a probe on an open connection
		return retry.Unavailable
	case e.Cost == link.CostDial:
		return retry.Offline
	}
	return retry.Rejected
}

// progressTime is the duration from which a request has made progress. Without progress, it times out sooner.
const progressTime = 15 * time.Second

// progressed reports whether a request broke only after it had made progress.
func progressed(e *link.Error, took time.Duration) bool {
	return e.Interrupted() && took >= progressTime
}

// recordProbe updates the collector's health from the result of a probe.
func (c *collector) recordProbe(generation int, err error, now time.Time) {
	switch {
	case generation != c.generation:
	case err == nil:
		c.markHealthy()
	case !c.schedule.Health().OK():
		c.failure = link.ErrorOf(err)
		c.schedule.Fail(now, schedule.Failure{Policy: c.retryPolicy(c.failure, true), Unreachable: true})
	}
}

func (c *collector) markHealthy() {
	if !c.schedule.Health().OK() {
		c.log.Debug("collector has recovered", "collector", c.id)
		c.returns++
	}
	c.schedule.Recover()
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
func (c *collector) healthy() bool { return c.listed && c.schedule.Health().OK() }

// failing reports whether the collector is in the table and its breaker is open.
func (c *collector) failing() bool { return c.listed && !c.schedule.Health().OK() }

// isPaused reports whether the collector has responded that its inbox is paused.
func (c *collector) isPaused() bool { return c.failing() && c.failureCode() == link.CodePaused }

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

// failoverAfterOf returns a cluster's failover_after.
func failoverAfterOf(cl fsm.Cluster) time.Duration {
	if cl.FailoverAfter > 0 {
		return cl.FailoverAfter
	}
	return fsm.DefaultFailoverAfter
}
