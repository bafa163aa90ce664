package receiving

import (
	"cmp"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

const (
	// A count of a worker's files is used for countPause times its duration, within these bounds.
	minCountAge = 50 * time.Millisecond
	maxCountAge = time.Second
	countPause  = 50
)

// worker implements transfer.Worker for an inbox with the option `worker`.
type worker struct {
	role *role

	counting longlock.Mutex // guards the fields below
	backlog  inbox.BacklogCounter
	watch    each.Watch
	last     workerCount
	limit    unfinishedLimit
}

// workerCount is one count of a worker's files.
type workerCount struct {
	load     spool.Load
	arrivals int  // see inbox.Inbox.Arrivals
	isServed bool // the consumer is `bucket-relay each`
	until    time.Time
}

// newWorker returns transfer.CollectorConfig.Worker.
func (r *role) newWorker() transfer.Worker {
	if !r.cfg.Worker {
		return nil
	}
	return &worker{role: r, watch: each.Watch{Inbox: r.cfg.Spool}, limit: unfinishedLimit{setting: r.cfg.MaxUnfinished}}
}

// Load implements transfer.Worker.
func (w *worker) Load() (load spool.Load, ok bool) {
	report, err := w.Inspect(nil)
	return report.Load, err == nil
}

// Inspect implements transfer.Worker.
func (w *worker) Inspect(keys []string) (spool.WorkerReport, error) {
	return w.report(keys, func(box *inbox.Inbox, _ workerCount) ([]spool.Processing, error) { return box.States(keys) })
}

// Act implements transfer.Worker.
func (w *worker) Act(action spool.WorkerAction, keys []string) (spool.WorkerReport, error) {
	switch {
	case w.role.stalled.Load():
		return spool.WorkerReport{}, errInboxStalled
	case action == spool.WorkerKeep:
		w.role.outcomes.keep(keys)
		if err := w.role.syncs.End(); err != nil { // the worker may have the only good copies
			return spool.WorkerReport{}, err
		}
		return w.Inspect(keys)
	case action == spool.WorkerRemove && w.role.cache != nil:
		if err := w.role.abandoner.abandon(keys, inbox.Recall{TakesRetries: true}); err != nil {
			return spool.WorkerReport{}, err
		}
		return w.Inspect(keys)
	}
	return w.report(keys, func(box *inbox.Inbox, count workerCount) ([]spool.Processing, error) {
		states, err := box.Recall(keys, inbox.Recall{ReadsInPlace: !count.isServed, TakesRetries: action != spool.WorkerRecall})
		for i, p := range states {
			if p.State.IsRecalled() && w.role.cache != nil {
				w.role.cache.Abandon(trackingIDs(keys[i])...)
			}
		}
		return states, err
	})
}

// report returns the load, and the states that statesOf returns for keys.
func (w *worker) report(keys []string, statesOf func(*inbox.Inbox, workerCount) ([]spool.Processing, error)) (spool.WorkerReport, error) {
	if w.role.stalled.Load() {
		return spool.WorkerReport{}, errInboxStalled
	}
	w.role.retention.asked(keys)
	return unlessStalled(&w.role.monitor, func() (report spool.WorkerReport, err error) {
		box := w.role.inbox.Load()
		count, err := w.count(box)
		if err != nil {
			return report, err
		}
		if len(keys) > 0 {
			report.States, err = statesOf(box, count)
			w.role.outcomes.answered(keys, report.States)
		}
		receiving := box.Receiving() // first, so that a file that is published meanwhile is not missed
		report.Load = count.loadAfter(box.Arrivals())
		report.Load.Receiving = receiving + w.role.countHeld()
		if w.role.cache != nil {
			report.Load.Tries = w.role.cache.Tries()
			report.Load.Asking = w.role.cache.Asking()
		}
		return report, err
	})
}

// count returns a recent count.
func (w *worker) count(box *inbox.Inbox) (workerCount, error) {
	w.counting.Lock()
	defer w.counting.Unlock()
	began := time.Now()
	if began.Before(w.last.until) {
		return w.last, nil
	}
	unread, arrivals, err := w.backlog.Count(box)
	if err != nil {
		return workerCount{}, err
	}
	load, isServed, err := w.watch.Load() // second, so that it includes a file that `each` takes meanwhile
	if err != nil {
		load.State = spool.ConsumerFailing // the inbox's status has the cause
	}
	load.Unread = unread
	load.Finished = arrivals - unread - load.Running
	if since := w.role.each.status.Load().StoppedSince(); load.State == spool.ConsumerStopped && !since.IsZero() {
		load.StoppedFor = time.Since(since)
	}
	load.Receiving = w.role.countHeld() // a report adds the uploads
	load.Limit = w.limit.observe(load, began)
	age := min(maxCountAge, max(minCountAge, countPause*time.Since(began)))
	w.last = workerCount{load: load, arrivals: arrivals, isServed: isServed, until: time.Now().Add(age)}
	return w.last, nil
}

// loadAfter returns the load with the files that have arrived or were recalled since the count.
func (c workerCount) loadAfter(arrivals int) spool.Load {
	load := c.load
	load.State = cmp.Or(load.State, spool.ConsumerWorking)
	load.Unread = max(0, load.Unread+arrivals-c.arrivals)
	if !c.isServed {
		load.Running = min(1, load.Unread)
		load.Unread -= load.Running
	}
	return load
}
