package cache

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// ErrAbandoned is returned for a job that its sender has ordered the worker to delete.
var ErrAbandoned = errors.New("the sender has taken the job back")

// Config configures Jobs. All fields but Logger are required, and the functions must not block.
type Config struct {
	// Tries is the flag --tries.
	Tries int
	// LeaseTime returns how long a sender leaves a job with a silent worker, at least.
	LeaseTime func() time.Duration
	// IsConnected reports whether senders can reach the worker.
	IsConnected func() bool
	Logger      *slog.Logger
}

// Jobs is the state of a worker's jobs. Safe for concurrent use.
type Jobs struct {
	cfg Config
	now func() time.Time

	mu      sync.Mutex // guards the fields below, and the fields of every job and Run
	changed chan struct{}
	jobs    map[spool.TrackingID]*job
	runs    map[*Run]bool
	leases  leases
}

// job is one stay of a job at the worker. A new upload after a deletion begins another.
type job struct {
	lease       lease
	touched     time.Time
	isIsolated  bool
	isAbandoned bool

	failure     spool.Failure // Attempts counts all attempts of the stay
	interrupted int
	isCancelled bool      // it begins no further run
	retryAt     time.Time // zero unless the last attempt has failed
}

// New returns the state of a worker that has just started. The caller must run [Jobs.WatchLoop].
func New(cfg Config) *Jobs {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Jobs{
		cfg:     cfg,
		now:     time.Now,
		changed: make(chan struct{}),
		jobs:    map[spool.TrackingID]*job{},
		runs:    map[*Run]bool{},
		leases:  leases{asking: map[*job]int{}, length: cfg.LeaseTime(), awakeSince: time.Now(), tickedAt: time.Now()},
	}
}

// Tries returns [spool.Load.Tries].
func (j *Jobs) Tries() int { return j.cfg.Tries }

// Asking returns [spool.Load.Asking].
func (j *Jobs) Asking() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	asking := len(j.leases.asking)
	for run := range j.runs {
		if run.state == runAnnounced {
			asking++
		}
	}
	return asking
}

// Upload records that a job is being uploaded. It must precede the job's publication.
func (j *Jobs) Upload(id spool.TrackingID) {
	j.change([]spool.TrackingID{id}, j.arrivingLocked, j.renewLocked)
}

// Isolate implements [spool.JobIsolate].
func (j *Jobs) Isolate(ids ...spool.TrackingID) {
	j.change(ids, j.arrivingLocked, func(job *job) { job.isIsolated = true })
}

// Suspect isolates a job that was running when the worker crashed.
func (j *Jobs) Suspect(id spool.TrackingID) {
	j.change([]spool.TrackingID{id}, j.jobLocked, func(job *job) { job.isIsolated = true })
}

// RecordKills records how often a kill of the worker has ended a job's command. Its sender adds that up at a recall.
func (j *Jobs) RecordKills(id spool.TrackingID, kills int) {
	j.change([]spool.TrackingID{id}, j.jobLocked, func(job *job) { job.interrupted = kills })
}

// Renew records that a sender has just confirmed that the jobs belong to this worker.
func (j *Jobs) Renew(ids ...spool.TrackingID) { j.change(ids, j.jobLocked, j.renewLocked) }

// Exempt records that no sender retains the jobs.
func (j *Jobs) Exempt(ids ...spool.TrackingID) {
	j.change(ids, j.jobLocked, func(job *job) { job.lease.isExempt = true })
}

// ResetAttempts records that an operator has retried the jobs.
func (j *Jobs) ResetAttempts(ids ...spool.TrackingID) {
	j.change(ids, j.jobLocked, func(job *job) {
		job.failure = spool.Failure{}
		job.isCancelled = false
	})
}

// Abandon ends the runs and the waits of jobs, and rejects further ones until their next upload. It reports whether
// one of their runs has not ended yet.
func (j *Jobs) Abandon(ids ...spool.TrackingID) (isRunning bool) {
	j.change(ids, j.jobLocked, func(job *job) {
		job.isAbandoned = true
		if run := j.runOfLocked(job); run != nil {
			run.cancel()
			isRunning = true
		}
	})
	return isRunning
}

// Cancel lets jobs begin no further run. Their sender's order may have missed them, for example while the runner was
// recovering them after a kill.
func (j *Jobs) Cancel(ids ...spool.TrackingID) {
	j.change(ids, j.jobLocked, func(job *job) { job.isCancelled = true })
}

// AbandonWaiting abandons the jobs that the runner has claimed, but whose command has not begun. It returns them.
func (j *Jobs) AbandonWaiting(ids []spool.TrackingID) (abandoned []spool.TrackingID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, id := range ids {
		if run := j.runOfLocked(j.jobs[id]); run != nil && run.state != runBegun {
			run.job.isAbandoned = true
			run.cancel()
			abandoned = append(abandoned, id)
		}
	}
	j.broadcastLocked()
	return abandoned
}

// IsRunning reports whether the command of a job has begun, or is announced.
func (j *Jobs) IsRunning(id spool.TrackingID) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	run := j.runOfLocked(j.jobs[id])
	return run != nil && run.state != runClaimed
}

// AddProgress adds what [spool.JobProgress] reports to the state of a job. The sender must get the result, because an
// announced job then begins.
func (j *Jobs) AddProgress(id spool.TrackingID, to *spool.Job) {
	j.mu.Lock()
	defer j.mu.Unlock()
	job := j.jobs[id]
	if job == nil || job.isAbandoned {
		return
	}
	to.Interrupted = job.interrupted
	if to.Failure.Code == "" { // otherwise a dead letter has the last failure
		to.Failure = job.failure
	}
	to.Failure.Attempts = max(to.Failure.Attempts, job.failure.Attempts)
	run := j.runOfLocked(job)
	if run == nil && to.State == spool.ProcessingPending && !job.retryAt.IsZero() {
		to.AwaitsRetry = true
		to.RetryIn = max(0, time.Until(job.retryAt))
	}
	if run != nil && run.state == runAnnounced && to.State == spool.ProcessingRunning {
		run.state = runReported
		j.broadcastLocked()
	}
}

// RecordDone records that a job has succeeded, and that its results have left. It returns false for an abandoned job,
// whose results have been dropped.
func (j *Jobs) RecordDone(id spool.TrackingID) (isDone bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if job := j.jobs[id]; job != nil && job.isAbandoned {
		return false
	}
	delete(j.jobs, id)
	return true
}

// change applies a change to the job that find returns for each id, and wakes all waits.
func (j *Jobs) change(ids []spool.TrackingID, find func(spool.TrackingID) *job, apply func(*job)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, id := range ids {
		apply(find(id))
	}
	j.broadcastLocked()
}

// jobLocked returns the state of a job, and creates it if necessary. A file without an id has no lasting state.
func (j *Jobs) jobLocked(id spool.TrackingID) *job {
	if id == "" {
		return &job{lease: lease{isExempt: true}}
	}
	if j.jobs[id] == nil {
		j.jobs[id] = &job{}
	}
	j.jobs[id].touched = time.Now()
	return j.jobs[id]
}

// arrivingLocked is like jobLocked, but replaces an abandoned job.
func (j *Jobs) arrivingLocked(id spool.TrackingID) *job {
	if j.jobLocked(id).isAbandoned {
		delete(j.jobs, id)
	}
	return j.jobLocked(id)
}

func (j *Jobs) runOfLocked(job *job) *Run {
	for run := range j.runs {
		if run.job == job {
			return run
		}
	}
	return nil
}

func (j *Jobs) broadcastLocked() {
	close(j.changed)
	j.changed = make(chan struct{})
}
