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
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// A worker gets files for its horizon, which covers the intervals of [retry.WorkerPolling]; see package balance.
const (
	nearHorizon    = time.Second
	distantHorizon = 2 * time.Minute
)

// collectorKind says whether a collector is a worker, according to its last response.
type collectorKind uint8

const (
	kindUnknown collectorKind = iota
	kindWorker
	kindOther
)

// worker follows the collector of one queue in its role as a worker: its load and its polls.
// Every queue has one, because only a response shows whether its collector is a worker.
type worker struct {
	env   *environment
	queue *queue // sends files to the worker; its methods take queue.mu, so mu must not be held

	mu       sync.Mutex // guards the fields below; never held across I/O
	kind     collectorKind
	gauge    balance.Gauge
	turn     balance.Turn
	contact  contact
	incoming int // files of the moves to this worker that are in flight
	refill   refill
}

// contact records when a worker was asked, and whether it has responded.
type contact struct {
	isPolling   bool
	last        time.Time     // the start of the poll in flight, or else the last response or failure
	interval    time.Duration // from last to the next poll, before its limit is applied
	lastReceipt time.Time

	respondingSince time.Time // zero while requests fail
	silentSince     time.Time // the start of the first request that has failed since the last response
	lastSilence     time.Time // the start of the last such request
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

// addFollowUps schedules an action that ends a move, unless the collector is no worker.
func (w *worker) addFollowUps(action spool.WorkerAction, ids []spool.ID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(ids) > 0 && w.kind != kindOther {
		w.queue.followUps.add(action, ids)
	}
}

// followUpFailover schedules the removal of the files in doubt that another worker has just accepted as a stand-in.
func (w *worker) followUpFailover(r *request) {
	var ids []spool.ID
	for i, f := range r.Files {
		if r.retains(i) && r.results[i].Receipt.Load != nil {
			ids = append(ids, f.item.ID)
		}
	}
	w.addFollowUps(spool.WorkerRemove, ids)
}

// isWorker reports whether the collector's last response had a load.
func (w *worker) isWorker() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.kind == kindWorker
}

// isSilent reports whether the last action has failed.
func (w *worker) isSilent() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.contact.isSilent()
}

// observeReceipts learns from the last receipt of a request whether the collector is a worker, and its load.
func (w *worker) observeReceipts(r *request, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, result := range slices.Backward(r.results) {
		if result.Err != nil {
			continue
		}
		load := result.Receipt.Load
		if load == nil {
			w.kind = kindOther
			return
		}
		isOvertaken := w.refill.isWatching && load.Finished < w.gauge.Load().Finished // by the response to a held poll
		if !isOvertaken {
			w.observeLocked(*load, r.link.Path().Near, now)
		}
		w.contact.lastReceipt = now
		return
	}
}

// observeLocked records the load in a response. Beyond the LAN, only a move shortens the interval between polls.
func (w *worker) observeLocked(load spool.Load, isNear bool, now time.Time) {
	w.kind = kindWorker
	c := &w.contact
	c.last = now
	c.respondingSince = cmp.Or(c.respondingSince, now)
	if c.isSilent() {
		w.queue.followUps.resume()
	}
	c.silentSince = time.Time{}
	w.observeRoomLocked(load)
	if isNews := w.gauge.Observe(load, now); isNews && isNear {
		c.interval = retry.WorkerPolling(isNear).First
	}
}

// act sends an action, and records what the response says about the worker.
func (w *worker) act(action spool.WorkerAction, keys []string) ([]spool.Processing, error) {
	began := time.Now()
	to := w.queue.workerFacts().link
	report, err := to.Act(w.env.ctx, string(w.queue.cluster), action, keys)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil {
		w.observeLocked(report.Load, to.Path().Near, time.Now())
		return report.States, nil
	}
	c := &w.contact
	c.respondingSince = time.Time{}
	c.silentSince = cmp.Or(c.silentSince, began)
	switch e := link.ErrorOf(err); {
	case e.Code == link.CodeNotAcknowledged:
		w.kind = kindOther
	case !queryNeedsOperator(e): // a rejection is no sign that the worker is lost
		c.lastSilence = later(c.lastSilence, began)
		c.lastFailure = time.Now()
	}
	return nil, err
}

// startPoll polls the worker if that is due, and then calls done. isBusy says that a worker of the cluster has
// unfinished files. It returns when the next poll is due, or zero if it has not scheduled one.
func (w *worker) startPoll(isBusy bool, done func()) time.Time {
	facts := w.queue.workerFacts()
	w.mu.Lock()
	defer w.mu.Unlock()
	c := &w.contact
	if c.isPolling || facts.isPaused {
		return time.Time{}
	}
	interval, following := retry.WorkerPolling(facts.isNear).Next(c.interval, isBusy && w.kind != kindOther)
	pause := interval
	if hasNeverResponded := w.kind == kindUnknown && c.isSilent(); hasNeverResponded {
		// The table lists a new inbox just before it listens, and only a connection shows that it is on the LAN.
		pause = min(pause, max(retry.WorkerPolling(true).First, c.last.Sub(c.silentSince)))
	}
	if silence := max(0, c.last.Sub(c.silentSince)); w.kind == kindWorker && c.isSilent() && silence < facts.failoverAfter {
		pause = min(pause, facts.failoverAfter-silence) // this poll decides whether the worker is lost
	}
	if at := c.last.Add(pause); time.Now().Before(at) {
		return at
	}
	c.isPolling = true
	c.last = time.Now()
	c.interval = following
	w.env.spawn(func() {
		w.poll()
		done()
	})
	return time.Time{}
}

// poll refreshes the load.
func (w *worker) poll() {
	_, err := w.act(spool.WorkerInspect, nil) // the queue's condition reports a collector that fails
	if err == nil && w.load().Asking > 0 {
		w.hurryQueries()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.contact.isPolling = false
	w.contact.last = time.Now()
}

// expireLoad forgets what becomes outdated while the sender does not poll.
func (w *worker) expireLoad() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.gauge.Expire()
	w.turn = balance.Turn{}
	w.refill.wasFull = false
	if !w.queue.followUps.isPending() {
		w.contact.silentSince = time.Time{}
	}
}

// takeFinished returns the number of files that the worker has finished since the last call.
func (w *worker) takeFinished() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.gauge.TakeFinished()
}

// advanceTurn calls [balance.Turn.Advance].
func (w *worker) advanceTurn(state balance.State, own, pool balance.Progress) balance.Delay {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.turn.Advance(state, own, pool)
}

// recordStall calls [balance.Gauge.RecordStall].
func (w *worker) recordStall() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.gauge.RecordStall()
}

// addIncoming records the start of a move to this worker, or its end with a negative number.
func (w *worker) addIncoming(files int) {
	facts := w.queue.workerFacts()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.incoming += files
	w.contact.interval = retry.WorkerPolling(facts.isNear).First
}

// workerView is a copy of what the sender knows about a worker.
type workerView struct {
	balance.Worker
	kind         collectorKind
	isCurrent    bool // the counts are recent
	isHealthy    bool // see workerFacts
	mayTake      bool // a move to the worker may start
	hasFollowUps bool
	isRejecting  bool // see refill.rejectedUntil
	wasFull      bool // see refill.wasFull
	held         int  // the unfinished files of this outbox at the worker; set by clusterView.views

	lastReceipt, respondingSince, lastSilence time.Time
}

func (w *worker) view(now time.Time) workerView {
	facts := w.queue.workerFacts()
	w.mu.Lock()
	defer w.mu.Unlock()
	c := &w.contact
	v := workerView{
		Worker:          w.gauge.Worker(facts.failoverAfter),
		kind:            w.kind,
		isCurrent:       w.gauge.IsCurrent(),
		isHealthy:       facts.isHealthy,
		hasFollowUps:    w.queue.followUps.isPending(),
		isRejecting:     now.Before(w.refill.rejectedUntil),
		wasFull:         w.refill.wasFull,
		lastReceipt:     c.lastReceipt,
		respondingSince: c.respondingSince,
		lastSilence:     c.lastSilence,
	}
	v.Unsent = facts.unsent + w.incoming
	v.Delay = w.turn.Delay()
	v.IsDraining = facts.isDraining
	v.Horizon = distantHorizon
	if facts.isNear {
		v.Horizon = nearHorizon
	}
	isLate := c.isPolling && now.Sub(c.last) > 2*v.Horizon
	if v.IsLimited() { // held polls report its load at once
		v.Horizon = nearHorizon
	}
	switch {
	case w.kind == kindOther, facts.isPaused:
		v.State = balance.Unsure
	case c.isLost(facts.failoverAfter):
		v.State = balance.Lost
	case c.isSilent(), isLate:
		v.State = balance.Unsure
	}
	// A follow-up must not meet a file that has returned to the worker.
	v.mayTake = facts.isHealthy && w.incoming == 0 && !v.hasFollowUps && !v.isRejecting
	return v
}
