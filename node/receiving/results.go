package receiving

import (
	"errors"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

// errNoWorkInbox is returned while no inbox of a worker is open.
var errNoWorkInbox = errors.New("the worker's inbox is not open")

// HasWorker reports whether an open inbox has the option worker.
func (in *Inboxes) HasWorker() bool {
	return slices.ContainsFunc(in.all(), func(r *role) bool { return r.cfg.Worker })
}

// awaiting returns the worker whose job awaits its results, or nil.
func (in *Inboxes) awaiting(id spool.TrackingID) (*role, error) {
	workers := slices.DeleteFunc(slices.Clone(in.all()), func(r *role) bool { return !r.cfg.Worker })
	if len(workers) == 0 {
		return nil, errNoWorkInbox
	}
	for _, r := range workers {
		isAwaited, err := each.AwaitsOutput(r.cfg.Spool, id)
		if err != nil {
			return nil, err
		}
		if isAwaited {
			return r, nil
		}
	}
	return nil, nil
}

// holderOf is like awaiting, but returns the only inbox of the command work for every job.
func (in *Inboxes) holderOf(id spool.TrackingID) (*role, error) {
	for _, r := range in.all() {
		if r.cfg.IsOfWork {
			return r, nil
		}
	}
	return in.awaiting(id)
}

// AwaitsResults reports whether the job of a worker ends when its results have left the outbox. After false, the results
// that the caller has seen before the call belong to a job that has failed, was deleted, or is on another node.
func (in *Inboxes) AwaitsResults(id spool.TrackingID) (bool, error) {
	r, err := in.awaiting(id)
	return r != nil, err
}

// FailJob durably fails a job that awaits its results. It returns false and changes nothing if no sender retains the job,
// because the results are then all that is left of the job.
func (in *Inboxes) FailJob(id spool.TrackingID, f spool.Failure) (hasFailed bool, _ error) {
	r, err := in.holderOf(id)
	if r == nil {
		return err == nil, err // the job has just ended in another way
	}
	var vanishingNode string // whose own outbox is no safe place for a job
	if r.cfg.IsOfWork {
		vanishingNode = in.cfg.NodeID
	}
	return unlessStalled(&r.monitor, func() (bool, error) {
		retained, err := r.inbox.Load().CountRetained([]spool.TrackingID{id}, vanishingNode)
		if err != nil || retained == 0 {
			return false, err
		}
		return true, each.FailOutput(r.cfg.Spool, id, each.Why{Code: f.Code, Reason: f.Cause, Tries: f.Attempts, Output: f.Output})
	})
}

// countHeld returns the number of jobs whose results have reached no inbox.
func (r *role) countHeld() int {
	if r.heldJobs == nil {
		return 0
	}
	return r.heldJobs()
}
