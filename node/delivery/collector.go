package delivery

import (
	"math/rand/v2"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/routing"
)

// tableEntry holds the table's data about a collector.
type tableEntry struct {
	mode     fsm.Mode      // of the cluster
	failover time.Duration // how long a file in doubt waits before it fails over
	peer     transfer.Peer
	node     string // id of the node that runs the collector
	listed   bool   // in the table
	draining bool
}

// seen holds what the queue has learned from the collector's responses.
type seen struct {
	kind    peerKind
	noBatch bool // the collector rejects batch requests
	breaker breaker
	limit   limiter // limits the requests in flight
	pace    int     // files that the collector accepts in about a second
	totals
	code, why string // the last failure; empty after a success
	asking    bool   // a probe is in flight
	// toldEarlier is set once the collector has the final watermarks of earlier epochs.
	toldEarlier bool
}

// peerKind identifies the software at a collector's address.
type peerKind int

const (
	peerUnknown  peerKind = iota // no response yet: single PUTs, at most one small and one large
	peerRelay                    // returns receipts and supports all features
	peerOriginal                 // Node.js collector, responds "success": plain PUTs, at-least-once
)

// The backoff of a collector or a file doubles from backoffMin to backoffMax. Each delay is drawn
// from the upper half of its range, so that senders do not retry in step.
const (
	backoffMin = 250 * time.Millisecond
	backoffMax = 30 * time.Second

	// soonMin and soonMax bound the delay for a collector that is unreachable or not ready yet.
	// Probes are cheap, and queued files should arrive within a second of its return. The delay
	// grows with the length of the outage.
	soonMin = 150 * time.Millisecond
	soonMax = 900 * time.Millisecond
)

// Backoff returns the delay after the n-th consecutive failure. n must be at least 1.
func Backoff(n int) time.Duration {
	d := backoffMax
	if n < 8 {
		d = min(backoffMax, backoffMin<<(n-1))
	}
	return d/2 + rand.N(d/2+1)
}

// state is a collector's health. Any response that is not a collector failure resets it to works.
type state uint8

const (
	works  state = iota
	fails        // tried with one file after each backoff
	silent       // unreachable, or gossip has lost its node: probed without a file
)

// breaker is a circuit breaker that limits requests to a failing collector. Its owner's mutex guards
// it.
type breaker struct {
	state    state
	failures int
	since    time.Time // time of the first consecutive failure
	until    time.Time // no request starts before this time
}

// open reports whether the collector gets only probes and trial requests.
func (b *breaker) open() bool { return b.state != works }

// due reports whether an open breaker lets the next try through.
func (b *breaker) due(now time.Time) bool { return b.open() && !now.Before(b.until) }

// fail records a failure. wish is the collector's Retry-After, which applies, up to backoffMax, if
// it exceeds the backoff. Failures during a backoff are ignored, so concurrent requests count as one
// failure. soon selects the short delay for a collector that may return at any time.
func (b *breaker) fail(now time.Time, to state, wish time.Duration, soon bool) {
	if b.open() && now.Before(b.until) {
		return
	}
	if !b.open() {
		b.since = now
	}
	b.state = to
	b.failures++
	pause := Backoff(b.failures)
	if soon {
		pause = min(max(now.Sub(b.since)/20, soonMin), soonMax)
		pause -= rand.N(pause / 3)
	}
	b.until = now.Add(max(pause, min(wish, backoffMax)))
}

// tryNow ends the current backoff.
func (b *breaker) tryNow(now time.Time) { b.failures, b.until = min(b.failures, 1), now }

// isInTable applies the collector's table entry.
func (q *queue) isInTable(s tableEntry, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.peer.Base != s.peer.Base || q.peer.Node != s.peer.Node { // new peer: reset the learned state
		q.kind, q.noBatch, q.breaker, q.toldEarlier = peerUnknown, false, breaker{}, false
	}
	if !q.listed { // the collector has returned to the table
		q.breaker.tryNow(now)
	}
	q.tableEntry = s
	q.watchLocked()
	signal(q.wake)
}

// leftTable records that the collector has left the table or changed its cluster. Its queue remains,
// and other collectors of the cluster take the files that may be reassigned.
func (q *queue) leftTable(cl fsm.Cluster, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.listed {
		q.listed, q.offSince = false, now
	}
	if cl.Name != "" {
		q.mode, q.failover = routing.ModeOf(cl.Mode), failoverOf(cl)
	}
	signal(q.wake)
}

// seenByGossip records whether gossip sees the collector's node. If the node is lost, the collector
// is probed at once. If the node has returned, the backoff ends.
func (q *queue) seenByGossip(is bool, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case !is && !q.breaker.open():
		q.breaker = breaker{state: silent, failures: 1, since: now, until: now}
		q.code, q.why = codeUnseen, "gossip does not reach its node"
	case !is:
		q.breaker.state = silent
	case q.code == codeUnseen: // gossip was the only evidence of a failure
		q.worksLocked()
	default:
		q.breaker.tryNow(now)
	}
	q.watchLocked()
	signal(q.wake)
}

// codeUnseen is the failure code for a collector whose node gossip has lost.
const codeUnseen = "unseen"

// worksLocked marks the collector as healthy.
func (q *queue) worksLocked() {
	if q.breaker.open() {
		q.u.cfg.Logger.Debug("collector works again", "collector", q.id)
	}
	q.breaker, q.code, q.why = breaker{}, "", ""
}

// watchLocked starts the loop if a silent collector needs probing.
func (q *queue) watchLocked() {
	if q.breaker.state == silent && q.wantedLocked() {
		q.runLocked()
	}
}

// wantedLocked reports whether the collector's return matters: files are queued for it, or other
// collectors are taking its share.
func (q *queue) wantedLocked() bool { return q.listed && (q.total > 0 || !routing.IsAll(q.mode)) }

// ask probes a silent collector if a probe is due. The probe carries no file, so it can be frequent
// without reading a file or sending one to a hung collector.
func (q *queue) ask() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.breaker.state != silent || !q.breaker.due(time.Now()) || q.asking || q.requests() > 0 || q.u.closing.Load() || !q.wantedLocked() {
		return
	}
	q.asking = true
	nameless := q.peer.Collector == "" && (q.peer.Node == "" || q.peer.Node == httpapi.Unnamed)
	peer, stranger := q.peer, q.kind == peerOriginal || q.kind == peerUnknown && nameless
	q.u.wg.Go(func() { q.heard(peer, q.u.send.Reach(q.u.ctx, peer, stranger)) })
}

// heard records the result of a probe.
func (q *queue) heard(peer transfer.Peer, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.asking = false
	signal(q.wake) // the probe blocked all requests, even to a new address
	switch {
	case peer != q.peer:
	case err == nil:
		q.worksLocked()
	case q.breaker.open():
		q.breaker.fail(time.Now(), silent, 0, true)
		se := sendError(err)
		q.code, q.why = se.Code, se.Error()
	}
}

// works reports whether the collector may be chosen for a file that others could also take. That is
// the case if it is healthy or due for a trial with one file.
func (q *queue) works(now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mayTakeLocked(now, false)
}

// mayTakeLocked implements works. A failing collector is not tried until its requests have ended,
// and until then a file would bounce between it and the healthy collectors. alone means that no
// collector is healthy.
func (q *queue) mayTakeLocked(now time.Time, alone bool) bool {
	switch {
	case !q.listed || q.draining || q.paused.holds():
		return false
	case q.breaker.state == fails:
		return q.breaker.due(now) && !q.hasProbeLocked() && (alone || q.requests() == 0)
	}
	return q.breaker.state == works
}

// hasProbeLocked reports whether the queue holds a file that is suitable for a trial request.
func (q *queue) hasProbeLocked() bool {
	return q.depthLocked() > q.total || q.small.blameless() >= 0 || q.large.blameless() >= 0
}

// takes returns how many more files the collector can accept and how full its queue is, from 0 to 1.
// It returns 0 and 1 if the collector is unavailable, or if bulk is set and less than a quarter of
// its capacity is free. alone means that no other collector is healthy.
func (q *queue) takes(now time.Time, bulk, alone bool) (n int, full float64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case !q.mayTakeLocked(now, alone):
		return 0, 1
	case q.breaker.open():
		return 1, 0
	}
	n = max(0, q.spareLocked())
	if bulk && n*4 < q.pace { // each move costs two syncs
		return 0, 1
	}
	return n, 1 - float64(n)/float64(q.pace)
}

// depthLocked returns the number of files queued for or promised to the collector.
func (q *queue) depthLocked() int {
	if q.files == nil {
		return q.promised
	}
	return q.promised + q.files.Len()
}

// spareLocked returns how many more files the collector may be given, at most its pace. Files that
// are in their own backoff or await removal do not use up capacity.
func (q *queue) spareLocked() int {
	return min(q.pace, q.pace-q.depthLocked()+len(q.pauses)+len(q.unfinished))
}

// unhealthyLocked reports whether the collector is failing or has left the table.
func (q *queue) unhealthyLocked() bool { return !q.listed || q.breaker.open() }
