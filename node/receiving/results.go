package receiving

import (
	"errors"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

var errInboxNotOpen = errors.New("an inbox that may have the job is not open")

// holderOf returns the inbox that has an output of a job on record, or nil if no inbox of the node has.
func (in *Inboxes) holderOf(id spool.TrackingID) (*role, spool.ResultState, error) {
	roles := in.all()
	var errs []error
	for _, r := range roles {
		if !r.acknowledgesProcessed() {
			continue
		}
		state, err := unlessStalled(&r.monitor, func() (spool.ResultState, error) { return each.ResultStateOf(r.cfg.Spool, id) })
		if err == nil && state != spool.ResultsUnknown {
			return r, state, nil
		}
		errs = append(errs, err, r.inbox.Load().Err()) // an unmounted inbox has no record either
	}
	if len(roles) < len(in.cfg.Network.Registrations()) {
		errs = append(errs, errInboxNotOpen)
	}
	return nil, spool.ResultsUnknown, errors.Join(errs...)
}

// ResultState implements sending.Jobs.
func (in *Inboxes) ResultState(id spool.TrackingID) (spool.ResultState, error) {
	_, state, err := in.holderOf(id)
	return state, err
}

// SetResultState implements sending.Jobs.
func (in *Inboxes) SetResultState(id spool.TrackingID, to spool.ResultState, f spool.Failure) error {
	r, state, err := in.holderOf(id)
	if !state.IsOpen() {
		return err
	}
	var vanishingNode string // whose own outbox is no safe place for a job
	if r.cfg.IsOfWork {
		vanishingNode = in.cfg.NodeID
	}
	_, err = unlessStalled(&r.monitor, func() (none struct{}, _ error) {
		if to == spool.ResultsUnwanted {
			retained, err := r.inbox.Load().CountRetained([]spool.TrackingID{id}, vanishingNode)
			if err != nil {
				return none, err
			}
			if retained == 0 { // the results are all that is left of the job
				to = spool.ResultsFailing
			}
		}
		why := each.Why{Code: f.Code, Reason: f.Cause, Tries: f.Attempts, Output: f.Output, Stage: f.Stage}
		return none, each.SetResultState(r.cfg.Spool, id, to, why)
	})
	return err
}

// hideLaterOutput removes what the commands of later stages have printed, unless the sender may read that in the admin
// API. A member gets these texts without --send-errors, and the flag of its own runner does not speak for another stage.
func (j *jobs) hideLaterOutput(all []spool.Job, from spool.Sender) {
	if !j.isOnMember || from.Proof == spool.ProofMember || from.Proof == spool.ProofUnavailable {
		return
	}
	for i, job := range all {
		if spool.IsLaterFailure(job.Reason) {
			all[i].Failure.Cause, _, _ = strings.Cut(job.Failure.Cause, ": ")
			all[i].Failure.Output = ""
		}
	}
}

// countHeld returns the number of jobs whose results have reached no inbox.
func (r *role) countHeld() int {
	if r.heldJobs == nil {
		return 0
	}
	return r.heldJobs()
}
