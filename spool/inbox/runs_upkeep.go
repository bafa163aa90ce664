package inbox

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// This file finishes, removes and reports the runs that no upload advances. The worker has deleted each result that the inbox
// holds. A run is therefore removed only if another run has taken its place, or if its job can be repeated.

// runIdleTime is how long a run must be without an upload before a full inbox evicts it.
const runIdleTime = 30 * time.Second

// IncompleteRuns describes the runs of which the inbox holds some results back.
type IncompleteRuns struct {
	Results int // that have arrived, and wait for the rest of their runs
	// Input and Since describe the run that has been without a new result for the longest time.
	Input spool.Input
	Since time.Time
	// Interrupted is the input of a run whose publication has failed halfway, or "".
	Interrupted string
	// Stranded is a run that would be removed if its input were known to be retained. It is usually zero.
	Stranded StrandedRun
}

// StrandedRun is an incomplete run whose results may be the only copies.
type StrandedRun struct {
	Input, Cause string
	Files        string // a pattern for the absolute paths of its results
}

// refresh updates the status, and reports whether maintain has work.
func (rs *runStore) refresh() (hasWork bool, _ error) {
	rs.senders.forgetSilent(rs.in.cfg.seams.now().Add(-time.Hour))
	var status IncompleteRuns
	err := eachRecord(rs.ledger(), bucketRuns, "", func(_ string, r runRecord) error {
		if r.IsPublishing {
			if rs.failureOf(r.key()) != "" {
				status.Interrupted = r.Run.JobPath()
			}
			hasWork = true
			return nil
		}
		hasWork = hasWork || rs.isRemovable(r)
		if r.IsDiscarded {
			return nil
		}
		if status.Results == 0 || r.At.Before(status.Since) {
			status.Input = r.Run.First
			status.Since = r.At
		}
		status.Results += r.Held
		if cause := rs.whyStranded(r); cause != "" {
			files := filepath.Join(rs.in.cfg.Dir, relayDir, stageDir, heldPrefix+"*"+r.Run.ID+".*")
			status.Stranded = StrandedRun{Input: r.Run.JobPath(), Cause: cause, Files: files}
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	rs.status.Store(&status)
	return hasWork, nil
}

func (rs *runStore) failureOf(key runKey) string {
	if failures := rs.failures.Load(); failures != nil {
		return (*failures)[key]
	}
	return ""
}

func (rs *runStore) isExpired(r runRecord) bool { return rs.in.cfg.seams.now().Sub(r.At) > runAge }

func (rs *runStore) isIdle(r runRecord) bool {
	return rs.in.cfg.seams.now().Sub(r.At) >= runIdleTime && !rs.senders.isUploadingRun(r.key())
}

// whyStranded returns why an operator must decide about an incomplete run, or "".
func (rs *runStore) whyStranded(r runRecord) string {
	fullAt := rs.fullAt.Load()
	switch {
	case r.Run.IsRetained:
		return ""
	case r.Rejection != "":
		return "another of its results was rejected"
	case rs.isExpired(r):
		return "no further result has arrived for a week"
	case fullAt != nil && rs.in.cfg.seams.now().Sub(*fullAt) < shortageTime && rs.isIdle(r):
		return "it is idle, and the inbox needs the space"
	}
	return ""
}

// isRemovable reports whether an incomplete run has expired, or an operator has removed the results of a stranded run.
func (rs *runStore) isRemovable(r runRecord) bool {
	if r.Run.IsRetained || r.IsDiscarded {
		return rs.isExpired(r)
	}
	if rs.whyStranded(r) == "" {
		return false
	}
	err := eachRecord(rs.ledger(), bucketHeld, string(r.key()), func(heldKey string, _ heldRecord) error {
		if _, err := rs.in.dirs.stage.Stat(r.key().heldName(heldKey[len(r.key()):])); !errors.Is(err, fs.ErrNotExist) {
			return fs.SkipAll
		}
		return nil
	})
	return err == nil
}

// check updates the status, and wakes the publisher if a run must be finished or removed.
func (rs *runStore) check() {
	if hasWork, _ := rs.refresh(); hasWork { // the publisher reports a failure of the ledger
		rs.isDue.Store(true)
		rs.in.publisher.signal()
	}
}

// maintain finishes the runs whose publication was interrupted, and removes the runs that cannot be published any more.
// If isStageLost is set, that holds for all runs. The caller holds workMu, or is opening the inbox.
func (rs *runStore) maintain(isStageLost bool) error {
	if !isStageLost {
		if err := rs.finishInterrupted(); err != nil {
			return err
		}
	}
	b := &runBatch{runs: rs}
	err := eachRecord(rs.ledger(), bucketRuns, "", func(_ string, r runRecord) error {
		v, err := rs.verdictOf(r.runPlan)
		isAbandoned := isStageLost || (!r.IsPublishing && rs.isRemovable(r))
		if err != nil || (v == runWanted && !isAbandoned) {
			return err
		}
		if v == runWanted && !r.IsDiscarded {
			rs.logRemoval(r, "it has expired, or its results are gone")
		}
		return b.discard(r.runPlan, "")
	})
	if err != nil {
		return err
	}
	_, err = rs.refresh()
	return err
}

func (rs *runStore) logRemoval(r runRecord, cause string) {
	rs.in.log.Warn("removed the results of an incomplete run", "input", r.Run.JobPath(), "results", r.Held, "expected", r.Run.Results,
		"cause", cause, "remedy", "unless the job is done or cancelled, retry or resend it")
}

// finishInterrupted repeats R4 and R5 for the runs that have passed R3. It returns only errors that concern the whole inbox.
func (rs *runStore) finishInterrupted() error {
	b := &runBatch{runs: rs}
	failures := map[runKey]string{}
	defer rs.failures.Store(&failures)
	return eachRecord(rs.ledger(), bucketRuns, "", func(_ string, r runRecord) error {
		if !r.IsPublishing {
			return nil
		}
		if v, err := rs.verdictOf(r.runPlan); err != nil || v != runWanted {
			return err
		}
		err := b.finish(&nameClaims{runs: rs, runPlan: r.runPlan, isPublishing: true})
		if !errors.Is(err, spool.ErrInDoubt) {
			err = cmp.Or(b.flush(), err)
		}
		if err == nil || errors.Is(err, spool.ErrInDoubt) {
			return err
		}
		failures[r.key()] = err.Error()
		if rs.failureOf(r.key()) != err.Error() {
			rs.in.log.Warn("only some results of a run are published; the inbox keeps trying", "input", r.Run.JobPath(), "err", err)
		}
		return nil
	})
}

// discardOthers removes the incomplete runs that a published run has made needless. They belong to its input, or to the
// deleted originals that its input follows.
func (b *runBatch) discardOthers(p runPlan) error {
	for _, owner := range append([]spool.InputID{p.Run.Owner()}, p.Predecessors...) {
		err := eachRecord(b.runs.ledger(), bucketRuns, string(owner), func(_ string, other runRecord) error {
			v, err := b.runs.verdictOf(other.runPlan)
			if err != nil || v == runWanted {
				return err
			}
			return b.discard(other.runPlan, "")
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// recordRejection discards the run of a result that has got a final error, or marks it as stranded. It returns the
// error for the sender, which must retry if that has failed. The caller must not hold workMu.
func (rs *runStore) recordRejection(p runPlan, cause error) error {
	if p.Run.Results == 1 || !isFinal(cause) {
		return cause
	}
	err := rs.in.publisher.runBetweenGroups(func() error {
		r, exists, err := rs.recordOf(p)
		if err != nil || r.IsPublishing || r.IsDiscarded {
			return err
		}
		b := &runBatch{runs: rs}
		if p.Run.IsRetained {
			return b.discard(p, cause.Error())
		}
		if !exists || r.Rejection != "" {
			return nil
		}
		r.Rejection = cause.Error()
		b.changes = append(b.changes, func(tx *bbolt.Tx) error { return writeRecord(tx, bucketRuns, string(p.key()), r) })
		return b.flush()
	})
	if err != nil { // the result is not in doubt, so the cause is not wrapped
		return fmt.Errorf("%w: %s", spool.ErrUnavailable, err.Error())
	}
	return cause
}

func (r runRecord) discardedError() error {
	return fmt.Errorf("%w: the inbox has discarded the results of %q: %s", spool.ErrRunLost, r.Run.JobPath(), r.Rejection)
}

// evict discards the run that has been idle for the longest time, and reports whether there was one. The caller must not
// hold workMu.
func (rs *runStore) evict() (isEvicted bool) {
	if _, exists := rs.findEvictable(); !exists { // spares a full inbox the wait for the publisher
		rs.fullAt.Store(new(rs.in.cfg.seams.now()))
		return false
	}
	err := rs.in.publisher.runBetweenGroups(func() error {
		r, exists := rs.findEvictable()
		if !exists {
			return nil
		}
		rs.logRemoval(r, "it was idle, and the inbox is full")
		return (&runBatch{runs: rs}).discard(r.runPlan, "the run was idle while the disk was full; free some space, and retry the job")
	})
	return err == nil
}

func (rs *runStore) findEvictable() (oldest runRecord, exists bool) {
	err := eachRecord(rs.ledger(), bucketRuns, "", func(_ string, r runRecord) error {
		holdsResults := !r.IsPublishing && !r.IsDiscarded
		isOldest := !exists || r.At.Before(oldest.At)
		if holdsResults && isOldest && r.Run.IsRetained && rs.isIdle(r) {
			oldest = r
			exists = true
		}
		return nil
	})
	return oldest, exists && err == nil
}

// removeUnlessHeld removes an entry of stage/ unless it is a result of a recorded run. Any other entry has had no receipt,
// or its job cannot end without another run.
func (rs *runStore) removeUnlessHeld(entry string) error {
	r, isHeld, err := getRecord[runRecord](rs.ledger(), bucketRuns, string(runKeyOfHeld(entry)))
	if err != nil || (isHeld && !r.IsDiscarded) {
		return err
	}
	return disk.RemoveIfExists(rs.in.dirs.stage, entry)
}

// prune examines the next n inputs, and forgets each that is older than runAge and has no result in the inbox.
func (b *runBatch) prune(n int) error {
	rs := b.runs
	inputs, err := rs.inputs.next(rs.ledger(), bucketInputs, n)
	if err != nil {
		return err
	}
	for _, raw := range inputs {
		input, err := decodeRecord[inputRecord](raw.key, raw.value)
		if err != nil {
			return ledgerFault(err)
		}
		if rs.in.cfg.seams.now().Sub(input.At) <= runAge {
			continue
		}
		if err := b.forgetIfTaken(raw.key); err != nil {
			return err
		}
	}
	return nil
}

// forgetIfTaken forgets an input unless any of its results may be in the inbox.
func (b *runBatch) forgetIfTaken(input string) error {
	l := b.runs.ledger()
	err := eachRecord(l, bucketOutputs, input, func(outputKey string, _ spool.Version) error {
		name := outputKey[jobKeyBytes:]
		if name == "" {
			return nil
		}
		if _, err := b.runs.in.dirs.root.Stat(name); !errors.Is(err, fs.ErrNotExist) {
			return fs.SkipAll
		}
		return nil
	})
	if errors.Is(err, fs.SkipAll) {
		return nil
	}
	if err != nil {
		return err
	}
	err = eachRecord(l, bucketOutputs, input, func(outputKey string, _ spool.Version) error { return b.change(forgetOutput(outputKey)) })
	if err != nil {
		return err
	}
	if err := b.forgetLanes(input, func(laneRecord) bool { return false }); err != nil {
		return err
	}
	return b.change(func(tx *bbolt.Tx) error { return deleteRecord(tx, bucketInputs, input) })
}
