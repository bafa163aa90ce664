package delivery

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// collectorKind says whether a collector is a worker, according to its last response.
type collectorKind uint8

const (
	kindUnknown collectorKind = iota
	kindWorker
	kindOther
)

// worker is what a pool knows of the collector of one queue. Every queue has one. The pool asks it for news (follow.go), and
// takes jobs back from it (recall.go).
type worker struct {
	env   *environment
	pool  *pool
	queue *queue // sends files to the worker; its methods take queue.mu, so pool.mu must not be held

	turn longlock.Mutex // held during a [spool.Follow], so that the responses arrive in sequence; taken before mu

	mu         *sync.Mutex // the pool's mutex; guards the fields below
	kind       collectorKind
	gauge      balance.Gauge
	contact    contact
	recalls    recalls
	isReleased bool // see releaseIfEmpty

	rejectedUntil time.Time // after a rejection, the worker gets no files until then, or until it states room
	rejections    retry.Backoff
}

func newWorker(p *pool, q *queue) *worker { return &worker{env: p.env, pool: p, queue: q, mu: &p.mu} }

// contact records when a worker was asked, and whether it has responded.
type contact struct {
	isFollowed bool          // the pool needs the worker's load
	isAsking   bool          // a [spool.Follow] without an order is in flight, or awaits its turn
	orders     int           // that await their turn
	endHold    func()        // ends the hold of the last such request; may be nil
	nextAt     time.Time     // no such request to a responding worker starts earlier
	changedAt  time.Time     // when such a request last found another load
	last       time.Time     // the end of the last request
	interval   time.Duration // from last to the next request to any other collector, before its limit is applied

	respondingSince time.Time // zero while requests fail
	silentSince     time.Time // when the first response was due that has not come
	lastSilence     time.Time // the same for the last such response
	lastFailure     time.Time // the end of that request
}

func (c *contact) isSilent() bool { return !c.silentSince.IsZero() }

// isLost reports whether a request has failed after the worker had been silent for failoverAfter. Time alone proves
// nothing, because a distant worker may have returned long before its next poll.
func (c *contact) isLost(failoverAfter time.Duration) bool {
	return c.isSilent() && !c.lastSilence.Before(c.silentSince) && c.lastFailure.Sub(c.silentSince) >= failoverAfter
}

// workerFacts is what a worker needs to know of its queue. It is a copy.
type workerFacts struct {
	link          link.Link
	isNear        bool
	isPaused      bool
	isDraining    bool
	isHealthy     bool          // the queue's state is ok
	unsent        int           // files in the queue that have no receipt
	failoverAfter time.Duration // see patience
}

// patience returns failover_after as a duration that never passes if the setting is "never".
func patience(failoverAfter time.Duration) time.Duration {
	if failoverAfter == fsm.FailoverNever {
		return math.MaxInt64
	}
	return failoverAfter
}

// assumeWorker takes a collector for a worker until it responds.
func (w *worker) assumeWorker() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.kind == kindUnknown {
		w.kind = kindWorker
	}
}

// load returns the last load, without the counts that have expired.
func (w *worker) load() spool.Load {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.gauge.Load()
}

func (w *worker) currentKind() collectorKind {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.kind
}

// isWorker reports whether the collector's last response had a load.
func (w *worker) isWorker() bool { return w.currentKind() == kindWorker }

// isSilent reports whether the last request has failed.
func (w *worker) isSilent() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.contact.isSilent()
}

// isAtLimit reports whether an offer has failed only because the worker is full.
func isAtLimit(err error) bool { return err != nil && link.ErrorOf(err).Code == link.CodeAtLimit }

// observeUpload learns from the results of a request whether the collector is a worker, its load, and whether it is full.
func (w *worker) observeUpload(r *request, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, result := range slices.Backward(r.results) {
		if result.Err == nil {
			w.observeReceiptLocked(result.Receipt.Load, now)
			break
		}
	}
	if slices.ContainsFunc(r.results, func(result spool.Result) bool { return isAtLimit(result.Err) }) {
		w.kind = kindWorker
		w.rejectedUntil = now.Add(w.rejections.Next(retry.Work))
	}
	if w.kind == kindWorker { // the router must know of workers before this request frees capacity
		w.pool.rouse()
	}
}

func (w *worker) observeReceiptLocked(load *spool.Load, now time.Time) {
	w.rejections.Reset()
	if load == nil {
		w.kind = kindOther
		return
	}
	isOvertaken := w.contact.isFollowed && load.Finished < w.gauge.Load().Finished // by the response to a held request
	if !isOvertaken {
		w.observeLocked(*load, now)
	}
}

// observeLocked records the load in a response.
func (w *worker) observeLocked(load spool.Load, now time.Time) {
	w.kind = kindWorker
	c := &w.contact
	c.respondingSince = cmp.Or(c.respondingSince, now)
	if c.isSilent() {
		w.queue.followUps.resume()
	}
	c.silentSince = time.Time{}
	c.interval = 0
	if load.Room() > 0 && !w.rejectedUntil.IsZero() {
		w.rejectedUntil = time.Time{}
		await.Signal(w.queue.wake)
	}
	w.gauge.Observe(load, now)
}

// observeResponse records how a request other than an upload has ended. due is when the worker had to respond at the latest.
func (w *worker) observeResponse(load spool.Load, err error, due time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	c := &w.contact
	c.last = now
	if err == nil {
		w.observeLocked(load, now)
		return
	}
	if now.Before(due) {
		due = now
	}
	c.respondingSince = time.Time{}
	c.silentSince = cmp.Or(c.silentSince, due)
	switch e := link.ErrorOf(err); {
	case e.Code == link.CodeNotAcknowledged:
		w.kind = kindOther
	case !queryNeedsOperator(e): // a rejection is no sign that the worker is lost
		c.lastSilence = later(c.lastSilence, due)
		c.lastFailure = now
	}
}

// admission returns how many uploads the worker would probably accept, which is 0 for any number. Before notBefore, it
// would accept none.
func (w *worker) admission() (room int, notBefore time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if load := w.gauge.Load(); w.kind == kindWorker && load.Limit > 0 {
		room = max(1, load.Limit-load.Unread-load.Running)
	}
	return room, w.rejectedUntil
}

// releaseIfEmpty releases a draining cache once, when it has nothing of this outbox any more. If the
// request fails, the worker goes after its own timeout.
func (w *worker) releaseIfEmpty(v workerView) {
	isEmpty := v.held+v.Unsent == 0 && !w.queue.followUps.isPending()
	w.mu.Lock()
	defer w.mu.Unlock()
	wasReleased := w.isReleased
	w.isReleased = isEmpty && v.IsDraining && w.gauge.Load().IsCache()
	if w.isReleased && !wasReleased {
		w.env.spawn(func() { newJobsAt(w.queue).act(w.env.ctx, spool.JobRelease, []spool.ID{w.env.unusedID()}) })
	}
}

// workerView is a copy of what the sender knows about a worker.
type workerView struct {
	balance.Worker
	kind      collectorKind
	isCurrent bool // the counts are recent
	isHealthy bool // see workerFacts
	held      int  // the unfinished files of this outbox at the worker; set by clusterView.views

	respondingSince, lastSilence time.Time
}

func (w *worker) view(now time.Time) workerView {
	facts := w.queue.workerFacts()
	w.mu.Lock()
	defer w.mu.Unlock()
	c := &w.contact
	v := workerView{
		Worker:          w.gauge.Worker(now, facts.failoverAfter),
		kind:            w.kind,
		isCurrent:       w.gauge.IsCurrent(),
		isHealthy:       facts.isHealthy,
		respondingSince: c.respondingSince,
		lastSilence:     c.lastSilence,
	}
	v.Unsent = facts.unsent
	v.IsDraining = facts.isDraining
	if now.Before(w.rejectedUntil) {
		v.Receiving = max(v.Receiving, v.Limit)
	}
	switch {
	case w.kind == kindOther, facts.isPaused:
		v.State = balance.Unsure
	case c.isLost(facts.failoverAfter):
		v.State = balance.Lost
	case c.isSilent():
		v.State = balance.Unsure
	}
	return v
}

// isFull reports whether the collector is a healthy worker that should get no further file.
func (v workerView) isFull() bool { return v.kind == kindWorker && v.isHealthy && v.Room() == 0 }

// awaitsRoom reports whether the queue has files for a worker that responds. Only its load shows when they may go.
func (v workerView) awaitsRoom() bool {
	return v.kind == kindWorker && v.Unsent > 0 && v.State != balance.Unsure && v.State != balance.Lost
}
