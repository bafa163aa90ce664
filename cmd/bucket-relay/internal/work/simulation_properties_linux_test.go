package work

import (
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

const (
	maxRuns = 14 // of a job that stops its workers: nine that its sender has counted, and five kills of one worker
	// lease is how long a worker acts on the last word of its sender, and patience is how long it then waits for another.
	lease    = fsm.DefaultFailoverAfter
	patience = 90 * time.Second
	// inFlight is the time that a request and its observation take.
	inFlight = 2 * time.Second
	// reconnection is the time from the end of an outage until a sender has reached its worker again.
	reconnection = 45 * time.Second
)

// Every job ends as done, failed or cancelled.

func (rec *record) wantAllEnded() {
	for _, j := range rec.unfinished() {
		rec.errorf("%s has not ended", j.name)
	}
}

// wantAccountedLocked checks a job that has just left the hub.
func (rec *record) wantAccountedLocked(j *job) {
	hasResult := slices.ContainsFunc(rec.runs, func(r *run) bool {
		isLast := !r.process.sendsToPool()
		return r.job == j && isLast && !r.arrived.IsZero()
	})
	if !hasResult && !j.isRemoved && j.cancelled.IsZero() && !j.mayBeCancelled {
		rec.errorf("%s is lost: the hub has neither the job nor its result", j.name)
	}
}

func (p *process) sendsToPool() bool { return p.cfg.Invitation.Send[0] != "done" }

func (rec *record) wantTrueFailure(j *job, file httpapi.DeadFile) {
	hasText := strings.Contains(file.Reason+file.Output, j.complaint())
	switch j.kind.effect {
	case succeeds:
		rec.errorf("the healthy %s has failed: %+v", j.name, file)
	case fails, rejects:
		isLost := file.Code == "crash" || file.Code == "workers-lost"
		if !hasText && !isLost {
			rec.errorf("the failure of %s lacks the command's text: %+v", j.name, file)
		}
	case killsWorker, stopsWorker:
	}
}

// wantStillFailed checks the list of a hub that has just restarted.
func (f *farm) wantStillFailed(before []*job) {
	after := f.listFailed()
	for _, j := range before {
		if !slices.Contains(after, j) {
			f.errorf("the hub has forgotten the failure of %s", j.name)
		}
	}
}

// wantBoundedRuns checks the limits on the runs and the attempts of each input. An attempt is exempt if an outage may
// have kept it from the sender. A run is exempt if the sender has restarted before it could count the run, or if the worker
// has given up waiting for the sender. Only its worker's own limit applies to a job that has no sender any more.
func (rec *record) wantBoundedRuns() {
	poisoned := map[input]int{}
	attempts := map[input]int{}
	for _, r := range rec.runs {
		if r.attempt > tries {
			rec.errorf("%s is attempt number %d of its worker", r, r.attempt)
		}
		if r.isOrphan {
			continue
		}
		isPoison := r.effect == killsWorker || r.effect == stopsWorker
		if isPoison && !rec.hasLostSender(r) && !rec.hasBegunWithoutLease(r) {
			poisoned[r.input]++
			if poisoned[r.input] == maxRuns+1 {
				rec.errorf("%s is the poison job's run number %d", r, maxRuns+1)
			}
		}
		isReported := !rec.isDisturbed(r, r.began.Add(-inFlight), r.ended.Add(inFlight))
		if r.outcome == runFailed && !r.process.isLasting && isReported && !rec.mayBeForgotten(r) {
			attempts[r.input]++
			if attempts[r.input] == tries+1 {
				rec.errorf("%s is attempt number %d", r, tries+1)
			}
		}
	}
}

// mayBeForgotten reports whether both the worker and the sender of a failed attempt have been disturbed before the job began
// anew. Until a job leaves its worker, the sender has the number of its attempts there only in memory.
func (rec *record) mayBeForgotten(r *run) bool {
	later := rec.runs[r.number+1:]
	next := slices.IndexFunc(later, func(other *run) bool { return other.input == r.input && other.attempt == 1 })
	if next < 0 {
		return false
	}
	var hasLostWorker, hasLostMemory bool
	for _, o := range rec.outagesOf(r) {
		if o.from.Before(later[next].began) && o.to.After(r.ended) {
			hasLostWorker = hasLostWorker || o.host == r.host
			hasLostMemory = hasLostMemory || (o.host != r.host && o.kind == outageDown)
		}
	}
	return hasLostWorker && hasLostMemory
}

// hasLostSender reports whether the sender of a run has been down between the run's begin and the return of its job.
func (rec *record) hasLostSender(r *run) bool {
	return slices.ContainsFunc(rec.outagesOf(r), func(o *outage) bool {
		return o.host != r.host && o.kind == outageDown && o.from.Before(r.ended.Add(lease+inFlight)) && o.to.After(r.began)
	})
}

// hasBegunWithoutLease reports whether a run has begun while its worker was cut off for longer than a lease. The sender
// has taken such a job back, so the run is a repeat that it cannot count.
func (rec *record) hasBegunWithoutLease(r *run) bool {
	return slices.ContainsFunc(rec.outagesOf(r), func(o *outage) bool {
		leaseEnd := o.from.Add(lease)
		return o.kind == outageCut && o.to.After(leaseEnd) && r.began.After(leaseEnd) && r.began.Before(o.to.Add(reconnection))
	})
}

// isDisturbed reports whether a run's worker and its sender may have been without contact at some time of a period.
func (rec *record) isDisturbed(r *run, from, to time.Time) bool {
	return slices.ContainsFunc(rec.outagesOf(r), func(o *outage) bool {
		return !o.from.After(to) && o.to.Add(reconnection).After(from)
	})
}

// outagesOf returns the outages that separate a run's worker from its sender. All traffic passes through the hub.
func (rec *record) outagesOf(r *run) (found []*outage) {
	for _, o := range rec.outages {
		isOfSender := r.input.from != nil && o.host == r.input.from.host
		if o.host == r.host || o.host == hubHost || isOfSender {
			found = append(found, o)
		}
	}
	return found
}

// The sender's record raises the alarm, and ends it.

func (rec *record) checkAlarm(failed int, standing httpapi.Standing) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	switch isCritical := standing.Status == httpapi.StatusStuck; {
	case isCritical == (failed > 0):
		rec.wrongSince = time.Time{}
	case rec.wrongSince.IsZero():
		rec.wrongSince = time.Now()
	case time.Since(rec.wrongSince) > inFlight:
		rec.errorf("the hub has %d failed jobs, and the status %+v", failed, standing)
		rec.wrongSince = time.Now().Add(time.Hour) // one report is enough
	}
}

// A worker does nothing that its sender has settled.

// wantNothingAfterSettlement checks the workers of the first pool, whose sender is the hub. Only work has leases.
func (rec *record) wantNothingAfterSettlement() {
	for _, r := range rec.runs {
		if r.input.from != nil || r.process.isLasting {
			continue
		}
		if isLate(r.began, r.settledAtBegin) && !rec.mayBeginUnasked(r) {
			rec.errorf("%s has begun at %s; the job was settled at %s", r, clock(r.began), clock(r.settledAtBegin))
		}
		if isLate(r.arrived, r.settledAtArrival) && !rec.mayBeInFlight(r) && !r.job.mayFinish {
			rec.errorf("the result of %s has arrived at %s; the job was settled at %s", r, clock(r.arrived), clock(r.settledAtArrival))
		}
	}
}

func isLate(event, settled time.Time) bool { return !settled.IsZero() && event.Sub(settled) > inFlight }

// mayBeginUnasked reports whether the worker could not hear its sender, and had a lease or has waited long enough.
func (rec *record) mayBeginUnasked(r *run) bool {
	return slices.ContainsFunc(rec.outagesOf(r), func(o *outage) bool {
		silence := r.began.Sub(o.from)
		if silence < 0 || r.began.After(o.to.Add(reconnection)) {
			return false
		}
		keepsLeases := o.kind != outageDown || o.host == hubHost
		hasLease := keepsLeases && silence <= lease+inFlight
		hasWaited := o.kind == outageCut && r.began.Sub(rec.unheardSince(r, o.from)) >= patience
		return hasLease || hasWaited
	})
}

// unheardSince extends a silence that begins at since by the outages that precede it without time to reconnect. A worker
// that was down begins to wait when it returns.
func (rec *record) unheardSince(r *run, since time.Time) time.Time {
	for _, o := range slices.Backward(rec.outagesOf(r)) {
		if !o.from.Before(since) || o.to.Add(reconnection).Before(since) {
			continue
		}
		if o.kind == outageDown && o.host == r.host {
			return o.to
		}
		since = o.from
	}
	return since
}

// mayBeInFlight reports whether the upload of a result may have begun under a lease, before an outage held it back.
func (rec *record) mayBeInFlight(r *run) bool {
	return slices.ContainsFunc(rec.outagesOf(r), func(o *outage) bool {
		keepsLeases := o.kind != outageDown || o.host == hubHost
		leaseEnd := o.from.Add(lease + inFlight)
		if !keepsLeases || r.arrived.Before(o.from) || r.ended.After(leaseEnd) {
			return false
		}
		return r.arrived.Before(leaseEnd) || r.arrived.Before(o.to.Add(inFlight))
	})
}

// wantRepeatsOnlyAfterOutages checks that a clean stop, a move and a retry of another job repeat no finished job.
func (rec *record) wantRepeatsOnlyAfterOutages() {
	finished := map[input]*run{}
	for _, r := range rec.runs {
		first := finished[r.input]
		if first != nil && !rec.isDisturbed(first, first.began, r.began) && !rec.isDisturbed(r, r.began, r.began) {
			rec.errorf("%s repeats %s without an outage", r, first)
		}
		if r.outcome == runSucceeded {
			finished[r.input] = r
		}
	}
}

// wantNoMoreThanLimit checks that a worker begins no new job while its limit is full of unsent results. The limit is
// two jobs for each slot, because no job is shorter than a second. A finished job does not count for up to a second, in
// which its slot may be filled once more. Jobs that a cleaner removes look like instant jobs, and raise the limit.
//
// A worker without contact gets no jobs. It runs those that it has, whose number may have grown with its refill time.
func (rec *record) wantNoMoreThanLimit(slots int) {
	for i, r := range rec.runs {
		unsent := 0
		for _, earlier := range rec.runs[:i] {
			isUnsent := earlier.outcome == runSucceeded && earlier.arrived.After(r.began.Add(inFlight))
			if isUnsent && earlier.process == r.process && earlier.attempt == 1 {
				unsent++
			}
		}
		mayHaveMore := r.process.wasCleaned.Load() || rec.isDisturbed(r, r.began, r.began)
		if r.attempt == 1 && !mayHaveMore && unsent >= 2*slots+slots {
			rec.errorf("%s has begun beside %d jobs with unsent results", r, unsent)
		}
	}
}

// checkRecord checks the properties that need the whole record.
func (f *farm) checkRecord() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wantBoundedRuns()
	f.wantNothingAfterSettlement()
	f.wantRepeatsOnlyAfterOutages()
	f.wantNoMoreThanLimit(f.slots)
	f.logf("%d jobs, %d runs, %d outages", len(f.jobs), len(f.runs), len(f.outages))
}
