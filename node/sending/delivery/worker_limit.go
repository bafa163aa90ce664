package delivery

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// This file holds what a sender does for a limited worker, which has the option max_unfinished.

const (
	// minOutcomePause is the least time between the queries that changes of a worker's load cause.
	minOutcomePause = 250 * time.Millisecond
	// drainingPause is the longest pause between the queries to a draining worker that waits for them before it leaves.
	drainingPause = time.Second
)

// refill is the sender's state for a limited worker. The worker's mutex guards it.
type refill struct {
	isWatching bool      // a held poll is in flight
	watchAt    time.Time // no held poll starts earlier
	// wasFull says that the balancer's last step has left no room. Its next step offers new room to moves before the
	// unassigned queue gets it, because a backlog would otherwise starve the files of a lost worker.
	wasFull bool

	giveBackAt time.Time // see emptyLeaving
	isReleased bool      // see releaseIfEmpty

	rejectedUntil time.Time // after a rejection, the worker gets no files until then, or until it states room
	backoff       retry.Backoff
}

// isAtLimit reports whether an offer has failed only because the worker is full.
func isAtLimit(err error) bool { return err != nil && link.ErrorOf(err).Code == link.CodeAtLimit }

// observeRejections closes the worker for files if it has rejected one of a request, and makes a poll due.
func (w *worker) observeRejections(r *request, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.ContainsFunc(r.results, func(result spool.Result) bool { return result.Err == nil }) {
		w.refill.backoff.Reset()
	}
	if !slices.ContainsFunc(r.results, func(result spool.Result) bool { return isAtLimit(result.Err) }) {
		return
	}
	w.kind = kindWorker
	w.refill.rejectedUntil = now.Add(w.refill.backoff.Next(retry.Work))
	if !w.contact.isPolling && !w.contact.isSilent() {
		w.contact.last = time.Time{}
	}
}

// rejectedUntil returns the time before which the worker would probably reject a file.
func (w *worker) rejectedUntil() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.refill.rejectedUntil
}

// observeRoomLocked reopens a worker that has stated room.
func (w *worker) observeRoomLocked(load spool.Load) {
	if load.Room() > 0 && !w.refill.rejectedUntil.IsZero() {
		w.refill.rejectedUntil = time.Time{}
		await.Signal(w.queue.wake)
	}
}

// isLimited reports whether the worker has stated a limit.
func (w *worker) isLimited() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.kind == kindWorker && w.gauge.Load().Limit > 0
}

// setWasFull sets refill.wasFull.
func (w *worker) setWasFull(wasFull bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refill.wasFull = wasFull
}

// startWatch starts a held poll of a limited worker that responds, and then calls done. The ordinary polls continue
// meanwhile, and they alone decide whether the worker is lost.
func (w *worker) startWatch(done func()) {
	facts := w.queue.workerFacts()
	w.mu.Lock()
	defer w.mu.Unlock()
	known := w.gauge.Load()
	isWatchable := w.kind == kindWorker && known.Limit > 0 && !w.contact.isSilent()
	isDue := !w.refill.isWatching && !time.Now().Before(w.refill.watchAt)
	if !isWatchable || !isDue || facts.isPaused {
		return
	}
	w.refill.isWatching = true
	w.env.spawn(func() {
		began := time.Now()
		report, err := facts.link.Act(w.env.ctx, string(w.queue.cluster), spool.WorkerAwait, []string{known.Fingerprint()})
		w.endWatch(began, known, report.Load, err, facts.isNear)
		if err == nil && hasNews(known, report.Load) {
			w.hurryQueries()
		}
		done()
	})
}

// hasNews reports whether a query may find that a job has changed its state, or is what a job waits for.
func hasNews(known, load spool.Load) bool {
	hasRun := load.Finished != known.Finished || load.Running != known.Running
	return hasRun || load.Retrying > known.Retrying || load.Asking > 0
}

func (w *worker) endWatch(began time.Time, known, load spool.Load, err error, isNear bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refill.isWatching = false
	if err != nil || load.Fingerprint() == known.Fingerprint() { // a proxy that does not hold must not cause a busy loop
		w.refill.watchAt = began.Add(retry.WorkerPolling(isNear).First)
	}
	if err == nil {
		w.observeLocked(load, isNear, time.Now())
	} else if !w.contact.isPolling && !w.contact.isSilent() {
		w.contact.last = time.Time{} // makes a poll due
	}
}

// hurryQueries makes the queries for the worker's files due, because it may have outcomes.
func (w *worker) hurryQueries() {
	for _, q := range w.queue.uploader.clusterView(w.queue.cluster).known {
		q.queryBy(w.queue, time.Time{})
	}
}

// isFull reports whether the worker's limit keeps new files away.
func (v workerView) isFull() bool {
	return v.isRejecting || (v.IsLimited() && (v.wasFull || v.Room() == 0))
}

// withRoom returns the workers that are not full. Beside limited workers, a worker that has not responded yet probably has a
// limit too, so it gets one file.
func withRoom(queues []*queue, views []workerView) (candidates []*queue, workers []balance.Worker) {
	hasLimited := slices.ContainsFunc(views, workerView.IsLimited)
	for i, v := range views {
		if hasLimited && v.kind == kindUnknown {
			v.Limit = 1
			v.State = balance.Working
		}
		if !v.isFull() {
			candidates = append(candidates, queues[i])
			workers = append(workers, v.Worker)
		}
	}
	return candidates, workers
}
