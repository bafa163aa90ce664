package delivery

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
	"github.com/bucket-relay/bucket-relay/spool"
)

// A job leaves a worker in one way, which is a recall. The sender verifies its own copy, has the worker delete the job, and
// returns the job to the unassigned queue. A worker that does not respond deletes it later; see followUps.
// balance/DESIGN.md has the crash table.

// minAnnouncedBytes is the size from which a verification may outlast the patience of a stopping worker.
const minAnnouncedBytes = 16 << 20

// recall is one run of a recallPlan. One goroutine uses it.
type recall struct {
	recallPlan
	env    *environment
	worker *worker
	at     *jobsAt
	load   spool.Load
	oldest *retainedFile // see lastRunOf
}

// leavingJob is a reserved job that a recall has chosen.
type leavingJob struct {
	jobChange
	isIntact   bool
	mayHaveRun bool
}

// run recalls the newest jobs first, and returns how many have left the worker.
func (r *recall) run(queues []*queue) (taken int) {
	isLost := r.from.State == balance.Lost
	for _, q := range queues {
		if isPaused, _ := q.pauseState(); isPaused {
			continue
		}
		batches := q.selectBatches(func(h *holder, f *retainedFile) bool { return h.to == r.worker.queue && r.mayTake(f) })
		if len(batches) > 0 {
			r.oldest = batches[0].files[0]
		}
		for _, b := range slices.Backward(batches) {
			hasFailed := r.at.failure != nil && !isLost
			if taken >= r.Jobs || hasFailed || !r.env.acceptsWork() {
				return taken
			}
			if !isLost {
				b.files = r.waitingAmong(b)
			}
			taken += r.take(b, r.Jobs-taken)
		}
	}
	return taken
}

// waitingAmong returns the files of a batch that are neither running nor done. The sender thus reads only the files that it
// is likely to get back.
func (r *recall) waitingAmong(b *jobBatch) (waiting []*retainedFile) {
	var failedBefore []*retainedFile
	for i, report := range r.at.act(r.env.ctx, spool.JobWatch, b.idsOf(b.files)) {
		switch {
		case report.State != spool.ProcessingPending:
		case report.Failure.Code != "" && r.Reach == balance.Unread: // it probably awaits a retry, so it is chosen last
			failedBefore = append(failedBefore, b.files[i])
		default:
			waiting = append(waiting, b.files[i])
		}
	}
	return append(failedBefore, waiting...)
}

// take recalls up to n of the last files of a batch, and returns how many have left the worker.
func (r *recall) take(b *jobBatch, n int) int {
	q := b.queue
	isIntact := r.verify(b, n)
	b.files = slices.DeleteFunc(b.files, func(f *retainedFile) bool { return !isIntact[f] && !r.hasLeft })
	if len(b.files) == 0 {
		return 0
	}
	b.sort(b.files)
	if q.reserve(b, false) != nil {
		return 0
	}
	defer q.endReservation(b)
	var chosen []*leavingJob
	for i, f := range b.files {
		if !b.jobs[i].HasEnded() {
			chosen = append(chosen, &leavingJob{jobChange: jobChange{file: f, from: b.jobs[i], to: b.jobs[i]}, isIntact: isIntact[f]})
		}
	}
	leaving := r.deleteAtWorker(b, chosen)
	r.returnJobs(b, leaving)
	return len(leaving)
}

// verify compares the last files of a batch with their receipts, until n are intact. The worker may have the only good copy
// of a damaged file, so it must keep that file.
func (r *recall) verify(b *jobBatch, n int) (isIntact map[*retainedFile]bool) {
	var bytes int64
	last := b.files[max(0, len(b.files)-n):]
	for _, f := range last {
		bytes += f.Size()
	}
	if bytes >= minAnnouncedBytes && r.from.IsDraining {
		r.keep(b, last)
	}
	isIntact = map[*retainedFile]bool{}
	var damaged []*retainedFile
	for _, f := range slices.Backward(b.files) {
		if len(isIntact) == n || r.env.ctx.Err() != nil {
			break
		}
		if b.queue.isIntact(r.env.ctx, b.itemOf(f)) {
			isIntact[f] = true
		} else {
			damaged = append(damaged, f)
		}
	}
	if r.hasLeft || r.env.ctx.Err() != nil {
		return isIntact
	}
	for _, still := range b.queue.selectAmong(b.holder, damaged, b.holder.has) { // the others have just ended
		r.keep(b, still.files)
		it := b.itemOf(still.files[0])
		if isNew := b.holder.recordImmovable(it); isNew {
			r.env.cfg.Logger.Warn("a file cannot move to another worker, because the sender's copy is missing or has changed",
				"name", it.Name, "worker", r.at.name(), "remedy", "let that worker finish the file")
		}
	}
	return isIntact
}

func (r *recall) keep(b *jobBatch, files []*retainedFile) {
	if r.from.State != balance.Lost {
		_, _ = r.worker.order(spool.WorkerKeep, b.idsOf(files)) // the next recall repeats it
	}
}

// deleteAtWorker has the worker delete the chosen jobs, at once or when it returns. It returns the jobs that leave it.
func (r *recall) deleteAtWorker(b *jobBatch, chosen []*leavingJob) (leaving []*leavingJob) {
	if len(chosen) == 0 {
		return nil
	}
	files := make([]*retainedFile, len(chosen))
	for i, j := range chosen {
		files[i] = j.file
	}
	ids := b.idsOf(files)
	states := slices.Repeat([]spool.Processing{{State: spool.ProcessingPending}}, len(ids))
	if r.from.State != balance.Lost {
		var err error
		if states, err = r.order(ids, chosen); err != nil { // if it has deleted them, the next query finds that
			return nil
		}
	}
	var later []spool.ID
	for i, j := range chosen {
		state := states[i].State
		isTakenAnyway := state == spool.ProcessingPending && r.Reach >= balance.Begun
		if isTakenAnyway && j.isIntact {
			later = append(later, ids[i])
		}
		if isTakenAnyway || state.IsRecalled() {
			j.mayHaveRun = state != spool.ProcessingRecalled
			leaving = append(leaving, j)
		}
	}
	if len(later) > 0 {
		r.worker.queue.followUps.add(spool.WorkerRemove, later)
		r.worker.queue.followUps.store()
	}
	return leaving
}

// order sends the order, and returns the states of the jobs. A cache forgets the attempts and the interrupted runs of a
// deleted job, so it is asked for them first.
func (r *recall) order(ids []spool.ID, jobs []*leavingJob) ([]spool.Processing, error) {
	if r.load.IsCache() {
		for i, report := range r.at.act(r.env.ctx, spool.JobProgress, ids) {
			jobs[i].report = report
		}
	}
	if r.Reach == balance.Unread {
		return r.worker.order(spool.WorkerRecall, ids)
	}
	return r.worker.order(spool.WorkerRecallRetries, ids)
}

// returnJobs counts the runs and attempts of the jobs that have left the worker. It ends the jobs that must not run again,
// and queues the others.
func (r *recall) returnJobs(b *jobBatch, leaving []*leavingJob) {
	var changes, failed []jobChange
	var cancelled, waiting []*retainedFile
	var notes []*file
	for _, j := range leaving {
		j.to = r.afterReturn(j)
		changes = append(changes, j.jobChange)
		switch j.to.State {
		case job.Cancelled:
			cancelled = append(cancelled, j.file)
		case job.Failed:
			failed = append(failed, j.jobChange)
		default:
			waiting = append(waiting, j.file)
			notes = append(notes, &file{duplicate: j.mayHaveRun, wasUnread: !j.mayHaveRun, job: j.to})
		}
	}
	_ = b.recordJobs(changes)           // logged; the counts also stay in memory
	_, _ = b.drop(r.env.ctx, cancelled) // a file that stays is sent again, and is still cancelled
	b.fail(failed)
	if len(waiting) == 0 {
		return
	}
	n, err := b.requeue(waiting, notes, r.to, r.reason())
	if err != nil {
		r.env.cfg.Logger.Warn("cannot return jobs to the unassigned queue, so they wait for the same worker", "worker", r.at.name(),
			"err", err, "remedy", diskRemedy(r.env.outbox))
	}
	b.queue.countRecalled(n)
}

// afterReturn returns the state of a job that has left the worker.
func (r *recall) afterReturn(j *leavingJob) job.Job {
	next := j.from
	if j.report.State != "" {
		report := j.report
		report.State = spool.ProcessingRecalled
		next = next.Progress(report, r.load)
	}
	next.Runs += max(0, j.report.Interrupted-1) // Return counts the last run
	if r.MayRecur {
		next.Recalls++
	}
	next.HasStalled = next.HasStalled || r.IsStalled
	if r.only != nil {
		next.Travels = next.AfterFailureAt(string(r.worker.queue.id))
	}
	return next.Return(r.lastRunOf(j))
}

// lastRunOf says whether the worker has begun a run that has no outcome. Only a cache announces the run of a suspect, so any
// other worker's oldest job is blamed.
func (r *recall) lastRunOf(j *leavingJob) job.Run {
	isLost := r.from.State == balance.Lost
	mayBeInterrupted := r.from.IsDraining && j.mayHaveRun && j.report.State == ""
	switch {
	case j.report.Interrupted > 0:
		return job.Begun
	case !isLost && !mayBeInterrupted:
		return job.NotBegun
	case j.file == r.oldest && !r.load.IsCache() && j.from.State != job.Running:
		return job.Begun
	case r.from.IsDraining: // an announced stop is no crash
		return min(job.Begun, j.from.RunAtLoss())
	}
	return j.from.RunAtLoss()
}

// fail makes reserved jobs failed, although their holder has not said so.
func (b *jobBatch) fail(failed []jobChange) {
	if len(failed) == 0 {
		return
	}
	changes := make([]stateChange, len(failed))
	for i, c := range failed {
		changes[i] = stateChange{c.file, c.to.Processing()}
	}
	b.recordOutcomes(changes)
	b.holder.apply(failed)
}

func (q *queue) countRecalled(jobs int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.totals.Moved += uint64(jobs)
}
