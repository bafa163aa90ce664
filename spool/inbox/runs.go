package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// With Config.Results, the inbox publishes the results of a run together. DESIGN.md explains the steps R1 to R5. This file
// decides which results are accepted, runs_publish.go takes the steps, and runs_ledger.go has the records.

const (
	// runAge is how long an incomplete run is kept after its latest result, and how long an input is remembered if none of
	// its results is in the inbox.
	runAge = 7 * 24 * time.Hour
	// runPatience is how long an outbox may offer only the last results of incomplete runs. The other results would have
	// arrived by then.
	runPatience = 10 * time.Minute
	// maxOfferGap is the most that the pause between two such offers counts, because the worker may have been offline.
	maxOfferGap = time.Minute
)

// runStore decides what becomes of the results of runs. It is safe for concurrent use, except where a method needs workMu.
type runStore struct {
	in      *Inbox
	status  atomic.Pointer[IncompleteRuns] // nil if there are none
	isDue   atomic.Bool                    // the publisher must call maintain
	senders runSenders

	// publisher.workMu guards these fields.
	lastPruned spool.InputID     // where prune continues
	failures   map[runKey]string // the logged cause for each run that maintain cannot finish
}

// IncompleteRuns describes the runs of which the inbox holds some results back.
type IncompleteRuns struct {
	Runs    int
	Results int   // that have arrived, and are not published
	Bytes   int64 // of all results that have arrived
	// Input and Since describe the run that has been without a new result for the longest time. It is removed at Until.
	Input        spool.Input
	Since, Until time.Time
	// Interrupted is the input of a run that is only partly published, or "".
	Interrupted string
}

// verdict says what becomes of a run.
type verdict uint8

const (
	runWanted     verdict = iota
	runRepeated           // another run of the job, or this run, is published
	runSuperseded         // the inbox has begun to publish a newer version of the input
)

// verdictOf compares a run with the records of its input.
func (rs *runStore) verdictOf(run spool.Run) (verdict, error) {
	input, isKnown, err := getRecord[inputRecord](rs.ledger(), bucketInputs, string(run.Owner()))
	if err != nil || !isKnown {
		return runWanted, err
	}
	if input.Version.Compare(run.Version) > 0 {
		return runSuperseded, nil
	}
	published, _, err := getRecord[spool.Version](rs.ledger(), bucketOutputs, jobKey(run))
	if published == run.Version {
		return runRepeated, err
	}
	return runWanted, err
}

func (rs *runStore) ledger() *ledger { return rs.in.ledger.Load() }

// handles reports whether an arrival takes the steps of a run. A run that has begun keeps them after the option is
// removed, because its sender has deleted the results that the inbox holds.
func (rs *runStore) handles(k itemKey, a spool.Arrival) bool {
	switch {
	case a.Run == nil || k.kind != keyItem:
		return false
	case rs.in.cfg.Results:
		return true
	case rs.status.Load() == nil:
		return false
	}
	_, hasBegun, err := getRecord[runRecord](rs.ledger(), bucketRuns, string(runKeyOf(*a.Run)))
	return hasBegun || err != nil
}

// admit returns an error if the content of a result is not needed now. It spares a transfer, and the publisher decides.
func (rs *runStore) admit(k itemKey, a spool.Arrival) error {
	run := *a.Run
	v, err := rs.verdictOf(run)
	if err != nil {
		return fmt.Errorf("%w: %w", spool.ErrUnavailable, err)
	}
	if v == runRepeated && a.Digest != nil && a.Size >= 0 {
		rs.in.counts.duplicates.Add(1)
		repeat := row{key: k, name: a.Name, publishedAs: a.Name, size: a.Size, digest: *a.Digest, idempotencyKey: a.Key}
		return &spool.DeliveredError{Receipt: repeat.receipt(true)}
	}
	if v != runWanted || !run.IsLast || run.Results == 1 {
		return nil
	}
	held, _, err := getRecord[runRecord](rs.ledger(), bucketRuns, string(runKeyOf(run)))
	if err != nil {
		return fmt.Errorf("%w: %w", spool.ErrUnavailable, err)
	}
	outbox := k.id().Spool
	mayJoinGroup := a.Size <= largeFile && rs.senders.isUploading(outbox) // as in a batch with the other results
	if held.completes(run) || mayJoinGroup {
		return nil
	}
	if rs.senders.recordRefusal(outbox, rs.in.cfg.seams.now()) < runPatience {
		return incompleteError(run, held)
	}
	return lostError(run, held.Held)
}

func incompleteError(run spool.Run, held runRecord) error {
	return fmt.Errorf("%w: the last result of %q waits for the other results, of which %d of %d have arrived",
		spool.ErrRunIncomplete, run.JobPath(), held.Held, run.Results-1)
}

func lostError(run spool.Run, arrived int) error {
	return fmt.Errorf("%w: the inbox has only %d of the %d results of %q; the others were rejected, have expired, or went to another inbox "+
		"of a cluster in mode one or key; remove the cause, and retry the job", spool.ErrRunLost, arrived+1, run.Results, run.JobPath())
}

// runSenders knows which outboxes are uploading results, and for how long the others have offered only results that must
// wait. It is safe for concurrent use.
type runSenders struct {
	mu       sync.Mutex
	byOutbox map[spool.SpoolID]runSender
}

type runSender struct {
	uploads int
	refused time.Time // the last refusal since the last upload
	waited  time.Duration
}

// addUploads counts uploads that begin or, if n is negative, end.
func (s *runSenders) addUploads(outbox spool.SpoolID, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	uploads := s.byOutbox[outbox].uploads + n
	if uploads == 0 {
		delete(s.byOutbox, outbox)
		return
	}
	s.byOutbox[outbox] = runSender{uploads: uploads}
}

func (s *runSenders) isUploading(outbox spool.SpoolID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byOutbox[outbox].uploads > 0
}

// recordRefusal returns how long an outbox has waited without any upload.
func (s *runSenders) recordRefusal(outbox spool.SpoolID, now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	sender := s.byOutbox[outbox]
	if sender.uploads > 0 {
		return 0
	}
	if !sender.refused.IsZero() {
		sender.waited += min(now.Sub(sender.refused), maxOfferGap)
	}
	sender.refused = now
	s.byOutbox[outbox] = sender
	return sender.waited
}

// forgetSilent forgets the outboxes whose last refusal was before a time.
func (s *runSenders) forgetSilent(before time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for outbox, sender := range s.byOutbox {
		if sender.uploads == 0 && sender.refused.Before(before) {
			delete(s.byOutbox, outbox)
		}
	}
}

// claimName reports whether a result of a run replaces a file. It returns spool.ErrResultName if the name is not the
// run's to take.
func (rs *runStore) claimName(run spool.Run, name string) (replaces bool, _ error) {
	in := rs.in
	if err := in.layout.checkWindowsPath(name); err != nil {
		return false, err
	}
	st, err := in.dirs.root.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case errors.Is(err, spool.ErrUnsafe):
		return false, takenError(run, name, fmt.Sprintf("the inbox has a file or link in the place of the directory %q", path.Dir(name)), remedyMove)
	case err != nil:
		return false, in.obstacles.explain(name, in.dirs.nameError(err))
	case !st.Mode.IsRegular():
		return false, takenError(run, name, "the inbox has a directory or link of that name", remedyMove)
	}
	existing, isResult, err := rs.resultAt(name, st)
	switch {
	case err != nil:
		return false, err
	case !isResult && in.cfg.OnConflict == ConflictReplace:
		return true, nil
	case !isResult:
		return false, takenError(run, name, fmt.Sprintf("the inbox has a file %q that is no recorded result", name), remedyReplace)
	case existing.isReplacedBy(run):
		return true, nil
	}
	other, _, err := getRecord[inputRecord](rs.ledger(), bucketInputs, string(existing.Input))
	if err != nil {
		return false, err
	}
	return false, takenError(run, name, "that is the name of a result of "+other.describeBeside(run), remedyOtherInput)
}

const (
	remedyMove       = "move that entry out of the inbox, then retry the job"
	remedyReplace    = "move that file out of the inbox, or give the inbox the option replace to overwrite such files, then retry the job"
	remedyOtherInput = "to keep both, make the command choose different names and retry the job; " +
		"if this input is unwanted, exclude it with the option match and remove the failed job; " +
		"if the other is, exclude it, delete its results and retry"
)

func takenError(run spool.Run, name, cause, remedy string) error {
	return fmt.Errorf("%w: the result %q of %q is not published, because %s; %s",
		spool.ErrResultName, name, run.JobPath(), cause, remedy)
}

// resultAt returns the record of the file at a path. A result that was edited in place is recognized by its tag.
func (rs *runStore) resultAt(name string, st disk.Stat) (_ resultRecord, isResult bool, _ error) {
	recorded, isRecorded, err := getRecord[resultRecord](rs.ledger(), bucketResults, name)
	if err != nil || (isRecorded && recorded.describes(st)) {
		return recorded, isRecorded, err
	}
	tag, err := rs.in.tags.tagAt(rs.in.dirs.root, name, name)
	if err != nil {
		return resultRecord{}, false, fmt.Errorf("%w: %w", spool.ErrInDoubt, err)
	}
	tagged := resultVersionOf(tag)
	if isRecorded && recorded.Input == tagged.input {
		return recorded, true, nil
	}
	return resultRecord{Input: tagged.input, Version: tagged.version}, tagged.input != "", nil
}

// refresh updates the status, and reports whether maintain has work.
func (rs *runStore) refresh() (hasWork bool, _ error) {
	now := rs.in.cfg.seams.now()
	rs.senders.forgetSilent(now.Add(-time.Hour))
	var status IncompleteRuns
	err := eachRecord(rs.ledger(), bucketRuns, "", func(_ string, r runRecord) error {
		if status.Runs == 0 || r.At.Before(status.Since) {
			status.Input = r.Run.First
			status.Since = r.At
			status.Until = r.At.Add(runAge)
		}
		if r.IsPublishing {
			status.Interrupted = r.Run.JobPath()
		}
		status.Runs++
		status.Results += max(0, r.Held-r.Moved)
		status.Bytes += r.Bytes
		return nil
	})
	if err != nil {
		return false, err
	}
	if status.Runs == 0 {
		rs.status.Store(nil)
		return false, nil
	}
	rs.status.Store(&status)
	return status.Interrupted != "" || now.After(status.Until), nil
}

// check updates the status, and wakes the publisher if a run must be finished or removed.
func (rs *runStore) check() {
	if !rs.in.cfg.Results && rs.status.Load() == nil {
		return
	}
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
		v, err := rs.verdictOf(r.Run)
		isExpired := rs.in.cfg.seams.now().Sub(r.At) > runAge
		switch {
		case err != nil:
			return err
		case v != runWanted:
		case isExpired || isStageLost:
			rs.in.log.Warn("removed the results of an incomplete run", "input", r.Run.JobPath(), "results", r.Held, "expected", r.Run.Results,
				"remedy", "if the job was not cancelled, retry or resend it")
		default:
			return nil
		}
		return b.discard(r.Run)
	})
	if err != nil {
		return err
	}
	_, err = rs.refresh()
	return err
}

// finishInterrupted repeats R4 and R5 for the runs that have passed R3. It returns only errors that concern the whole inbox.
func (rs *runStore) finishInterrupted() error {
	b := &runBatch{runs: rs}
	logged := rs.failures
	rs.failures = map[runKey]string{}
	return eachRecord(rs.ledger(), bucketRuns, "", func(key string, r runRecord) error {
		if !r.IsPublishing {
			return nil
		}
		if v, err := rs.verdictOf(r.Run); err != nil || v != runWanted {
			return err
		}
		err := b.finishAlone(r.Run)
		if err == nil || errors.Is(err, spool.ErrInDoubt) {
			return err
		}
		rs.failures[runKey(key)] = err.Error()
		if logged[runKey(key)] != err.Error() {
			rs.in.log.Warn("only some results of a run are published; the inbox keeps trying", "input", r.Run.JobPath(), "err", err)
		}
		return nil
	})
}

// removeUnlessHeld removes an entry of stage/ unless it is a result of a recorded run. Any other entry has had no receipt,
// or its job cannot end without another run.
func (rs *runStore) removeUnlessHeld(entry string) error {
	_, isHeld, err := getRecord[runRecord](rs.ledger(), bucketRuns, string(runKeyOfHeld(entry)))
	if err != nil || isHeld {
		return err
	}
	return disk.RemoveIfExists(rs.in.dirs.stage, entry)
}

// hasResult reports whether any item of a group takes the steps of a run.
func hasResult(group []*staging) bool {
	return slices.ContainsFunc(group, func(s *staging) bool { return s.isOfRun })
}
