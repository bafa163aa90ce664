package each

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// This file has what a runner does only with [Config.Cache]. Its inputs are jobs, whose records their senders keep.

const (
	doneLogFile = "done"
	// maxDoneLogBytes is the size at which the log replaces its predecessor. A line has a tracking id of 16 digits.
	maxDoneLogBytes = cache.MinDone * 17
)

// claimJob enters an input that the runner has just claimed into the cache.
func (r *runner) claimJob(in *input) {
	in.kill = r.kill
	if r.cfg.Cache != nil {
		in.identify()
		in.run, in.kill = r.cfg.Cache.Claim(r.kill, in.trackingID(), in.try-1)
	}
}

// attemptJob is like attempt, but first waits until the cache allows the command.
func (r *runner) attemptJob(in *input) Result {
	if in.run == nil {
		return r.attempt(in)
	}
	defer in.run.End()
	if in.run.Await(r.ctx) == nil {
		return r.attempt(in)
	}
	defer r.store.release(in)
	res := Result{Name: in.path, Attempt: in.try, Outcome: PutBack, IsTracked: in.trackingID() != ""}
	r.settle(in, verdictFailed, commandResult{}, &command.Log{}, &res)
	return res
}

// isAbandoned reports whether the sender has ordered the deletion of the input. Without a cache, only [Stop] does that.
func (in *input) isAbandoned() bool { return in.isStopped() || (in.run != nil && in.run.IsAbandoned()) }

// recordRun reports to the cache how an unsuccessful attempt has ended. It must precede the move of the input, because the
// sender may withdraw the job right afterwards.
func (in *input) recordRun(v verdict, end commandResult, log *command.Log, res Result) {
	if in.run == nil {
		return
	}
	if res.Outcome == PutBack {
		if end.ran {
			in.run.Interrupt()
		}
		return
	}
	failure := spool.Failure{Code: codeOf(end), Cause: res.Why, Output: endOfOutput(log.Text())}
	if res.Outcome == DeadLettered || (v == verdictFailed && !in.isEarly()) {
		failure.Attempts = 1
	}
	var retryAt time.Time
	if res.Outcome == Retry {
		retryAt = time.Now().Add(time.Duration(res.NextS * float64(time.Second)))
	}
	in.run.Fail(failure, retryAt)
}

// removeAbandoned durably removes an input without a record of success.
func (s *store) removeAbandoned(in *input) error {
	if s.cache == nil {
		return s.removeStopped(in)
	}
	in.closeOriginal()
	if err := errors.Join(in.removeSavedTag(), in.dir.Sync()); err != nil { // recovery would take the input for lost
		return err
	}
	if err := in.removeInputDurably(); err != nil {
		return err
	}
	return errors.Join(disk.RemoveIfExists(s.notes, string(in.trackingID())), s.notes.Sync())
}

// recordDone records that a job is processed. It must precede the removal of the job's last entry in the journal.
func (s *store) recordDone(id spool.TrackingID) {
	if s.cache == nil || !s.cache.RecordDone(id) {
		return
	}
	s.doneLog.mu.Lock()
	defer s.doneLog.mu.Unlock()
	_ = s.doneLog.appendLocked(s.each, doneLogFile, maxDoneLogBytes, []byte(id+"\n")) // at worst, a restart repeats the job
}

// loadDone gives the cache the jobs that earlier runners have processed. It must follow the recovery.
func (r *runner) loadDone() {
	if r.cfg.Cache == nil {
		return
	}
	var ids []spool.TrackingID
	for _, name := range []string{doneLogFile + oldLogSuffix, doneLogFile} {
		text, err := disk.ReadSmall(r.store.each, name, 2*maxDoneLogBytes)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			r.reportError(fmt.Errorf("cannot read which jobs are done, so some may run again: %w", err))
		}
		for line := range strings.FieldsSeq(string(text)) {
			if isTrackingID(line) {
				ids = append(ids, spool.TrackingID(line))
			}
		}
	}
	r.cfg.Cache.LoadDone(ids)
}
