package spool

import (
	"fmt"
	"time"
)

// Load is what a worker reports to its senders about the files of all senders. A worker is an inbox whose unread files
// their sender may recall.
type Load struct {
	// Unread counts the files in the inbox, and Running the attempts. A consumer other than 'each' is assumed to be
	// running one of the files in the inbox.
	Unread, Running int
	// Slots is the most attempts that the consumer runs at a time, or 0 if that is unknown. The free slots are Slots minus Running.
	Slots int
	// Retrying counts the files that await a retry and that [WorkerRecallRetries] can take, up to a few hundred.
	Retrying int
	// Finished counts the files that have left Unread and Running through the consumer. Only its changes have a meaning.
	Finished int
	State    ConsumerState
	// StoppedFor is how long the State has been [ConsumerStopped].
	StoppedFor time.Duration
	// Limit is the most files that the worker holds in Unread, Running and Receiving together. Only a worker of version
	// 0.12.0 may state 0, for any number.
	Limit int
	// Receiving counts the uploads in flight, and for the command work also the jobs whose results have reached no inbox.
	Receiving int
	// Tries is the flag --tries of the command work. It is 0 for any other worker.
	Tries int
	// Asking counts the jobs that wait for a query from their sender. It is 0 without Tries.
	Asking int
}

// IsCache reports whether the worker leaves the record of each job to its sender. Only such a worker offers [JobProgress],
// [JobIsolate] and [JobRelease].
func (l Load) IsCache() bool { return l.Tries > 0 }

// Room returns the number of further files that the worker accepts.
func (l Load) Room() int { return max(0, l.Limit-l.Unread-l.Running-l.Receiving) }

// Fingerprint returns a text that changes with every field but StoppedFor, Tries and Asking. It must be the same
// in all versions.
func (l Load) Fingerprint() string {
	return fmt.Sprintf("%d.%d.%d.%d.%d.%d.%d.%s", l.Unread, l.Running, l.Slots, l.Retrying, l.Finished, l.Limit, l.Receiving, l.State)
}

// ConsumerState says whether the consumer of a worker should get files.
type ConsumerState string

// The states of a consumer. Their values appear in the file protocol.
const (
	ConsumerWorking ConsumerState = "working" // nothing is known against the consumer
	ConsumerStopped ConsumerState = "stopped" // 'each' serves the inbox, but is not running
	ConsumerFailing ConsumerState = "failing" // 'each' is blocked, or its last files have all failed
	ConsumerOnTrial ConsumerState = "trial"   // 'each' was failing, and needs one file to show whether it still is
)

// WorkerAction is what a sender asks a worker to do with some of its files. Every action may be repeated.
type WorkerAction string

// The orders that a [Follow] can carry. Their values appear in the file protocol.
const (
	// WorkerRecall deletes and forgets the files that are unread. The sender must have verified its own copies.
	WorkerRecall WorkerAction = "recall"
	// WorkerRecallRetries is like WorkerRecall, and also takes the files that await a retry.
	WorkerRecallRetries WorkerAction = "recall-retries"
	// WorkerRemove is like WorkerRecallRetries for files that the sender has taken back already. A worker with
	// [Load.IsCache] deletes a job in any state, and drops its results.
	WorkerRemove WorkerAction = "remove"
	// WorkerKeep says that the sender has not verified its copies, so a stopping worker must keep the files.
	WorkerKeep WorkerAction = "restore"
)

// Follow asks a worker for its load and for the states of some files, like a query.
type Follow struct {
	Keys []string // may be empty
	// Order may be empty. The worker applies an order to the files first, and then responds at once.
	Order WorkerAction
	// The worker holds any other request for up to Hold, while its load equals Known and none of the files has left.
	Known Load
	Hold  time.Duration
}

// MaxHold is the longest [Follow.Hold]. It is below the idle timeouts of common proxies.
const MaxHold = 25 * time.Second

// WorkerReport is a worker's response to a [Follow].
type WorkerReport struct {
	States []Processing // of the named files after the order, in their sequence
	Load   Load
}

// The actions by which a sender follows its files at any inbox with `acknowledge: processed`, even if the inbox is no
// worker. Their values appear in the file protocol.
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

// The actions for running jobs. Any inbox with `acknowledge: processed` offers them.
const (
	// JobWatch reports the attempts of jobs to an operator. It changes nothing: unlike a query, it neither renews a lease
	// nor shows the worker that the sender has recorded an outcome.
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

// IsForJobs reports whether the response to the action describes each file as a [Job].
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
	// Attempt is set after [JobWatch] and [JobStop] for a running job.
	Attempt Attempt
	Host    string // the host name of a worker, after those actions; it is untrusted
	// The remaining fields are set only after [JobProgress].
	Interrupted int           // runs that a stop or kill of the worker has ended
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
	// Stage is the cluster at which the job or its result has failed. It travels in [Processing.Reason]; see [WithStage].
	Stage string
}
