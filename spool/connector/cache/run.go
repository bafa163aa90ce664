package cache

import (
	"context"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

const (
	// reportTime lets the response that announces a job leave the machine.
	reportTime = 200 * time.Millisecond
	// maxAnnounceTime limits the wait of an isolated job for [spool.JobProgress].
	maxAnnounceTime = 5 * time.Second
)

// runState is how far a Run is. Only an isolated job passes through the two middle states.
type runState int

const (
	runClaimed runState = iota
	runAnnounced
	runReported
	runBegun
)

// Run is one attempt, from the runner's claim of the job to its end.
type Run struct {
	jobs       *Jobs
	job        *job
	cancel     context.CancelFunc // must not block
	isIsolated bool
	state      runState
}

// Claim records that the runner has taken a job, which has used a number of attempts according to the journal. The id
// may be "". The returned context ends with kill, or when the job is abandoned. The caller must call [Run.End].
func (j *Jobs) Claim(kill context.Context, id spool.TrackingID, attempts int) (*Run, context.Context) {
	j.mu.Lock()
	defer j.mu.Unlock()
	job := j.jobLocked(id)
	job.failure.Attempts = max(job.failure.Attempts, attempts)
	kill, cancel := context.WithCancel(kill)
	run := &Run{jobs: j, job: job, cancel: cancel, isIsolated: job.isIsolated}
	j.runs[run] = true
	return run, kill
}

// IsReserved reports whether the runner has claimed an isolated job, and must claim no other.
func (j *Jobs) IsReserved() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	for run := range j.runs {
		if run.isIsolated {
			return true
		}
	}
	return false
}

// Await waits until the command may begin. The error is ErrAbandoned or ctx.Err().
func (r *Run) Await(ctx context.Context) error {
	j := r.jobs
	j.mu.Lock()
	defer j.mu.Unlock()
	if r.isIsolated {
		r.announceLocked(ctx)
	}
	if err := j.awaitLeaseLocked(ctx, r.job, toRun); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if r.job.isCancelled {
		r.job.isAbandoned = true
		return ErrAbandoned
	}
	r.state = runBegun
	return nil
}

// announceLocked waits until no other job runs, and the sender knows that this job is next.
func (r *Run) announceLocked(ctx context.Context) {
	j := r.jobs
	for len(j.runs) > 1 && ctx.Err() == nil && !r.job.isAbandoned {
		j.awaitChangeLocked(ctx)
	}
	if j.awaitLeaseLocked(ctx, r.job, toRun) != nil || ctx.Err() != nil {
		return
	}
	r.state = runAnnounced
	announcing, cancel := context.WithTimeout(ctx, maxAnnounceTime)
	defer cancel()
	for r.state == runAnnounced && announcing.Err() == nil && !r.job.isAbandoned {
		j.awaitChangeLocked(announcing)
	}
	if r.state == runReported {
		j.mu.Unlock()
		defer j.mu.Lock()
		await.Sleep(ctx, reportTime)
	}
}

// IsAbandoned reports whether the runner must delete the job, and publish nothing.
func (r *Run) IsAbandoned() bool {
	r.jobs.mu.Lock()
	defer r.jobs.mu.Unlock()
	return r.job.isAbandoned
}

// Interrupt records that the worker's stop has ended the command.
func (r *Run) Interrupt() {
	r.jobs.mu.Lock()
	defer r.jobs.mu.Unlock()
	r.job.interrupted++
}

// Fail records a failure. Its Attempts is 1 if it has used an attempt, and otherwise 0. retryAt is zero for a dead letter.
func (r *Run) Fail(f spool.Failure, retryAt time.Time) {
	r.jobs.mu.Lock()
	defer r.jobs.mu.Unlock()
	f.Attempts += r.job.failure.Attempts
	r.job.failure = f
	r.job.retryAt = retryAt
}

// End records that the job has left the attempt.
func (r *Run) End() {
	r.cancel()
	r.jobs.mu.Lock()
	defer r.jobs.mu.Unlock()
	delete(r.jobs.runs, r)
	r.jobs.broadcastLocked()
}
