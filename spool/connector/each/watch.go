package each

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// IsServed reports [Serving.IsExpected]. It needs one system call.
func IsServed(inbox string) (bool, error) {
	_, err := os.Lstat(filepath.Join(inbox, journalPath, servedFile))
	return err == nil, ignoreMissing(err)
}

// Counts are the entries of a journal that need an operator.
type Counts struct {
	Dead      int // dead letters
	Waiting   int // files that wait for their next attempt while no process runs commands
	Taken     int // files that the running process has taken from the inbox and that are not done
	Outputs   int // outputs whose inputs stay pending, because no process checks whether they have left the outbox
	Leftovers int // directories with files that commands left beside their input

	// Entered is when the oldest of the Waiting or Taken files got its place in the journal, or zero without such files.
	// It comes from the file system, so it does not depend on the reports of a process that may hang.
	Entered time.Time

	Blocker connector.Blocker // why the running process makes no progress
	Order   OrderStatus       // the files that the running process holds back to keep their order
	Retries RetryStatus       // the files that the running process will retry
	Chain   ChainStatus       // the outputs that the running process follows, cannot protect or has found
	Unsent  UnsentResults     // the results that the running process has seen stay in their outbox
	// WithoutNotes is set until a runner has added the notes that a journal of version 0.4.0 or earlier lacks. [States]
	// reports no file as processed meanwhile.
	WithoutNotes bool
}

// EndsHere reports whether the outputs are unprotected only because they are published in a directory that is no outbox.
func (s ChainStatus) EndsHere() bool { return s.Unprotected == notAnOutbox }

// Watch counts the entries of a journal for a node. It is not safe for concurrent use.
type Watch struct {
	Inbox string // the path of the inbox

	seen disk.Stat // dead/ when its files were counted
	dead int

	notesSeen disk.Stat // notes/ when its outputs were counted
	outputs   int

	tally Tally // the last tally that was read whole
}

// open returns fs.ErrNotExist if no journal is visible. An inaccessible inbox reports its own failure, which is
// no evidence that a command ever ran.
func (w *Watch) open() (journalDirs, error) {
	d, err := DeadLetters{Inbox: w.Inbox}.open()
	if errors.Is(err, fs.ErrPermission) {
		if _, statErr := os.Lstat(filepath.Join(w.Inbox, relayDir, journalDir)); statErr != nil {
			return d, fs.ErrNotExist
		}
	}
	return d, err
}

// Count returns the current counts, which are zero if no command ever ran. It reads dead/ only after a change.
func (w *Watch) Count() (c Counts, err error) {
	d, err := w.open()
	if err != nil {
		return c, ignoreMissing(err)
	}
	defer func() { err = errors.Join(err, d.close()) }()
	c.Dead, err = w.countDead(d.dead)
	if err != nil {
		return c, err
	}
	c.Leftovers, err = countLeftovers(d.each)
	if err != nil {
		return c, err
	}
	if err := c.readReports(d.each); err != nil {
		return c, err
	}
	c.WithoutNotes, err = lacksNotes(d.each)
	if err != nil {
		return c, err
	}
	c.Outputs, err = w.countOutputs(d.each)
	if err != nil {
		return c, err
	}
	err = c.countUnfinished(d.each)
	return c, err
}

// readReports sets the fields that the running process reports.
func (c *Counts) readReports(each disk.Dir) (err error) {
	c.Blocker, err = readBlocker(each)
	if err != nil {
		return err
	}
	c.Order, err = readReport[OrderStatus](each, blockedFile)
	if err != nil {
		return err
	}
	c.Retries, err = readReport[RetryStatus](each, retriesFile)
	if err != nil {
		return err
	}
	c.Unsent, err = readReport[UnsentResults](each, unsentFile)
	if err != nil {
		return err
	}
	c.Chain, err = readReport[ChainStatus](each, chainFile)
	return err
}

// countDead counts the dead letters. It reads dead/ only after a change.
func (w *Watch) countDead(dead disk.Dir) (int, error) {
	now, err := dead.Self()
	if err != nil {
		return 0, err
	}
	if now.Same(w.seen) {
		return w.dead, nil
	}
	w.dead = 0
	err = disk.Each(dead, func(e disk.Entry) error {
		if _, _, _, ok := spool.CutFileName(e.Name); ok {
			w.dead++
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	w.seen = unlessRecent(now)
	return w.dead, nil
}

// unlessRecent returns the state of a directory for a later comparison. It returns the zero Stat if the directory has
// changed within the last second, because a further change might not alter MTime.
func unlessRecent(dir disk.Stat) disk.Stat {
	if time.Since(dir.MTime) < time.Second {
		return disk.Stat{}
	}
	return dir
}

// Activity describes the attempts of the running process. Their names are the paths of their files.
func (w *Watch) Activity() (a connector.Activity, err error) {
	d, err := w.open()
	if err != nil {
		return a, ignoreMissing(err)
	}
	a, err = connector.ReadActivity(d.each)
	return a, errors.Join(err, d.close())
}

// maxCountedOutputs bounds the cost of counting, because each note must be read.
const maxCountedOutputs = 1000

// countOutputs counts the notes of outputs, up to maxCountedOutputs, unless a process holds the journal.
// It reads notes/ only after a change.
func (w *Watch) countOutputs(each disk.Dir) (int, error) {
	if running, err := connector.IsRunning(each); running || err != nil {
		return 0, err
	}
	err := withSub(each, notesDir, func(notes disk.Dir) error {
		now, err := notes.Self()
		if err != nil || now.Same(w.notesSeen) {
			return err
		}
		w.outputs = 0
		err = disk.Each(notes, func(e disk.Entry) error {
			if n, _ := readNote(notes, e.Name); n.kind == noteOutput { // States reports a note that cannot be read
				w.outputs++
			}
			if w.outputs == maxCountedOutputs {
				return fs.SkipAll
			}
			return nil
		})
		if err != nil && !errors.Is(err, fs.SkipAll) {
			return err
		}
		w.notesSeen = unlessRecent(now)
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	return w.outputs, err
}

// maxLeftovers bounds the cost of counting, because a command may leave files after every input.
const maxLeftovers = 10_000

// countLeftovers counts the entries of leftovers/, up to maxLeftovers.
func countLeftovers(each disk.Dir) (n int, err error) {
	dir, err := each.Sub(leftoversDir, false)
	if err != nil {
		return 0, ignoreMissing(err)
	}
	err = disk.Each(dir, func(disk.Entry) error {
		n++
		if n == maxLeftovers {
			return fs.SkipAll
		}
		return nil
	})
	if errors.Is(err, fs.SkipAll) {
		err = nil
	}
	return n, errors.Join(err, dir.Close())
}

// maxAgedFiles bounds the cost of [Counts.Entered]. The running attempts come first.
const maxAgedFiles = 100

// countUnfinished counts the files in try/ and later/, and sets Entered. They are taken while a process holds the
// journal, and otherwise waiting.
func (c *Counts) countUnfinished(each disk.Dir) error {
	files := 0
	var entered time.Time
	err := eachAttemptDir(each, func(sub disk.Dir, _ backoffDir) error {
		return disk.Each(sub, func(e disk.Entry) error {
			if isAttemptRecord(e) {
				return nil
			}
			files++
			if files > maxAgedFiles {
				return nil
			}
			st, err := sub.Stat(e.Name) // it fails if the attempt has just ended
			if err == nil && (entered.IsZero() || st.Changed().Before(entered)) {
				entered = st.Changed()
			}
			return nil
		})
	})
	if err != nil || files == 0 {
		return err
	}
	c.Entered = entered
	isRunning, err := connector.IsRunning(each)
	if isRunning || err != nil {
		c.Taken = files
		return err
	}
	c.Waiting = files
	return nil
}

// selectionOf leaves system entries out only where Windows creates them. Elsewhere a sender has delivered them.
func selectionOf(inbox disk.Dir, subdirectories bool) intake.Selection {
	if disk.HasWindowsNames(inbox) {
		return intake.Selection{Subdirectories: subdirectories}
	}
	return intake.Selection{Subdirectories: subdirectories, Final: regexp.MustCompile("")}
}

const (
	// failingStreak is the number of failures in a row after which the runner, and not the files, seems at fault.
	failingStreak = 3
	// maxCountedRetries bounds the cost of a load. A sender moves no more files at a time.
	maxCountedRetries = 256
	// maxStreakReasonBytes keeps a Tally within connector.ReportBytes; see maxTallyPathBytes.
	maxStreakReasonBytes = 80
)

// Streak counts the failures since the runner's start or its last success. It leaves out the retries that use up an
// attempt, because a single poison file causes several of those. It also leaves out invalid files.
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

// IsPaused reports whether the runner gets no file at present, not even as a trial.
func (s Streak) IsPaused() bool { return s.state() == spool.ConsumerFailing }

// record updates the streak, and reports whether senders should learn of that at once.
func (s *Streak) record(res Result) (isUrgent bool) {
	if res.Outcome == Done {
		isUrgent = s.IsFailing()
		*s = Streak{}
		return isUrgent
	}
	if res.isRejected {
		return false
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
