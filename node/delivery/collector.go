package delivery

import (
	"math/rand/v2"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/routing"
)

// tableEntry is what the table says of a collector.
type tableEntry struct {
	mode     fsm.Mode      // of the cluster
	failover time.Duration // how long a file stays with a collector that may have it
	peer     transfer.Peer
	node     string // id of the one that runs it
	listed   bool   // in the table
	draining bool
}

// seen is what a collector's answers tell of it.
type seen struct {
	kind    peerKind
	noBatch bool      // refuses batches as such
	earlyAt time.Time // no request begins early before: one has failed
	breaker breaker
	limit   limiter // of requests under way
	pace    int     // files that it takes in about a second
	totals
	code, why string // the last failure; empty after a success
	asking    bool   // it is being asked whether it is there
	// toldEarlier says that it knows that all is over of earlier runs.
	toldEarlier bool
}

// peerKind says what answers at a collector's address.
type peerKind int

const (
	peerUnknown  peerKind = iota // not yet spoken to: one PUT at a time, and a small one beside a large one
	peerRelay                    // answers with receipts: everything
	peerOriginal                 // answers "success": bare PUTs only, at-least-once
)

// The back-off of a collector and of a single file: doubling from backoffMin to
// backoffMax, each wait drawn from its upper half so that senders spread.
const (
	backoffMin = 250 * time.Millisecond
	backoffMax = 30 * time.Second

	// soonMin and soonMax bound the wait for a collector that nobody answers for, or that
	// says it is not ready yet: asking it costs next to nothing, and what waits for it is
	// to be there within a second of its return. The longer it is away, the longer the wait.
	soonMin = 150 * time.Millisecond
	soonMax = 900 * time.Millisecond
)

// Backoff returns the wait after the n-th failure in a row, n from 1 on.
func Backoff(n int) time.Duration {
	d := backoffMax
	if n < 8 {
		d = min(backoffMax, backoffMin<<(n-1))
	}
	return d/2 + rand.N(d/2+1)
}

// state says how a collector answers. Any answer that is no failure has it work again.
type state uint8

const (
	works  state = iota
	fails        // tried with one file when its pause is over
	silent       // nobody answers, or gossip has lost its node: asked whether it is there, without a file
)

// breaker keeps a failing collector from being asked all the time. Its owner's
// mutex guards it.
type breaker struct {
	state    state
	failures int
	since    time.Time // of the first failure in a row
	until    time.Time // no request before
}

// open reports whether the collector is left alone or only tried.
func (b *breaker) open() bool { return b.state != works }

// due reports whether an open breaker lets the next try through.
func (b *breaker) due(now time.Time) bool { return b.open() && !now.Before(b.until) }

// fail counts a failure. The collector's own wish for a pause is heeded when it is
// longer than ours, up to backoffMax. Requests that were under way when the breaker
// opened and fail after it count as one failure with the first. Soon says that it may be back
// at any time.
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

// tryNow forgoes the rest of a pause.
func (b *breaker) tryNow(now time.Time) { b.failures, b.until = min(b.failures, 1), now }

// isInTable takes over what the table says.
func (q *queue) isInTable(s tableEntry, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.peer.Base != s.peer.Base || q.peer.Node != s.peer.Node { // nothing that was learned holds there
		q.kind, q.noBatch, q.breaker, q.toldEarlier = peerUnknown, false, breaker{}, false
	}
	if !q.listed { // it was away, and is back
		q.breaker.tryNow(now)
	}
	q.tableEntry = s
	q.watchLocked()
	signal(q.wake)
}

// leftTable notes that the collector is not in the table, or in another cluster. What waits
// for it stays; others of the cluster take what they may.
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

// seenByGossip notes whether gossip sees the collector's node. One that it has lost is asked at
// once whether it is there all the same; one that is back is not kept waiting.
func (q *queue) seenByGossip(is bool, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case !is && !q.breaker.open():
		q.breaker = breaker{state: silent, failures: 1, since: now, until: now}
		q.code, q.why = codeUnseen, "gossip does not reach its node"
	case !is:
		q.breaker.state = silent
	case q.code == codeUnseen: // nothing else spoke against it
		q.worksLocked()
	default:
		q.breaker.tryNow(now)
	}
	q.watchLocked()
	signal(q.wake)
}

// codeUnseen is the failure of a collector whose node gossip has lost.
const codeUnseen = "unseen"

// worksLocked notes that the collector answers.
func (q *queue) worksLocked() {
	if q.breaker.open() {
		q.u.cfg.Logger.Debug("collector works again", "collector", q.id)
	}
	q.breaker, q.code, q.why = breaker{}, "", ""
}

// watchLocked sees to it that somebody asks whether a silent collector is back.
func (q *queue) watchLocked() {
	if q.breaker.state == silent && q.wantedLocked() {
		q.runLocked()
	}
}

// wantedLocked reports whether it matters that the collector is back: something waits for
// it, or others take its files meanwhile.
func (q *queue) wantedLocked() bool { return q.listed && (q.total > 0 || !routing.IsAll(q.mode)) }

// ask finds out whether a silent collector is back, without a file: whoever waits for it is
// to be served within a second, and no file has to be read, or given to a collector that
// hangs, to find that out.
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

// heard takes note of the answer to ask.
func (q *queue) heard(peer transfer.Peer, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.asking = false
	signal(q.wake) // nothing was sent meanwhile, also not to a new address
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

// works reports whether the collector may be chosen for a file that others could take,
// too: it does not fail, or it is time to see whether it still does, with one file.
func (q *queue) works(now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mayTakeLocked(now, false)
}

// mayTakeLocked is works. A failing collector is not tried before its requests have ended, and
// meanwhile a file would go to and fro between it and those that work. Alone says that none does.
func (q *queue) mayTakeLocked(now time.Time, alone bool) bool {
	switch {
	case !q.listed || q.draining || q.paused.holds():
		return false
	case q.breaker.state == fails:
		return q.breaker.due(now) && !q.hasProbeLocked() && (alone || q.requests() == 0)
	}
	return q.breaker.state == works
}

// hasProbeLocked reports whether a file waits here that can show whether the collector works.
func (q *queue) hasProbeLocked() bool {
	return q.depthLocked() > q.total || q.small.blameless() >= 0 || q.large.blameless() >= 0
}

// takes returns how many files the collector can take off others, and how full it is, from 0
// to 1; of one that does not work, or in bulk has no room for a good number, 0 and 1. Alone says
// that no other works.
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
	if bulk && n*4 < q.pace { // each time costs two syncs
		return 0, 1
	}
	return n, 1 - float64(n)/float64(q.pace)
}

// depthLocked counts what waits for the collector.
func (q *queue) depthLocked() int {
	if q.files == nil {
		return q.promised
	}
	return q.promised + q.files.Len()
}

// spareLocked returns how many files more the collector may be given, at most its pace. Those
// that wait for a reason of their own leave their room to others.
func (q *queue) spareLocked() int {
	return min(q.pace, q.pace-q.depthLocked()+len(q.pauses)+len(q.unfinished))
}

// unhealthyLocked reports whether others get what they may.
func (q *queue) unhealthyLocked() bool { return !q.listed || q.breaker.open() }
