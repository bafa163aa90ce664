package httpapi

import (
	"context"
	"path"
	"time"
)

// Withdrawal is a request to cancel a node's jobs for one cluster: the unsent files, and the files that wait at inboxes
// with `acknowledge: processed`.
type Withdrawal struct {
	Cluster string `json:"cluster"`
	Spool   string `json:"spool,omitempty"` // the outbox; the default is all outboxes
	Name    string `json:"name,omitempty"`  // a glob pattern such as `*.avi`, in the syntax of Go's path.Match
	// Before limits the change to files that the node has found before that time. The default is now. It does not apply
	// to the queued copies of a copied directory.
	Before time.Time `json:"before,omitzero"`
	DryRun bool      `json:"dry_run,omitempty"` // count the files without changing them
	// Running also terminates the running attempts. A node of version 0.11.0 rejects it.
	Running bool `json:"running,omitempty"`
}

// Withdrawn is the result of a [Withdrawal], or what it would be in a dry run. In mode `all`, a queued file counts once
// for each inbox.
type Withdrawn struct {
	Unsent  int `json:"unsent"`  // files that were discarded at the sender
	Waiting int `json:"waiting"` // files that were discarded at their inboxes
	// Deferred counts the files whose inboxes do not respond. The node has discarded its copies, and keeps asking until it stops.
	Deferred int `json:"deferred"`
	// Stopped counts the running attempts that Running of the request terminates. Their files are discarded.
	Stopped int `json:"stopped,omitempty"`
	Running int `json:"running"` // other files that a consumer has begun; they stay
	Failed  int `json:"failed"`  // files that are dead letters at their inboxes; they stay
	Left    int `json:"left"`    // files that wait at or for their inboxes, and could not be discarded
	// Unclaimed counts the files of any cluster that the node has not accepted yet, for example because they are being
	// written. They stay.
	Unclaimed int `json:"unclaimed"`
	// Notes explains Deferred and Left.
	Notes []string `json:"notes,omitempty"`
	// Time is the effective [Withdrawal.Before]. After a dry run, pass it to spare the files that were not counted.
	Time time.Time `json:"time"`
}

// Files returns the number of discarded files.
func (w Withdrawn) Files() int { return w.Unsent + w.Waiting + w.Deferred + w.Stopped }

// Check validates a withdrawal without consulting the node's state.
func (w Withdrawal) Check() error {
	if w.Cluster == "" {
		return Problemf(ErrInvalid, "cluster is missing")
	}
	return DeadFilter{Name: w.Name}.Check()
}

// Matches reports whether Name selects a file.
func (w Withdrawal) Matches(name string) bool {
	matched, _ := path.Match(w.Name, name) // Check has validated the pattern
	return w.Name == "" || matched
}

// Withdraw cancels jobs, as `queue drop --cancel` does. A node of version 0.10.0 or older returns ErrNotFound.
func (c *Client) Withdraw(ctx context.Context, w Withdrawal) (Withdrawn, error) {
	return post[Withdrawn](ctx, c, c.queuesPath("/withdraw"), w)
}
