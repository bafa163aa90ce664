package httpapi

import (
	"context"
	"errors"
	"slices"
	"time"
)

// Jobs counts the files of an [Account] by their outcomes. A file that an operator has discarded is in no count.
type Jobs struct {
	Done   int `json:"done"`   // files that are processed, or delivered to an inbox that reports no outcomes
	ToGo   int `json:"to_go"`  // files that are unsent, wait at an inbox or are running
	Failed int `json:"failed"` // files that have failed at the sender or at their consumers
	// PerS is how many files end each second, over the last 30 seconds or the last 20 changes. It is omitted while unknown.
	PerS  float64 `json:"per_s,omitempty"`
	LeftS float64 `json:"left_s,omitempty"` // the time that the files to go need at that rate
}

// Files returns the sum of the counts.
func (j Jobs) Files() int { return j.Done + j.ToGo + j.Failed }

// SiteJobs returns the jobs of a site's outbox. A report has no room for them, so they follow from its retained files, and
// have no rate.
func SiteJobs(a Account, r Retained) Jobs {
	if r.Files == 0 {
		return Jobs{}
	}
	retained := min(r.Files, a.Delivered)
	failed := min(r.Failed, retained)
	return Jobs{Done: a.Delivered - retained, ToGo: a.ToGo + retained - failed, Failed: a.Failed + failed}
}

// WaitedProcessing is what a wait for processed files adds to the state of a directory.
type WaitedProcessing struct {
	// Unsupported says why the directory learns no outcomes at all. It then fails, unless the request has named no
	// directories and another directory learns outcomes.
	Unsupported string `json:"unsupported,omitempty"`
	// Unreporting names up to 20 inboxes that report no outcomes. Their files count once they are delivered.
	Unreporting []string  `json:"unreporting,omitempty"`
	Held        *HeldFile `json:"held,omitempty"` // one such file, while no file finishes
	// FirstFailure is the first failed attempt that the wait has seen. Version 0.11.0 omits it.
	FirstFailure *FailedAttempt `json:"first_failure,omitempty"`
}

// FailedAttempt is an attempt that has failed at a consumer. Its job may still succeed.
type FailedAttempt struct {
	Name    string `json:"name"`
	Inbox   string `json:"inbox"`            // names the inbox, and the host of a worker
	Attempt int    `json:"attempt"`          // starts at 1; 0 if it is unknown
	Reason  string `json:"reason"`           // without what the command has printed
	Output  string `json:"output,omitempty"` // the end of what the command has printed, if the node may read that
}

// HeldFile is a file whose command has succeeded, and whose result has not passed the next stage of a chain.
type HeldFile struct {
	Name   string  `json:"name"`
	Inbox  string  `json:"inbox"`  // names the inbox that has processed the file
	HeldS  float64 `json:"held_s"` // the age of the result in seconds
	Remedy string  `json:"remedy"`
}

// checkProcessed is like checkVerified for a wait for processed files.
func checkProcessed(state Waited, err error) error {
	isFollowed := func(d WaitedDirectory) bool { return d.Processing != nil }
	isPlainSuccess := err == nil && state.Outcome() == WaitDelivered && !slices.ContainsFunc(state.Directories, isFollowed)
	if isPlainSuccess || errors.Is(err, ErrBadBody) {
		return Problemf(ErrNotFound, "the node cannot wait for processed files; that needs version 0.11.0 or later")
	}
	return err
}

// The time for which a list of running jobs waits for the workers.
const (
	DefaultJobsTimeout = 1500 * time.Millisecond
	MaxJobsTimeout     = 10 * time.Second
)

// JobList is the response to GET /v1/jobs: the jobs of one node's outboxes, as their workers report them now.
type JobList struct {
	Running []RunningJob `json:"running"` // the one that has been running longest first
	// Unknown has the workers that have jobs of the node, and have not said which of them are running.
	Unknown []UnknownJobs `json:"unknown,omitempty"`
	Waiting int           `json:"waiting"`           // jobs that are unsent, wait at a worker or await a retry
	Sending int           `json:"sending,omitempty"` // jobs that have succeeded, and whose results are on their way
	Failed  int           `json:"failed"`
	Done    int           `json:"done"`
	LeftS   float64       `json:"left_s,omitempty"` // the estimated time until all jobs have ended, if it is known
}

// JobWorker names the inbox at which an outbox has jobs.
type JobWorker struct {
	Spool     string `json:"spool"` // the outbox
	Cluster   string `json:"cluster"`
	Collector string `json:"collector"`      // the id of the inbox
	Worker    string `json:"worker"`         // the name of its node, or else that id
	Host      string `json:"host,omitempty"` // the host name, or the IP address of a worker of version 0.11.0
}

// RunningJob is a running attempt. A worker of version 0.11.0 reports no attempt, no time and no output.
type RunningJob struct {
	Name string `json:"name"`
	JobWorker
	Attempt  int     `json:"attempt,omitempty"` // starts at 1, and includes the attempts at earlier workers
	RunningS float64 `json:"running_s,omitempty"`
	// LastOutput is the last line that the command has printed. Only a caller with the scope admin gets it.
	LastOutput string `json:"last_output,omitempty"`
}

// UnknownJobs counts the jobs at a worker that has not reported their states.
type UnknownJobs struct {
	JobWorker
	Jobs   int    `json:"jobs"`
	Reason string `json:"reason"` // such as "does not respond within 1.5s"
}

// Jobs asks the workers of a node for its running jobs, and waits for each at most timeout. node is "" for the client's
// own node. A node of version 0.11.0 or older returns ErrNotFound.
func (c *Client) Jobs(ctx context.Context, node string, timeout time.Duration) (JobList, error) {
	return get[JobList](ctx, c, pathAt("/v1/jobs?timeout="+timeout.String(), node))
}
