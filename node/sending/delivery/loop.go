package delivery

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// loop keeps the queue moving until the uploader stops. It sleeps while nothing is due.
func (q *queue) loop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		var arrivals <-chan struct{}
		if q.attached() {
			arrivals = q.dir.files.Wake()
		}
		select {
		case <-q.env.ctx.Done():
			return
		case <-q.retired:
			return
		case <-q.wake:
		case <-arrivals:
		case <-timer.C:
		}
		timer.Stop()
		if sleep := q.work(); sleep > 0 {
			timer.Reset(sleep)
		}
	}
}

// work does everything that is due. It returns the time until more work is due, or 0 if none is
// scheduled.
func (q *queue) work() time.Duration {
	if !q.workMu.TryLock() {
		return 0 // suspended; the holder of workMu wakes the loop
	}
	defer q.workMu.Unlock()
	began := time.Now()
	q.startProbe()
	if q.attached() {
		q.retryRemovals()
		q.checkHolders()
		q.expire()
		q.load()
		q.failover.unassign()
		q.lookups.start()
		q.startProbe()    // the first file makes an overdue probe necessary
		q.startRequests() // before reassign: one file may show that the collector has recovered
		q.reassignAll()
		q.standIns.startRequest()
	}
	if q.worker.isWorker() || q.retention.hasWorker() {
		q.worker.pool.rouse()
	}
	q.wakeUnassigned()
	return q.sleepTime(began)
}

// reassignAll moves files to other collectors, and loads the next ones, until no file moves.
func (q *queue) reassignAll() {
	for {
		moved := q.failover.reassign()
		if !moved || q.env.ctx.Err() != nil {
			return
		}
		q.load()
	}
}

// startProbe probes an unreachable collector if a probe is due. The probe carries no file, so it
// can be frequent without reading a file or sending one to a hung collector.
func (q *queue) startProbe() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	at, idle := q.recheckAtLocked()
	recheck := idle && !now.Before(at)
	if recheck {
		q.schedule.Suspect(now)
	}
	wantsProbe := recheck || q.neededLocked()
	if q.env.closing.Load() || !wantsProbe {
		return
	}
	if started := q.schedule.StartProbe(now); !started {
		return
	}
	target, generation := q.collector.link, q.collector.generation
	ctx, cancel := context.WithCancel(q.env.ctx)
	q.collector.cancelProbe = cancel
	q.env.spawn(func() {
		defer cancel()
		err := target.Probe(ctx)
		q.mu.Lock()
		defer q.mu.Unlock()
		q.schedule.EndProbe()
		q.collector.recordProbe(generation, err, time.Now())
		if err == nil {
			q.followUps.resume()
		}
		await.Signal(q.wake) // the probe blocked all requests, even to a new address
	})
}

// recheckDelay is how long a failing collector waits for a trial file after its backoff, before a probe
// decides instead. A probe cannot detect a full or hung disk, so a trial file is better evidence.
const recheckDelay = 10 * time.Second

// recheckAtLocked returns when to probe a failing collector whose queue is empty, for example after a
// failover, or whose files wait for the send window.
// Without a probe, its last failure would be reported until the next file arrives. ok is
// false in any other state, and for a failure that lasts until an operator acts.
func (q *queue) recheckAtLocked() (at time.Time, ok bool) {
	at, ok = q.schedule.RetryAt()
	needsTrial := q.collector.listed && q.schedule.Health().State == schedule.Failing
	hasTrialFile := q.loaded > 0 && !q.env.period.Load().closed
	if !ok || !needsTrial || hasTrialFile {
		return at, false
	}
	return at.Add(recheckDelay), !q.collector.failure.Untrusted()
}

// retryRemovals removes delivered files whose removal failed earlier, if the retry is due.
func (q *queue) retryRemovals() { q.removeDelivered(q.env.ctx, q.dir.takeDueRemovals()) }

// codeMaxAge is the code of dead letters that exceeded Config.MaxAge.
const codeMaxAge = "max-age"

// expire turns files into dead letters that have waited for their first delivery for Config.MaxAge.
func (q *queue) expire() {
	maxAge := q.env.cfg.MaxAge
	if maxAge <= 0 {
		return
	}
	now := time.Now()
	q.mu.Lock()
	old := q.schedule.Remove(func(f *file, isDelayed bool) bool {
		awaitsDisk := isDelayed && f.code == codeMaxAge // the file could not be made a dead letter
		return now.Sub(f.item.AgedFrom) >= maxAge && !awaitsDisk && !f.neverExpires
	})
	q.mu.Unlock()
	var expired, delivered []*file
	for _, f := range old {
		f.neverExpires = wasDelivered(q.dir.files, f.item)
		if f.neverExpires {
			delivered = append(delivered, f)
			continue
		}
		expired = append(expired, f)
		if f.code != codeMaxAge {
			f.code = codeMaxAge
			f.reason = expiredReason(maxAge, f.reason)
		}
	}
	q.mu.Lock()
	q.schedule.Requeue(delivered)
	q.mu.Unlock()
	q.release(len(expired), q.dir.deadLetter(q.env.ctx, expired))
}

// wasDelivered reports whether a file has had a receipt, and was retained. It reads the disk.
func wasDelivered(files *outbox.Queue, it outbox.Item) bool {
	if it.Shared() && !it.Released && !files.RetainedEarlier(it) { // a stored receipt would belong to another queue
		return false
	}
	src, err := files.Open(it)
	if err != nil {
		return false
	}
	defer func() { _ = src.Close() }() // only read
	return src.HasReceipt()
}

func expiredReason(maxAge time.Duration, lastFailure string) string {
	if lastFailure == "" {
		return fmt.Sprintf("older than max_age (%s); no attempt was made since the node started", maxAge)
	}
	return fmt.Sprintf("older than max_age (%s); last error: %s", maxAge, lastFailure)
}

// expiryInterval returns how often files are checked against maxAge.
func expiryInterval(maxAge time.Duration) time.Duration { return max(time.Second, maxAge/8) }

// load reads as many files into memory as the schedule asks for. It loads urgent files last, because
// dequeueUrgent finds the files of earlier runs only after dequeue has scanned the directory.
func (q *queue) load() {
	if resumed := q.loadWith(q.schedule.ToLoad, q.dir.dequeue); resumed == 0 {
		q.endResume()
	}
	if q.dir.files.HasUrgent() {
		q.loadWith(q.schedule.UrgentToLoad, q.dir.dequeueUrgent)
	}
}

// loadWith returns the number of loaded files that are jobs at their holders.
func (q *queue) loadWith(wanted func(loaded int) int, dequeue func(context.Context, int) ([]outbox.Item, error)) (resumed int) {
	now := time.Now()
	q.mu.Lock()
	n := min(wanted(q.loaded), q.retention.roomLocked(q.loaded))
	fixed := routing.IsAll(q.collector.mode)
	held := q.retention.holdsOrderLocked()
	q.mu.Unlock()
	if n == 0 || held || q.env.closing.Load() || now.Before(q.loadAt) {
		return 0
	}
	all, err := dequeue(q.env.ctx, n)
	if err != nil {
		q.loadAt = q.dir.retryAt()
	}
	items, jobs := q.resumeJobs(all)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.loaded += len(items)
	var mayHaveMoved []*file
	for i, it := range items {
		if !it.StoresFixed() {
			it.Fixed = fixed
		}
		it.Fixed = it.Fixed || q.env.outbox.Ordered()
		f := newFile(it, now)
		f.job = cmp.Or(f.job, jobs[i])
		f.duplicate = f.duplicate || q.dir.files.RetainedEarlier(it)
		if it.Released && it.Note == nil && !it.Fixed {
			f.doubtSince = q.retention.doubtSinceLocked(now)
		}
		if f.job.IsSuspect() {
			q.followUps.isolate(it.ID)
		}
		if !it.Fixed && q.dir.files.MovedEarlier(it) {
			mayHaveMoved = append(mayHaveMoved, f)
			continue
		}
		q.schedule.Add(f)
	}
	for batch := range slices.Chunk(mayHaveMoved, link.MaxAsk) {
		q.env.spawn(func() { q.findMoved(batch) })
	}
	return len(all) - len(items)
}

// startRequests starts as many requests as the schedule allows.
func (q *queue) startRequests() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	q.schedule.Advance(now)
	if !q.stateLocked().allowsRequests() || q.env.closing.Load() || q.retention.holdsOrderLocked() {
		return
	}
	room, notBefore := q.worker.admission()
	if now.Before(notBefore) || q.followUps.goFirst() {
		return
	}
	q.schedule.SetRoom(room)
	period := q.env.period.Load()
	q.schedule.SetPath(schedule.Path(q.collector.link.Path()))
	q.schedule.SetUrgentOnly(period.closed || q.lookups.isActiveLocked())
	q.schedule.SetOutboxRequests(int(q.env.requests.Load()))
	for {
		scheduled, ok := q.env.cfg.OpenFiles.reserve(func(free int) (schedule.Request[*file], bool) { return q.schedule.Next(now, free) })
		if !ok {
			return
		}
		r := q.newRequestLocked(scheduled, q.dir, period)
		if scheduled.InOrder {
			q.order.sending = new(*scheduled.Files[0])
			r.after = q.retention.lastKeyLocked()
		}
		q.startLocked(r)
	}
}

// startLocked starts the goroutine of a request for files of this queue.
func (q *queue) startLocked(r *request) {
	r.begin()
	q.env.spawn(func() {
		r.perform()
		q.finish(r)
		q.env.uploads.end(r)
	})
}

// wakeUnassigned wakes the cluster's unassigned queue if this queue may have capacity, or if unassigned files are
// urgent and need none. A full queue wakes it too, because a collector on this node may now be the only choice.
func (q *queue) wakeUnassigned() {
	q.mu.Lock()
	listed := q.collector.listed
	mayHaveCapacity := !q.schedule.Health().OK() || q.capacityLocked() > 0 || q.retention.fullLocked()
	hasChoice := !routing.IsAll(q.collector.mode)
	q.mu.Unlock()
	mayTakeFiles := mayHaveCapacity || hasChoice
	if listed && mayTakeFiles {
		q.uploader.wakeUnassigned(q.cluster, mayHaveCapacity)
	}
}

// sleepTime returns the time until more work is due, or 0 if none is scheduled. Deadlines after
// began count even if they have passed, because work may have checked them too early.
func (q *queue) sleepTime(began time.Time) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.env.closing.Load() {
		return 0
	}
	now := time.Now()
	var first time.Time
	consider := func(at time.Time, applies bool) {
		if applies && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	_, until, ok := q.schedule.FirstDelayed()
	consider(until, ok)
	retryAt, ok := q.schedule.RetryAt()
	consider(retryAt, ok && retryAt.After(began) && q.neededLocked())
	recheckAt, ok := q.recheckAtLocked()
	consider(recheckAt, ok)
	consider(q.loadAt, q.loadAt.After(began))
	consider(q.failover.deadlineLocked(now))
	_, rejectedUntil := q.worker.admission()
	consider(rejectedUntil, rejectedUntil.After(began))
	queryAt, ok := q.retention.deadlineLocked()
	consider(queryAt, ok && q.mayAskLocked(q.env.period.Load()))
	consider(now.Add(expiryInterval(q.env.cfg.MaxAge)), q.env.cfg.MaxAge > 0 && q.loaded > 0)
	if q.dir != nil {
		n, at := q.dir.pendingRemovals()
		consider(at, n > 0)
	}
	if first.IsZero() {
		return 0
	}
	return max(first.Sub(now), time.Millisecond)
}

// newRequestLocked returns a request to this queue's collector. from is the queue's own directory, unless the collector
// acts as a stand-in.
func (q *queue) newRequestLocked(scheduled schedule.Request[*file], from *queueDir, period *sendPeriod) *request {
	c := &q.collector
	return &request{
		Request:              scheduled,
		env:                  q.env,
		from:                 from,
		to:                   q,
		toStandIn:            from != q.dir,
		period:               period,
		link:                 c.link,
		generation:           c.generation,
		node:                 c.node,
		legacy:               c.legacy,
		hasEarlierWatermarks: c.hasEarlierWatermarks,
		failure:              c.failure,
		receipts:             c.receipts,
		hasFollowUps:         q.followUps.isPending(),
	}
}

// newRequest is newRequestLocked for a caller without the mutex.
func (q *queue) newRequest(scheduled schedule.Request[*file], from *queueDir) *request {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.newRequestLocked(scheduled, from, q.env.period.Load())
}
