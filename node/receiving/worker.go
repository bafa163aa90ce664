package receiving

import (
	"cmp"
	"math/bits"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/config"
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
	report, err := w.Act(spool.WorkerInspect, nil)
	return report.Load, err == nil
}

// Act implements transfer.Worker.
func (w *worker) Act(action spool.WorkerAction, keys []string) (spool.WorkerReport, error) {
	if w.role.stalled.Load() {
		return spool.WorkerReport{}, errInboxStalled
	}
	w.role.retention.asked(keys)
	if action == spool.WorkerRemove && w.role.cache != nil {
		err := w.role.abandoner.abandon(keys, func() error {
			_, err := w.role.inbox.Load().Act(spool.WorkerRemove, keys, false)
			return err
		})
		if err != nil {
			return spool.WorkerReport{}, err
		}
		action = spool.WorkerInspect
	}
	return unlessStalled(&w.role.monitor, func() (report spool.WorkerReport, err error) {
		box := w.role.inbox.Load()
		count, err := w.count(box)
		if err != nil {
			return report, err
		}
		if len(keys) > 0 {
			if action == spool.WorkerRestore { // first, so that countJobs does not miss a file that returns during the count
				w.role.outcomes.restored(keys)
			}
			report.States, err = box.Act(action, keys, !count.isServed)
			w.role.outcomes.answered(keys, report.States)
		}
		receiving := box.Receiving() // first, so that a file that is published meanwhile is not missed
		report.Load = count.loadAfter(box.Arrivals())
		if report.Load.Limit > 0 {
			report.Load.Receiving = receiving + w.role.countHeld()
		}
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
	load.Limit = w.limit.observe(load, began)
	age := min(maxCountAge, max(minCountAge, countPause*time.Since(began)))
	w.last = workerCount{load: load, arrivals: arrivals, isServed: isServed, until: time.Now().Add(age)}
	return w.last, nil
}

// loadAfter returns the load with the files that have arrived or were withdrawn since the count.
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

const (
	// refillTime is how long the spare files of an automatic limit last. It covers a count, two round trips and a batch.
	refillTime = time.Second
	// maxSpareFiles bounds the spare files of an automatic limit, unless the consumer has more slots.
	maxSpareFiles = 1024
	// paceDecay is the weight of the earlier measurements, each time the consumer finishes files.
	paceDecay = 0.5
)

// unfinishedLimit turns the setting max_unfinished into a number of files. It is not safe for concurrent use.
type unfinishedLimit struct {
	setting config.UnfinishedLimit

	last           spool.Load
	at             time.Time // of last; zero before the first count
	mostFinished   int       // the highest recent Load.Finished
	busy, finished float64   // decaying sums of seconds and files
}

// observe records a count, and returns the limit from now on. It returns 0 if there is none.
func (l *unfinishedLimit) observe(load spool.Load, now time.Time) int {
	if l.setting != config.UnfinishedAuto {
		return int(l.setting)
	}
	l.measure(load, now)
	slots := max(1, load.Slots)
	return slots + max(slots, l.filesPerRefill())
}

func (l *unfinishedLimit) measure(load spool.Load, now time.Time) {
	// A file that is just starting may count as both unread and running. Finished then dips, which is no progress.
	if l.at.IsZero() || l.mostFinished > load.Finished+max(1, load.Slots) {
		l.mostFinished = load.Finished
	}
	finished := max(0, load.Finished-l.mostFinished)
	l.mostFinished += finished
	if finished > 0 {
		l.busy *= paceDecay
		l.finished *= paceDecay
	}
	wasBusy := finished > 0 || l.last.Unread+l.last.Running > 0
	if wasBusy && !l.at.IsZero() {
		l.busy += now.Sub(l.at).Seconds()
		l.finished += float64(finished)
	}
	l.last = load
	l.at = now
}

// filesPerRefill returns the files that the consumer finishes in refillTime. It rounds up to a power of two, because
// every change of the limit ends the polls that senders are holding.
func (l *unfinishedLimit) filesPerRefill() int {
	if l.busy <= 0 {
		return 0
	}
	files := uint(min(maxSpareFiles, refillTime.Seconds()*l.finished/l.busy))
	if files == 0 {
		return 0
	}
	return 1 << bits.Len(files-1)
}

// admits implements inbox.Config.Admits. If the count fails, the inbox rejects the file with the real cause.
func (r *role) admits(receiving int) bool {
	if r.isLeaving.Load() {
		return false
	}
	load, ok := r.worker.Load()
	return !ok || load.Unread+load.Running+receiving+r.countHeld() < load.Limit
}
