package delivery

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// move takes retained files from a worker: it withdraws them, makes sure of another copy, and has them removed. They go to
// another worker and stay in their queue, or else become unassigned. It runs in its own goroutine. balance/DESIGN.md has
// the protocol and its crash table.
type move struct {
	movePlan
	env       *environment
	queue     *queue    // retains the files
	batch     *jobBatch // the reservation at the donor
	donorName message.Text
	files     []*movingFile // oldest first
	presumed  *retainedFile // see holder.presumedRunning
}

// movingFile is one file of a move. It is in doubt if the taker may have published it.
type movingFile struct {
	file
	retained *retainedFile // guarded by the queue's mutex
	binding  binding       // to the donor, if the file stays there

	mayBeWithdrawn bool
	hasArrived     bool // the taker has issued a receipt
	isSafe         bool // the donor may delete its copy
}

// start runs the move, and calls onProgress if a file has arrived or was found to be bound. Close waits for a move as for
// a request.
func (m *move) start(failoverAfter time.Duration, onProgress func()) {
	if m.taker != nil {
		m.taker.addIncoming(len(m.files))
	}
	m.env.requests.Add(1)
	m.env.spawn(func() {
		defer m.env.requests.Add(-1)
		if m.taker != nil {
			m.queue.dir.files.RecordMoved(itemsOf(filesOf(m.files)))
		}
		leaving := m.withdraw()
		stopRenewing := m.keepWithdrawn()
		leaving = m.returnJobs(leaving)
		if m.taker != nil {
			m.deliver(leaving, failoverAfter)
		} else {
			m.unassign(leaving)
		}
		stopRenewing()
		m.finish()
		if slices.ContainsFunc(m.files, func(f *movingFile) bool { return f.hasArrived || !m.overcomes(f.binding) }) {
			onProgress()
		}
	})
}

// withdraw asks a donor that responds to withdraw the files. It returns the files that may go to the taker.
func (m *move) withdraw() (leaving []*movingFile) {
	if m.from.State == balance.Lost {
		for _, f := range m.files {
			f.duplicate = true
		}
		return m.files
	}
	states, err := m.donor.act(m.action(), keysOf(m.idsAt(m.donor, func(*movingFile) bool { return true })))
	if err != nil {
		for _, f := range m.files {
			f.mayBeWithdrawn = true
		}
		return nil
	}
	for i, f := range m.files {
		state := states[i].State
		f.mayBeWithdrawn = state.Withdrawn()
		f.duplicate = state != spool.ProcessingWithdrawn
		f.binding = m.bindingOf(state)
		if m.overcomes(f.binding) {
			leaving = append(leaving, f)
		}
	}
	return leaving
}

// keepWithdrawn repeats the withdrawal during a long transfer, until the caller calls stop.
func (m *move) keepWithdrawn() (stop func()) {
	keys := keysOf(m.idsAt(m.donor, func(f *movingFile) bool { return f.mayBeWithdrawn }))
	ctx, cancel := context.WithCancel(m.env.ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for len(keys) > 0 && await.Sleep(ctx, spool.WithdrawalTime/5) {
			_, _ = m.donor.act(spool.WorkerWithdraw, keys) // at worst, the donor restores the files and flags them
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// returnJobs counts the runs and attempts of the files that leave the donor, and ends the jobs that must not run again. It
// returns the others.
func (m *move) returnJobs(leaving []*movingFile) (waiting []*movingFile) {
	load := m.donor.load()
	var reports []spool.Job
	if load.IsCache() && m.from.State != balance.Lost {
		reports = m.progressOf(leaving)
	}
	changes := make([]jobChange, len(leaving))
	for i, f := range leaving {
		c := jobChange{file: f.retained, from: f.job}
		if reports != nil {
			c.report = reports[i]
			f.job = f.job.Progress(c.report, load)
		}
		f.job = f.job.Return(m.lastRunOf(f, c.report, load))
		c.to = f.job
		changes[i] = c
	}
	_ = m.batch.recordJobs(changes) // logged; the counts also stay in memory

	var cancelled []*retainedFile
	var failed []stateChange
	for _, f := range leaving {
		switch f.job.State {
		case job.Cancelled:
			f.isSafe = true
			cancelled = append(cancelled, f.retained)
		case job.Failed:
			f.isSafe = m.queue.isIntact(m.env.ctx, f.item)
			failed = append(failed, stateChange{f.retained, f.job.Processing()})
		default:
			waiting = append(waiting, f)
		}
	}
	_, _ = m.batch.drop(m.env.ctx, cancelled) // a file that stays is sent again, and is still cancelled
	m.batch.recordOutcomes(failed)
	return waiting
}

// progressOf returns the reports of a cache, or nil if it does not respond. A job that is unread has nothing to report.
func (m *move) progressOf(files []*movingFile) []spool.Job {
	if !slices.ContainsFunc(files, func(f *movingFile) bool { return f.duplicate }) {
		return nil
	}
	ids := make([]spool.ID, len(files))
	for i, f := range files {
		ids[i] = m.queue.idAt(m.donor.queue, f.item.ID)
	}
	return newJobsAt(m.donor.queue).act(m.env.ctx, spool.JobProgress, ids)
}

// lastRunOf says whether the donor has begun a run that has no outcome. Only limited workers come and go, so the runs at
// other workers do not count. Only a cache announces the run of a suspect, so any other worker's oldest job is blamed.
func (m *move) lastRunOf(f *movingFile, report spool.Job, donor spool.Load) job.Run {
	isLost := m.from.State == balance.Lost
	mayBeInterrupted := m.from.IsDraining && f.duplicate && report.State == ""
	switch {
	case report.Interrupted > 0:
		return job.Begun
	case !m.from.IsLimited(), !isLost && !mayBeInterrupted:
		return job.NotBegun
	case f.retained == m.presumed && !donor.IsCache():
		return job.Begun
	case m.from.IsDraining: // an announced stop is no crash
		return min(job.Begun, f.job.RunAtLoss())
	}
	return f.job.RunAtLoss()
}

// unassign returns files to the unassigned queue. The sender's copy becomes the only one, so a file stays with a donor that
// responds unless that copy is intact.
func (m *move) unassign(leaving []*movingFile) {
	var files []*retainedFile
	var notes []*file
	for _, f := range leaving {
		f.isSafe = m.queue.isIntact(m.env.ctx, f.item)
		if f.isSafe || (m.from.State == balance.Lost && m.env.ctx.Err() == nil) {
			files = append(files, f.retained)
			notes = append(notes, &file{duplicate: f.duplicate, wasUnread: !f.duplicate, job: f.job})
		}
	}
	if len(files) == 0 {
		return
	}
	if _, err := m.batch.requeue(files, notes, "", m.reason()); err != nil {
		m.env.cfg.Logger.Warn("cannot take jobs back from a worker", "worker", m.donorName, "err", err)
		for _, f := range leaving {
			f.isSafe = false
		}
	}
}

// deliver sends files to the taker. It repeats interrupted requests for failoverAfter, because only the taker's response
// can prevent a duplicate.
func (m *move) deliver(files []*movingFile, failoverAfter time.Duration) {
	files = m.send(files)
	firstFailure := time.Now()
	var backoff retry.Backoff
	for len(files) > 0 && time.Since(firstFailure) < failoverAfter {
		if !await.Sleep(m.env.ctx, backoff.Next(retry.Unavailable)) || !m.mayRetry() {
			return
		}
		files = m.send(files)
	}
}

func (m *move) mayRetry() bool {
	maySend := m.env.acceptsWork() && !m.env.period.Load().closed
	return maySend && m.taker.queue.queryTarget().acceptsQueries() && !m.queue.isChanging()
}

// send offers files to the taker until it fails as a whole. It returns the files that need another attempt.
func (m *move) send(files []*movingFile) (again []*movingFile) {
	for len(files) > 0 && len(again) == 0 {
		r, ok := m.taker.queue.standInFor(m.queue.dir, filesOf(files), m.env.period.Load())
		if !ok {
			break
		}
		r.isMove = true
		r.send()
		now := time.Now()
		m.taker.queue.record(r, now, m.env.ctx.Err() != nil || r.windowClosed)
		m.env.events.movedBetweenWorkers(m, r, now)
		for i, result := range r.results {
			if needsRetry := m.recordResult(files[i], result.Err, now); needsRetry {
				again = append(again, files[i])
			}
		}
		files = files[len(r.Files):]
	}
	return append(again, files...)
}

// recordResult records the result of an offer, and reports whether the file needs another attempt.
func (m *move) recordResult(f *movingFile, err error, now time.Time) (needsRetry bool) {
	f.attempts++
	if err == nil {
		f.hasArrived = true
		f.isSafe = true
		return false
	}
	e := link.ErrorOf(err)
	if preventsMove(e) {
		f.binding = boundByFailure
		m.batch.holder.recordImmovable(f.item, e)
		if isFirst := m.batch.holder.delayFailedMove(); isFirst {
			m.env.cfg.Logger.Warn("a file cannot move to another worker, and waits for the worker that has it", "name", f.item.Name,
				"worker", m.donorName, "err", causeOfImmovable(e), "remedy", "let that worker finish the file")
		}
		return false
	}
	if e.Outcome == link.Unknown {
		f.enterDoubt(now)
	}
	f.resume = f.resume || e.Outcome != link.Refused
	return f.resume
}

// preventsMove reports whether a failure concerns the file, and not the taker or an earlier attempt.
func preventsMove(e *link.Error) bool {
	return e.Code == link.CodeSource || (e.FileSpecific() && e.Code != link.CodeUnderWay)
}

// finish leaves each file with at most one worker.
func (m *move) finish() {
	if m.taker != nil {
		m.taker.addFollowUps(spool.WorkerRemove, m.idsAt(m.taker, func(f *movingFile) bool { return !f.hasArrived && f.inDoubt() }))
	}
	removed := m.idsAt(m.donor, func(f *movingFile) bool { return f.isSafe })
	if len(removed) > 0 && m.reach == balance.Stalled {
		m.donor.recordStall()
	}
	m.donor.addFollowUps(spool.WorkerRemove, removed)
	m.donor.addFollowUps(spool.WorkerRestore, m.idsAt(m.donor, func(f *movingFile) bool { return !f.isSafe && f.mayBeWithdrawn }))

	m.queue.endMove(m)
	m.queue.endReservation(m.batch)
	if m.taker != nil {
		m.taker.addIncoming(-len(m.files))
	}
	if m.from.State != balance.Lost {
		m.donor.queue.followUps.flush()
	} else if m.from.IsLimited() { // another worker may have so many files that only the loop should store them
		m.donor.queue.followUps.store()
	}
}

// idsAt returns the ids under which a worker knows the selected files.
func (m *move) idsAt(w *worker, selects func(*movingFile) bool) (ids []spool.ID) {
	for _, f := range m.files {
		if selects(f) {
			ids = append(ids, m.queue.idAt(w.queue, f.item.ID))
		}
	}
	return ids
}

func filesOf(moving []*movingFile) []*file {
	files := make([]*file, len(moving))
	for i, f := range moving {
		files[i] = &f.file
	}
	return files
}
