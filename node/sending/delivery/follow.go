package delivery

import (
	"context"
	"errors"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// While a pool needs a worker's load, it keeps one [spool.Follow] in flight. The worker holds that request until it has
// news, and returns its load and the states of the sender's jobs. The request thus takes the place of the queue's queries.
// It also carries the sender's orders: an order ends the hold, and leaves with the next request.

// errHoldEnded is the result of a request that an order has ended. It says nothing about the worker.
var errHoldEnded = errors.New("an order has ended the held request")

const (
	// minOutcomePause is the least time between two requests that ask for the states of jobs.
	minOutcomePause = 250 * time.Millisecond
	// drainingPause is the longest pause between the queries to a draining worker that waits for them before it leaves.
	drainingPause = time.Second
	// On a LAN, a request is cheap, and shows soon that the worker has vanished. A hold there lasts a quarter of the time
	// for which the load has not changed, within these bounds.
	minNearHold = time.Second
	maxNearHold = 5 * time.Second
)

// startFollowing starts the next request if it is due. isBusy says that a worker of the cluster has unfinished files. It
// returns when that request will be due, or zero.
func (w *worker) startFollowing(isBusy bool) time.Time {
	facts := w.queue.workerFacts()
	w.mu.Lock()
	defer w.mu.Unlock()
	c := &w.contact
	c.isFollowed = true
	if c.isAsking || facts.isPaused {
		return time.Time{}
	}
	at, interval := c.nextAt, c.interval
	if !w.respondsLocked() {
		at, interval = w.nextPollLocked(facts, isBusy)
	}
	if time.Now().Before(at) {
		return at
	}
	c.isAsking = true
	c.interval = interval
	f := spool.Follow{Known: w.gauge.Load()}
	if w.respondsLocked() && w.gauge.IsCurrent() {
		f.Hold = spool.MaxHold
	}
	if facts.isNear {
		f.Hold = min(f.Hold, maxNearHold, max(minNearHold, time.Since(c.changedAt)/4))
	}
	isQuery := w.respondsLocked()
	w.env.spawn(func() { w.follow(f, isQuery) })
	return time.Time{}
}

// mayBeWorker reports whether the collector has neither stated its kind nor rejected a request. It then asks the collector,
// and wakes a queue with the response.
func (w *worker) mayBeWorker(asker *queue) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := &w.contact
	if hasRejected := c.last.After(c.lastFailure); w.kind != kindUnknown || hasRejected {
		return false
	}
	if !c.isAsking && time.Since(c.last) >= maxNearHold {
		c.isAsking = true
		w.env.spawn(func() {
			_, _ = w.send(spool.Follow{}) // it records the kind or the failure
			if w.isWorker() {
				w.pool.rouse()
			}
			await.Signal(asker.wake)
		})
	}
	return true
}

func (w *worker) respondsLocked() bool { return w.kind == kindWorker && !w.contact.isSilent() }

// nextPollLocked returns when to ask a collector that has not responded as a worker, and the next value of contact.interval.
func (w *worker) nextPollLocked(facts workerFacts, isBusy bool) (at time.Time, following time.Duration) {
	c := &w.contact
	polling := retry.WorkerPolling(facts.isNear)
	pause, following := polling.Next(max(c.interval, polling.First), isBusy && w.kind != kindOther)
	silence := max(0, c.last.Sub(c.silentSince))
	switch {
	case !c.isSilent():
	case w.kind == kindUnknown: // the table lists a new inbox just before it listens, and only a connection shows that it is near
		pause = min(pause, max(retry.WorkerPolling(true).First, silence))
	case w.kind == kindWorker && silence < facts.failoverAfter: // this poll decides whether the worker is lost
		pause = min(pause, facts.failoverAfter-silence)
	}
	return c.last.Add(pause), following
}

// stopFollowing forgets what becomes outdated while the pool does not follow the worker.
func (w *worker) stopFollowing() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.gauge.Expire()
	if w.contact.isFollowed {
		w.contact.isFollowed = false
		await.Signal(w.queue.wake) // it must ask for the failed jobs itself
	}
	if !w.queue.followUps.isPending() {
		w.contact.silentSince = time.Time{}
	}
}

// isFollowed reports whether the pool's requests ask for the states of the worker's jobs.
func (w *worker) isFollowed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.contact.isFollowed && w.respondsLocked()
}

// follow sends one request. With isQuery, it includes the query for the worker's jobs, unless the last one has just ended.
func (w *worker) follow(f spool.Follow, isQuery bool) {
	var qu *query
	if isQuery {
		qu, f.Hold = w.queue.beginHeldQuery(f.Hold)
	}
	isSent := false
	send := func(keys []string) ([]spool.Processing, error) {
		isSent = true
		f.Keys = keys
		return w.send(f)
	}
	if qu != nil {
		qu.follow = send
		w.queue.runQuery(qu)
	}
	if !isSent {
		_, _ = send(nil) // the queue's condition reports a collector that fails
	}
}

// order sends an order, and returns the states of its files.
func (w *worker) order(order spool.WorkerAction, ids []spool.ID) ([]spool.Processing, error) {
	w.mu.Lock()
	w.contact.orders++
	if w.contact.endHold != nil {
		w.contact.endHold()
	}
	w.mu.Unlock()

	report, err := w.exchange(spool.Follow{Order: order, Keys: keysOf(ids)})
	return report.States, err
}

// exchange sends a request in its turn, and records the response.
func (w *worker) exchange(f spool.Follow) (spool.WorkerReport, error) {
	w.turn.Lock()
	defer w.turn.Unlock()
	ctx, cancel := context.WithCancelCause(w.env.ctx)
	defer cancel(nil)

	w.mu.Lock()
	if f.Order != "" {
		w.contact.orders--
	}
	if w.contact.orders > 0 {
		f.Hold = 0
	}
	due := time.Now().Add(f.Hold)
	w.contact.endHold = func() {
		if time.Now().Before(due) { // a response that is overdue decides whether the worker is lost
			cancel(errHoldEnded)
		}
	}
	w.mu.Unlock()

	report, err := w.queue.workerFacts().link.Follow(ctx, string(w.queue.cluster), f)
	if err != nil && errors.Is(context.Cause(ctx), errHoldEnded) {
		return report, errHoldEnded
	}
	w.observeResponse(report.Load, err, due)
	return report, err
}

// send sends a request without an order, and schedules the next one.
func (w *worker) send(f spool.Follow) ([]spool.Processing, error) {
	began := time.Now()
	report, err := w.exchange(f)
	if err != nil {
		await.Signal(w.queue.wake) // it must ask for the jobs itself
	} else if hasNews(f.Known, report.Load) {
		w.hurryQueries()
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.contact.isAsking = false
	if isUnchanged := report.Load.Fingerprint() == f.Known.Fingerprint(); isUnchanged { // a proxy may not hold the request
		w.contact.nextAt = began.Add(min(f.Hold, minOutcomePause))
	} else {
		w.contact.changedAt = time.Now()
	}
	w.pool.signal()
	return report.States, err
}

// hasNews reports whether a query may find that a job has changed its state, or is what a job waits for.
func hasNews(known, load spool.Load) bool {
	hasRun := load.Finished != known.Finished || load.Running != known.Running
	return hasRun || load.Retrying > known.Retrying || load.Asking > 0
}

// hurryQueries makes the queries for the worker's files due. The last request may not have named all of them.
func (w *worker) hurryQueries() {
	for _, q := range w.pool.uploader.clusterView(w.queue.cluster).known {
		q.queryBy(w.queue, time.Time{})
	}
}
