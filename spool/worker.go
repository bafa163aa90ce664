package spool

import (
	"fmt"
	"time"
)

// Load is what a worker reports to its senders about the files of all senders. A worker is an inbox whose unread files
// their sender may withdraw.
type Load struct {
	// Unread counts the files in the inbox, and Running the attempts. A consumer other than 'each' is assumed to be
	// running one of the files in the inbox. Version 0.10.0 counts only first attempts.
	Unread, Running int
	// Slots is the most attempts that the consumer runs at a time, or 0 if that is unknown. The free slots are Slots minus Running.
	Slots int
	// Retrying counts the files that await a retry and that [WorkerWithdrawRetries] can take, up to a few hundred.
	Retrying int
	// Finished counts the files that have left Unread and Running through the consumer. Only its changes have a meaning.
	Finished int
	State    ConsumerState
	// StoppedFor is how long the State has been [ConsumerStopped].
	StoppedFor time.Duration
	// Limit is the most files that the worker holds in Unread, Running and Receiving together, or 0 for any number.
	Limit int
	// Receiving counts the uploads in flight, and for the command work also the jobs whose results have reached no inbox.
	// It is 0 without a Limit.
	Receiving int
	// Tries is the flag --tries of the command work. It is 0 for any other worker, and for version 0.11.0.
	Tries int
	// Asking counts the jobs that wait for a query from their sender. It is 0 without Tries.
	Asking int
}

// IsCache reports whether the worker leaves the record of each job to its sender. Only such a worker offers [JobProgress],
// [JobIsolate] and [JobRelease].
func (l Load) IsCache() bool { return l.Tries > 0 }

// Room returns the number of further files that a worker with a Limit accepts.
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

// The actions. Their values appear in the file protocol.
const (
	// WorkerInspect changes nothing.
	WorkerInspect WorkerAction = "inspect"
	// WorkerAwait is like WorkerInspect, but takes one [Load.Fingerprint] instead of files. A worker that has stated a
	// [Load.Limit] responds when its load differs, or after less than half a minute.
	WorkerAwait WorkerAction = "await"
	// WorkerWithdraw takes unread files out of the inbox, and keeps them. They return after [WithdrawalTime], unless
	// the sender repeats the action.
	WorkerWithdraw WorkerAction = "withdraw"
	// WorkerWithdrawRetries is like WorkerWithdraw, and also takes the files that await a retry. Only a worker that has
	// stated [Load.Retrying] is known to offer it.
	WorkerWithdrawRetries WorkerAction = "withdraw-retries"
	// WorkerRestore returns withdrawn files to the inbox, as possible duplicates.
	WorkerRestore WorkerAction = "restore"
	// WorkerRemove deletes and forgets the files that are withdrawn or can be. Another collector must have them. A worker
	// with [Load.IsCache] deletes a job in any state, and drops its results.
	WorkerRemove WorkerAction = "remove"
)

// WithdrawalTime is how long a worker keeps a withdrawn file out of its inbox without a further request.
const WithdrawalTime = 5 * time.Minute

// WorkerReport is a worker's response to an action.
type WorkerReport struct {
	States []Processing // of the named files after the action, in their order
	Load   Load
	Jobs   []Job // replaces the other fields if [WorkerAction.IsForJobs]
}
