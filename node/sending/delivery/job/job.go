// Package job has the states of a job at its sender, and the rules by which a job ends.
//
// A [Job] is a small value, and each event is a method that returns the next value. The package has no locks, clocks or
// I/O. Package delivery observes the events, stores the [Record], and carries out what a new state requires. DESIGN.md
// draws the states.
package job

import (
	"fmt"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
)

// State says where a job is.
type State uint8

// The states. The last three end a job, but a retry makes a failed job wait again.
const (
	Waiting  State = iota // no worker has issued a receipt
	Assigned              // a worker has the job, and is not known to be running it
	Running
	Done
	Failed
	Cancelled
)

const (
	// MaxRuns is how many runs of a job may return without an outcome.
	MaxRuns = 10
	// MaxCrashes is how many of them may end with the loss of a worker that was running nothing else.
	MaxCrashes = 3
	// suspectRuns is the number of such runs from which a job is a suspect.
	suspectRuns = 3
	// maxRecalls bounds Travels.Recalls.
	maxRecalls = 6
	// maxAttempts is above every value of --tries.
	maxAttempts = 1000

	// CodeWorkersLost is the code of a failure after MaxRuns or MaxCrashes.
	CodeWorkersLost = "workers-lost"
)

// Job is the state of one job. The zero value is a new job.
type Job struct {
	State  State
	Reason string // as in [spool.Processing]
	Record
	Travels

	attemptsHere int  // at the present worker
	isReported   bool // the present worker has responded to a query
	runsAlone    bool // the job is Running, and nothing can run beside it
}

// Record is the part of a job that must survive a restart of its sender, besides a failure. It stays zero for a job
// that succeeds at its first worker.
type Record struct {
	Runs     int `json:"runs,omitempty"`     // that have returned without an outcome
	Crashes  int `json:"crashes,omitempty"`  // see MaxCrashes
	Attempts int `json:"attempts,omitempty"` // that have failed at earlier workers
	// IsCancelled says that an operator has cancelled the job while it was running.
	IsCancelled bool `json:"cancelled,omitempty"`
	// IsSettled says that the job has failed, and that no worker can change that any more.
	IsSettled bool `json:"settled,omitempty"`
}

// Travels keeps a job from circling among the workers. A restart of the sender forgets it.
type Travels struct {
	Recalls    int    // that may recur at the next worker
	HasStalled bool   // it has left a consumer that may have been running it; a long job would otherwise visit every worker
	FailedAt   string // the workers that the job has left for a retry elsewhere, each between spaces
}

// MayTravel reports whether a worker may give the job back, although the next worker may do the same. A file that every
// consumer skips or fails must end somewhere.
func (t Travels) MayTravel() bool { return t.Recalls < maxRecalls }

// HasFailedAt reports whether [Travels.AfterFailureAt] has listed a worker.
func (t Travels) HasFailedAt(worker string) bool { return strings.Contains(t.FailedAt, " "+worker+" ") }

// AfterFailureAt returns the travels of a job that leaves a worker at which an attempt has failed.
func (t Travels) AfterFailureAt(worker string) Travels {
	t.FailedAt += " " + worker + " "
	return t
}

// HasEnded reports whether the job is done, failed or cancelled.
func (j Job) HasEnded() bool { return j.State >= Done }

// IsSuspect reports whether the job may be the cause for which its workers stop. It should then run alone.
func (j Job) IsSuspect() bool { return j.Runs >= suspectRuns }

// Processing returns the state in the terms of the file protocol. It is zero before the worker's first response.
func (j Job) Processing() spool.Processing {
	switch {
	case j.State == Done:
		return spool.Processing{State: spool.ProcessingDone}
	case j.State == Failed:
		return spool.Processing{State: spool.ProcessingFailed, Reason: j.Reason}
	case j.State == Cancelled:
		return spool.Processing{State: spool.ProcessingDiscarded}
	case j.isReported:
		return spool.Processing{State: spool.ProcessingPending}
	}
	return spool.Processing{}
}

// Assign is the event of a worker's receipt.
func (j Job) Assign() Job { return Job{State: Assigned, Record: j.Record, Travels: j.Travels} }

// Cancel is the event of an operator's order that has found the job running. The run may still succeed.
func (j Job) Cancel() Job {
	j.IsCancelled = true
	return j
}

// Report is the event of a response to a query. A failed job is assigned again if its worker has retried it.
func (j Job) Report(p spool.Processing) Job {
	if j.IsSettled {
		return j
	}
	j.isReported = true
	switch {
	case p.State == spool.ProcessingDone:
		return j.become(Done, "")
	case p.State == spool.ProcessingDiscarded:
		return j.become(Cancelled, "")
	case p.State == spool.ProcessingFailed && !j.IsCancelled:
		return j.become(Failed, p.Reason)
	case j.State == Failed:
		j.attemptsHere = 0
		return j.become(Assigned, "")
	}
	return j
}

// LaterStage returns the cluster at which a result of a failed job has failed, or "".
func (j Job) LaterStage() string { return spool.StageOf(j.Reason) }

// StaysFailed reports whether the job has failed, and does not run again if its worker forgets it.
func (j Job) StaysFailed() bool {
	return j.State == Failed && (j.IsSettled || !spool.NeedsSender(j.Reason))
}

// Orphan is the event of a worker that has lost the dead letter of a job for which [Job.StaysFailed] is true.
func (j Job) Orphan() Job { return j.settle(j.Reason) }

// NeedsProgress reports whether the response p to a query leaves open what [Job.Progress] would show.
func (j Job) NeedsProgress(p spool.Processing, worker spool.Load) bool {
	if p.State == spool.ProcessingFailed {
		return j.Processing() != p || worker.IsCache()
	}
	mayAwaitRetry := worker.IsCache() && worker.Retrying > 0
	return p.State == spool.ProcessingPending && (j.Runs > 0 || mayAwaitRetry)
}

// Progress is the event of a worker's detailed report. A cache leaves a failure to the sender, so that is settled,
// unless an operator of a later stage can still end it.
func (j Job) Progress(report spool.Job, worker spool.Load) Job {
	if j.IsSettled || report.State.Final() || report.State == spool.ProcessingUnknown {
		return j
	}
	j = j.Report(report.Processing)
	isRunning := report.State == spool.ProcessingRunning
	attempts := min(report.Failure.Attempts, maxAttempts)
	if worker.IsCache() { // after a kill, a cache reports no attempts until it takes the job again
		j.attemptsHere = max(j.attemptsHere, attempts)
	}
	isOutOfTries := worker.IsCache() && attempts > 0 && j.Attempts+attempts >= worker.Tries
	awaitsAttempt := report.AwaitsRetry || report.State.IsRecalled()
	switch {
	case j.State == Failed:
		j.IsSettled = worker.IsCache() && !spool.IsFailingLater(report.Reason)
	case isOutOfTries && awaitsAttempt && !j.IsCancelled:
		return j.settle(report.Reason)
	case isRunning:
		j.State = Running
		j.runsAlone = worker.Slots == 1 || (worker.IsCache() && j.IsSuspect())
	default:
		return j.become(Assigned, "")
	}
	return j
}

// Run says what the sender knows about the last run of a job that returns from its worker.
type Run uint8

// The kinds of run.
const (
	NotBegun Run = iota
	// MayHaveBegun counts only until the job is a suspect, so it alone never fails a job.
	MayHaveBegun
	Begun
	// Crashed is Begun, and the worker has vanished while it was running nothing else.
	Crashed
)

// RunAtLoss returns the last run of a job whose worker has vanished.
func (j Job) RunAtLoss() Run {
	switch {
	case j.State != Running:
		return MayHaveBegun
	case j.runsAlone:
		return Crashed
	}
	return Begun
}

// Return is the event of a job that leaves its worker without an outcome.
func (j Job) Return(run Run) Job {
	if j.HasEnded() {
		return j
	}
	if j.IsCancelled {
		return j.become(Cancelled, "")
	}
	next := Job{Record: j.Record, Travels: j.Travels}
	next.Attempts += j.attemptsHere
	if run >= Begun || (run == MayHaveBegun && !j.IsSuspect()) {
		next.Runs++
	}
	if run == Crashed {
		next.Crashes++
	}
	if next.isLost() {
		return next.settle(fmt.Sprintf("%d workers have vanished or stopped with this job", next.Runs))
	}
	return next
}

// Failure describes a failed job, given the last failure at its worker.
func (j Job) Failure(last spool.Failure) spool.Failure {
	if !j.isLost() {
		last.Attempts += j.Attempts
		return last
	}
	return spool.Failure{
		Code:     CodeWorkersLost,
		Attempts: j.Runs,
		Cause:    j.Reason + "; check whether it exhausts their memory or disk, or outlasts their machines, and then retry it",
	}
}

func (j Job) isLost() bool { return j.Runs >= MaxRuns || j.Crashes >= MaxCrashes }

func (j Job) become(s State, reason string) Job {
	j.State = s
	j.Reason = reason
	j.runsAlone = false
	return j
}

func (j Job) settle(reason string) Job {
	if reason == "" {
		reason = "no attempt is left"
	}
	j.IsSettled = true
	return j.become(Failed, reason)
}
