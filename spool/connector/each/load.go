package each

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// failingStreak is the number of failures in a row after which the runner, and not the files, seems at fault.
	failingStreak = 3
	// maxCountedRetries bounds the cost of a load. A sender moves no more files at a time.
	maxCountedRetries = 256
	// maxStreakReasonBytes keeps a Tally within connector.ReportBytes; see maxTallyPathBytes.
	maxStreakReasonBytes = 80
)

// Streak counts the failures since the runner's start or its last success. It leaves out the retries that use up an
// attempt, because a single poison file causes several of those.
type Streak struct {
	Files   int       `json:"files"`
	Pauses  int       `json:"pauses,omitempty"`  // one more than the failed trials, once the runner is failing
	TrialAt time.Time `json:"trial_at,omitzero"` // when a failing runner asks for another file
	Since   time.Time `json:"since,omitzero"`    // the first failure
	// Reason is the cause of the last failure, unless that has made a dead letter. It never has a command's output.
	Reason string `json:"reason,omitempty"`
}

// IsFailing reports whether senders avoid the runner.
func (s Streak) IsFailing() bool { return s.Files >= failingStreak }

// record updates the streak, and reports whether senders should learn of that at once.
func (s *Streak) record(res Result) (isUrgent bool) {
	if res.Outcome == Done {
		isUrgent = s.IsFailing()
		*s = Streak{}
		return isUrgent
	}
	if res.Outcome == DeadLettered {
		s.Reason = ""
	} else if res.Outcome == Retry && res.failure != nil {
		s.Reason = connector.Truncate(res.failure.Reason, maxStreakReasonBytes)
	}
	isFirst := !res.arrived.IsZero()
	counts := isFirst || res.isTempFailure
	if res.Outcome == PutBack || res.Outcome == Abandoned || !counts {
		return false
	}
	s.Files++
	s.Since = cmp.Or(s.Since, time.Now())
	if s.Files != failingStreak && !s.isTrial(res) {
		return false
	}
	s.Pauses++
	s.TrialAt = time.Now().Add(retry.FailingWorker.Delay(s.Pauses, nil))
	return true
}

// isTrial reports whether an attempt was for a file that the runner got after its pause. The rest of the batch that has
// caused the pause says nothing new about the runner.
func (s Streak) isTrial(res Result) bool {
	return s.Pauses > 0 && !res.arrived.Before(s.TrialAt) && !res.began.Before(s.TrialAt)
}

func (s Streak) state() spool.ConsumerState {
	if !s.IsFailing() {
		return spool.ConsumerWorking
	}
	if left := time.Until(s.TrialAt); left > 0 && left <= retry.FailingWorker.Limit() { // the clock may have been set back
		return spool.ConsumerFailing
	}
	return spool.ConsumerOnTrial
}

// Load returns Running, Slots, Retrying and State of a worker's load. isServed is false if the inbox has another kind of
// consumer. Its cost does not depend on the number of files that wait.
func (w *Watch) Load() (load spool.Load, isServed bool, err error) {
	serving, err := w.Serving()
	if err != nil || (!serving.IsRunning && !serving.IsExpected) {
		return load, false, err
	}
	d, err := w.open()
	if err != nil {
		return load, false, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	load.Slots = serving.Slots
	load.Running, err = countInputs(d.each, tryDir, math.MaxInt)
	if err != nil {
		return load, false, err
	}
	if !keepsOrder(d.each) {
		load.Retrying, err = countInputs(d.each, laterDir, maxCountedRetries)
	}
	if err != nil {
		return load, false, err
	}
	blocker, err := readBlocker(d.each)
	switch {
	case !serving.IsRunning:
		load.State = spool.ConsumerStopped
	case !blocker.OK():
		load.State = spool.ConsumerFailing
	default:
		load.State = serving.Streak.state()
	}
	return load, true, err
}

// countInputs counts the inputs in the subdirectories of try/ or later/, up to a limit.
func countInputs(each disk.Dir, name string, limit int) (n int, err error) {
	count := func(e disk.Entry) error {
		if !isAttemptRecord(e) {
			n++
		}
		if n == limit {
			return fs.SkipAll
		}
		return nil
	}
	err = eachSub(each, name, func(_ string, sub disk.Dir) error { return disk.Each(sub, count) })
	if errors.Is(err, fs.SkipAll) {
		return n, nil
	}
	return n, ignoreMissing(err) // the runner may be starting
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// HasOutput reports whether a pending file has succeeded, and only waits for its output to leave the outbox.
func HasOutput(inbox disk.Dir, id spool.TrackingID) bool {
	notes, err := disk.NewTree(inbox).OpenDir(journalPath + "/" + notesDir)
	if err != nil {
		return false // States reports a journal that cannot be read
	}
	defer func() { _ = notes.Close() }() // only read
	n, _ := readNote(notes, string(id))
	return n.kind == noteOutput
}
