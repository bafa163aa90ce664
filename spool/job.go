package spool

import "time"

// The actions by which a sender follows its files at any inbox with `acknowledge: processed`, even if the inbox is no
// worker. Version 0.10.0 offers none of them. Their values appear in the file protocol.
const (
	// JobExplain changes nothing, and also reports why files have failed.
	JobExplain WorkerAction = "explain"
	// JobRetry returns dead letters to the inbox.
	JobRetry WorkerAction = "retry"
	// JobDiscard deletes the files that are unread, await a retry or are dead letters. Their state becomes
	// [ProcessingUnknown] or [ProcessingDiscarded]. A worker with [Load.IsCache] deletes a job in any state.
	JobDiscard WorkerAction = "discard"
	// JobCancel is like JobDiscard, but keeps dead letters. The sender may not know yet that a file has failed.
	JobCancel WorkerAction = "cancel"
)

// The actions for running jobs. Any inbox with `acknowledge: processed` offers them, unless it has version 0.11.0 or earlier.
const (
	// JobWatch reports the attempts of jobs to an operator. It changes nothing: unlike a query, it neither renews a lease
	// nor tells the worker that the sender has recorded an outcome.
	JobWatch WorkerAction = "watch"
	// JobStop is like JobWatch, and also orders the consumer to terminate the running attempts and delete their files.
	// It does not wait for that.
	JobStop WorkerAction = "stop"
)

// The actions that only a worker with [Load.IsCache] offers.
const (
	// JobProgress is like JobExplain, and also reports the runs of the jobs that have not ended.
	JobProgress WorkerAction = "progress"
	// JobIsolate precedes the upload of jobs that may have stopped earlier workers. The worker runs nothing beside such
	// a job, and begins it only after JobProgress has reported it as running.
	JobIsolate WorkerAction = "isolate"
	// JobRelease confirms to a draining worker that an outbox has recorded all its outcomes and has taken its other jobs
	// back. It names the outbox by one idempotency key.
	JobRelease WorkerAction = "release"
)

// MaxJobs is the most files in one such action.
const MaxJobs = 128

// IsForJobs reports whether the response to the action has [WorkerReport.Jobs].
func (a WorkerAction) IsForJobs() bool {
	switch a {
	case JobExplain, JobRetry, JobDiscard, JobCancel:
		return true
	}
	return a.IsForCache() || a.IsForAttempts()
}

// IsForAttempts reports whether the response to the action has [Job.Attempt] and [Job.Host].
func (a WorkerAction) IsForAttempts() bool { return a == JobWatch || a == JobStop }

// IsForCache reports whether only a worker with [Load.IsCache] offers the action.
func (a WorkerAction) IsForCache() bool {
	return a == JobProgress || a == JobIsolate || a == JobRelease
}

// Job is what an inbox reports to a sender about one of its files. The state may be [ProcessingRunning] or
// [ProcessingOutputPending].
type Job struct {
	Processing
	// Age is how long the file has been a dead letter, or how long its output has been waiting.
	Age time.Duration
	// Failure is set after [JobExplain] for a dead letter. After [JobProgress], it also describes the last failed
	// attempt of any other job, and its Attempts counts the attempts that the job has used at this worker.
	// After [JobWatch], it describes only the last failed attempt, and its Attempts is the number of that attempt.
	Failure Failure
	// Attempt is set after [JobWatch] and [JobStop] for a running job. It is zero if the consumer is too old to report
	// its attempts. Such a consumer cannot stop them either.
	Attempt Attempt
	Host    string // the host name of a worker, after those actions; it is untrusted
	// The remaining fields are set only after [JobProgress].
	Interrupted int           // runs that the worker's stop has ended
	AwaitsRetry bool          // the job has failed an attempt, and is not running
	RetryIn     time.Duration // until that retry is due
}

// Attempt describes a running attempt.
type Attempt struct {
	Number int           // at this inbox, starting at 1
	Age    time.Duration // how long it has been running
	// LastLine is the last line that the command has printed. It has the rules of [Failure.Output].
	LastLine string
}

// Failure says why a file is a dead letter of 'each'. It is zero if the inbox cannot find the dead letter.
type Failure struct {
	Code     string // such as "exit-65"
	Attempts int
	// Cause is the reason of the dead letter, and Output is the end of what its command has printed. They are untrusted
	// and may hold secrets. Both are empty unless the sender may read them.
	Cause  string
	Output string
}
