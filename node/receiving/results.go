package receiving

import (
	"errors"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

// errNoWorkInbox is returned while the inbox of the command work is not open.
var errNoWorkInbox = errors.New("the worker's inbox is not open")

func (in *Inboxes) roleOfWork() (*role, error) {
	for _, r := range in.all() {
		if r.cfg.IsOfWork {
			return r, nil
		}
	}
	return nil, errNoWorkInbox
}

// AwaitsResults reports whether a job of the command work ends when its results have left the outbox. After false, the
// results that the caller has seen before the call belong to a job that has failed or was deleted.
func (in *Inboxes) AwaitsResults(id spool.TrackingID) (bool, error) {
	r, err := in.roleOfWork()
	if err != nil {
		return false, err
	}
	return each.AwaitsOutput(r.cfg.Spool, id)
}

// FailJob durably fails a job of the command work that awaits its results. It returns false and changes nothing if no
// sender retains the job, because the results are then all that is left of the job.
func (in *Inboxes) FailJob(id spool.TrackingID, f spool.Failure) (hasFailed bool, _ error) {
	r, err := in.roleOfWork()
	if err != nil {
		return false, err
	}
	return unlessStalled(&r.monitor, func() (bool, error) {
		retained, err := r.inbox.Load().CountRetained([]spool.TrackingID{id}, in.cfg.NodeID)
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
