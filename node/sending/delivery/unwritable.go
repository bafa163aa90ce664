package delivery

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// Dead letters with the code unwritable are sent without a command when their obstacle is gone. This file starts an
// [outbox.Trial] for each obstacle, and acts on the results.

const (
	// maxTrials limits the trials that a queue starts together. Further obstacles take turns.
	maxTrials = 256
	// promptProbeTime is how long RetryUnwritable waits for a collector that does not respond.
	promptProbeTime = 4 * time.Second
)

// RetryUnwritable tries one file for each obstacle at once, and never blocks. The returned function reports whether the
// results are known. The dead letters of the repaired obstacles are then queued. It does not wait for a collector that is
// paused or failing, or for the send window.
func (u *Uploader) RetryUnwritable() (isDone func() bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	var running atomic.Int64
	for _, q := range u.obstructedLocked() {
		running.Add(1)
		u.spawn(func() {
			defer running.Add(-1)
			if u.outbox.Ordered() {
				q.retryFirst()
			} else {
				q.trials.runAll()
			}
		})
	}
	return func() bool { return running.Load() == 0 }
}

// trialLoop starts the trials that are due. An ordered outbox needs none, because its first file stays queued.
func (u *Uploader) trialLoop() {
	for await.Sleep(u.ctx, retry.Unwritable.Delay(1, nil)) {
		u.mu.Lock()
		for _, q := range u.obstructedLocked() {
			u.spawn(q.trials.startDue)
		}
		u.mu.Unlock()
	}
}

// obstructedLocked returns the queues whose files may wait for the repair of an obstacle.
func (u *Uploader) obstructedLocked() (all []*queue) {
	if !u.acceptsWork() {
		return nil
	}
	names := u.outbox.DeadLetters().ObstructedQueues()
	for name, q := range u.queues {
		if _, isBlocked := q.unwritableFirst(); isBlocked || slices.Contains(names, name) {
			all = append(all, q)
		}
	}
	return all
}

// trials starts the trials of one queue. It is safe for concurrent use.
type trials struct {
	q *queue

	isBusy  atomic.Bool // startDue is running, and owns the next two fields
	backoff retry.Backoff
	probeAt time.Time

	startMu   sync.Mutex           // guards the fields below; held across disk operations, and acquired before any mu
	obstacles map[string]*obstacle // by path
	isFailing bool                 // the last start had a disk error
}

// startDue starts the trials that are due, and does not wait for them.
func (t *trials) startDue() {
	if wasBusy := t.isBusy.Swap(true); wasBusy {
		return
	}
	defer t.isBusy.Store(false)
	if time.Now().Before(t.probeAt) || !t.mayStart() {
		return
	}
	if policy, err := t.q.probeForTrials(t.q.env.ctx); err != nil {
		t.probeAt = time.Now().Add(t.backoff.Next(policy))
		return
	}
	t.backoff.Reset()
	t.start((*obstacle).isDue)
}

// runAll tries the obstacles, whether or not they are due, until none is left or one is known to remain.
func (t *trials) runAll() {
	if !t.mayStart() {
		return
	}
	ctx, cancel := context.WithTimeout(t.q.env.ctx, promptProbeTime)
	defer cancel()
	if _, err := t.q.probeForTrials(ctx); err != nil {
		return
	}
	isTried := map[*obstacle]bool{}
	for {
		t.q.awaitWhileSending(t.haveResults) // a running trial may have met its obstacle just before the repair
		started := t.start(func(o *obstacle) bool { return !isTried[o] })
		t.q.awaitWhileSending(t.haveResults)
		if len(started) == 0 || slices.ContainsFunc(started, (*obstacle).remains) {
			return
		}
		for _, o := range started {
			isTried[o] = true
		}
	}
}

// mayStart reports whether a probe could lead to a trial.
func (t *trials) mayStart() bool {
	if isAllowed, _ := t.q.maySend(); !isAllowed {
		return false
	}
	candidates, err := t.q.env.outbox.DeadLetters().TrialCandidates(t.q.env.ctx, t.q.name)
	return len(candidates) > 0 || err != nil // start reports the error
}

func (t *trials) haveResults() bool {
	t.startMu.Lock()
	defer t.startMu.Unlock()
	for _, o := range t.obstacles {
		if o.awaitsResult() {
			return false
		}
	}
	return true
}

// start begins a trial for the wanted obstacles that have none, and returns those obstacles.
func (t *trials) start(isWanted func(*obstacle) bool) (started []*obstacle) {
	t.startMu.Lock()
	defer t.startMu.Unlock()
	q := t.q
	dead := t.q.env.outbox.DeadLetters()
	if isAllowed, isHealthy := q.maySend(); !isAllowed || !isHealthy {
		return nil
	}
	candidates, failure := dead.TrialCandidates(q.env.ctx, q.name)
	wanted := t.updateLocked(candidates, isWanted)
	var items []outbox.Item
	for _, o := range wanted[:min(len(wanted), maxTrials)] {
		trial, it, err := dead.BeginTrial(q.env.ctx, candidates[o.path], o)
		failure = errors.Join(failure, err)
		if trial != nil {
			o.begin(trial, it)
			started = append(started, o)
			items = append(items, it)
		}
	}
	for _, files := range q.env.outbox.Queues() {
		if files.Name() == q.name { // the trial may be its first file in this run
			q.attach(files)
		}
	}
	q.addTrials(items)
	if failure != nil && !t.isFailing && !q.env.stopped(failure) {
		q.env.logRetryFailure(q.id, failure)
	}
	t.isFailing = failure != nil
	return started
}

// updateLocked forgets the obstacles that are gone. It returns the wanted obstacles without a running trial, the least
// recently tried first.
func (t *trials) updateLocked(candidates map[string]outbox.Dead, isWanted func(*obstacle) bool) (wanted []*obstacle) {
	known := t.obstacles
	t.obstacles = map[string]*obstacle{}
	for path := range candidates {
		o := known[path]
		if o == nil {
			o = &obstacle{queue: t.q.name, path: path}
		}
		t.obstacles[path] = o
		if !o.hasTrial() && isWanted(o) {
			wanted = append(wanted, o)
		}
	}
	slices.SortFunc(wanted, func(a, b *obstacle) int { return a.lastTried().Compare(b.lastTried()) })
	return wanted
}

func (e *environment) logRetryFailure(id fsm.CollectorID, err error) {
	e.cfg.Logger.Warn("cannot retry the dead letters for an unwritable directory", "collector", id, "err", err, "remedy", "check the disk of the outbox")
}

// maySend reports whether the table, the pauses and the send window allow a request, and whether the breaker does.
func (q *queue) maySend() (isAllowed, isHealthy bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.collector.listed && q.mayAskLocked(q.env.period.Load()), q.collector.healthy()
}

// probeForTrials keeps the dead letters in place while the inbox is unreachable or paused, which an idle queue does not
// notice. It returns the policy for an error.
func (q *queue) probeForTrials(ctx context.Context) (retry.Policy, error) {
	q.mu.Lock()
	target, generation := q.collector.link, q.collector.generation
	q.mu.Unlock()
	err := target.Probe(ctx)
	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil {
		return q.collector.retryPolicy(link.ErrorOf(err), true), err
	}
	if q.schedule.Health().State == schedule.Unreachable {
		q.collector.recordProbe(generation, nil, time.Now())
		await.Signal(q.wake)
	}
	return retry.Unwritable, nil
}

// addTrials schedules the files of trials ahead of any backlog.
func (q *queue) addTrials(items []outbox.Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.loaded += len(items)
	for _, it := range items {
		q.schedule.Requeue([]*file{newFile(it, time.Now())})
	}
	await.Signal(q.wake)
}

// awaitWhileSending returns when isDone is true or the queue cannot send.
func (q *queue) awaitWhileSending(isDone func() bool) {
	var backoff retry.Backoff
	for {
		if isAllowed, isHealthy := q.maySend(); !isAllowed || !isHealthy || isDone() {
			return
		}
		if !await.Sleep(q.env.ctx, backoff.Next(retry.Imminent)) {
			return
		}
	}
}

// unwritableFirst returns the first file of an ordered queue, and whether an obstacle blocks it. The attempts of the
// result include an attempt in flight.
func (q *queue) unwritableFirst() (first file, isBlocked bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	first, _ = q.firstLocked()
	if q.order.sending != nil {
		first.attempts++
	}
	return first, first.blocks && first.isUnwritable()
}

// retryFirst waits for a new attempt at the file that an obstacle blocks in an ordered queue.
func (q *queue) retryFirst() {
	blocked, isBlocked := q.unwritableFirst()
	if !isBlocked {
		return
	}
	q.awaitWhileSending(func() bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		if first, _ := q.firstLocked(); first.item.ID != blocked.item.ID || first.attempts > blocked.attempts {
			return true
		}
		if _, until, isDelayed := q.schedule.FirstDelayed(); isDelayed {
			q.schedule.Advance(until)
			await.Signal(q.wake)
		}
		return false
	})
}

// obstacle is what a queue knows about an entry that its inbox cannot write to. It is the note of its trials, and is safe
// for concurrent use.
type obstacle struct {
	queue, path string
	isUploaded  atomic.Bool // the latest trial has sent content of a large file

	mu      sync.Mutex // guards the fields below; acquired last
	trial   *outbox.Trial
	began   time.Time
	result  trialResult
	mtime   time.Time     // of the trial's file
	digest  *spool.Digest // of that file if it is large, so that the next trial need not read it
	uploads int           // consecutive failed trials with isUploaded
	dueAt   time.Time
}

type trialResult uint8

const (
	trialPending  trialResult = iota
	trialDelayed              // the file has failed for another reason
	trialRejected             // the obstacle remains
	trialPassed               // the file is delivered, or has met another obstacle
)

func (o *obstacle) begin(t *outbox.Trial, it outbox.Item) {
	o.mu.Lock()
	defer o.mu.Unlock()
	isSameFile := o.trial != nil && o.trial.ID == t.ID && o.mtime.Equal(it.MTime)
	if !isSameFile {
		o.digest = nil
	}
	if o.result == trialPassed { // the obstacle has returned
		o.uploads = 0
	}
	o.trial = t
	o.mtime = it.MTime
	o.began = time.Now()
	o.result = trialPending
	o.dueAt = time.Time{}
	o.isUploaded.Store(false)
}

func (o *obstacle) setResult(result trialResult) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.result != trialPassed {
		o.result = result
	}
}

// reject records that the obstacle remains. An inbox rejects most files before their content. It needs one upload after
// its restart, and every upload for an obstacle that only a rename reveals.
func (o *obstacle) reject(digest *spool.Digest) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.result = trialRejected
	o.digest = digest
	if !o.isUploaded.Load() {
		o.uploads = 0
		return
	}
	if o.uploads > 0 {
		o.dueAt = time.Now().Add(retry.WastedUpload.Delay(o.uploads, nil))
	}
	o.uploads++
}

func (o *obstacle) hasResult(result trialResult) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.result == result
}

func (o *obstacle) remains() bool { return !o.hasResult(trialPassed) }

func (o *obstacle) hasTrial() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.trial != nil && !o.trial.HasEnded()
}

func (o *obstacle) awaitsResult() bool { return o.hasTrial() && !o.hasResult(trialDelayed) }

func (o *obstacle) isDue() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !time.Now().Before(o.dueAt)
}

func (o *obstacle) lastTried() time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.began
}

func (o *obstacle) knownDigest() *spool.Digest {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.digest
}

// tested returns the obstacle that a file with a trial tests.
func (f *file) tested() *obstacle { return f.trial.Note.(*obstacle) }

// trialBody is the content of a large file with a trial.
type trialBody struct {
	io.ReaderAt
	tested *obstacle
}

func (b trialBody) ReadAt(p []byte, offset int64) (int, error) {
	b.tested.isUploaded.Store(true)
	return b.ReaderAt.ReadAt(p, offset)
}

// recordTrials retries the dead letters of the obstacles that the request's files have passed. It runs before the
// trials end, so that a wait finds these dead letters in their queues.
func (r *request) recordTrials() {
	passed := map[string]map[string]bool{} // by queue and path
	for i, f := range r.Files {
		if f.trial == nil {
			continue
		}
		o := f.tested()
		result := o.resultOf(r.results[i].Err, r.to.name)
		o.setResult(result)
		if result != trialPassed {
			continue
		}
		if passed[o.queue] == nil {
			passed[o.queue] = map[string]bool{}
		}
		passed[o.queue][o.path] = true
	}
	if len(passed) == 0 {
		return
	}
	selects := func(e outbox.DeadEntry) bool { return passed[e.Queue] != nil }
	n, err := r.to.uploader.Retry(r.env.ctx, selects, func(d outbox.Dead) bool {
		return passed[d.Queue][d.Reason.Obstacle] && d.AwaitsRepair()
	})
	r.env.cfg.Logger.Info("an unwritable directory was repaired; retrying its dead letters", "collector", r.to.id, "further_files", n)
	if err != nil && !r.env.stopped(err) { // the remaining dead letters get another trial
		r.env.logRetryFailure(r.to.id, err)
	}
}

// resultOf classifies an attempt at the collector of a queue. After a rejection, another collector may still take the file.
func (o *obstacle) resultOf(err error, queue string) trialResult {
	if err == nil {
		return trialPassed
	}
	switch e := link.ErrorOf(err); {
	case e.Code != link.CodeUnwritable:
		return trialDelayed
	case queue == o.queue && e.Obstacle != o.path:
		return trialPassed
	}
	return trialPending
}

// undoTrials restores the dead letters whose obstacles remain, without a log line, an event or a count. It returns the
// other files, and the files that stay queued because of a disk error.
func (d *queueDir) undoTrials(files []*file) (others, kept []*file) {
	for _, f := range files {
		if f.trial == nil || !f.isUnwritable() || !f.tested().remains() {
			others = append(others, f)
			continue
		}
		f.tested().reject(f.digest)
		isKept, err := d.files.UndoTrial(f.trial, f.item, f.duplicate || f.inDoubt())
		d.setFault(opDeadLetter, err)
		if err != nil {
			f.tested().setResult(trialDelayed)
		}
		if isKept {
			kept = append(kept, f)
		}
	}
	return others, kept
}
