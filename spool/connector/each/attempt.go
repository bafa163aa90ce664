package each

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// Outcome is the state of a file after one attempt.
type Outcome string

// The outcomes of an attempt.
const (
	Done         Outcome = "done"      // the input is removed and its output is published
	Retry        Outcome = "again"     // the file is retried after a backoff
	DeadLettered Outcome = "set-aside" // the file is a dead letter
	PutBack      Outcome = "put-back"  // the runner is stopping; the attempt does not count
	Gone         Outcome = "gone"      // the command failed and its input no longer exists
	Abandoned    Outcome = "abandoned" // the sender has had the input deleted
)

// Result describes a finished attempt.
type Result struct {
	Name    string  `json:"name"`
	Outcome Outcome `json:"outcome"`
	Attempt int     `json:"attempt"` // starts at 1
	TookS   float64 `json:"took_s"`
	// Why is the cause of a failure, followed by the last line that the command printed.
	Why string `json:"why,omitempty"`
	// NextS is the backoff before the next attempt, in seconds.
	NextS float64 `json:"next_s,omitempty"`
	// PublishedAs is the name of the output or of the uploaded file, or "" if there is none. With [Config.HasResults], it
	// is the first result that has got another name because its own was in use, or the numbered directory of all results.
	PublishedAs string `json:"published_as,omitempty"`
	// Results is the number of files that were published with [Config.HasResults].
	Results int `json:"results,omitempty"`
	// IsDropped is set if the command has succeeded without output, so that nothing was published.
	IsDropped bool `json:"dropped,omitempty"`
	// Leftovers is the directory with the files that the command left beside its input, or "".
	Leftovers string `json:"leftovers,omitempty"`
	// IsRepeat is set if a server has rejected the file for the same reason as before, and the rejection
	// uses up no attempt. That can happen every 16 s for as long as the server rejects all files.
	IsRepeat bool `json:"-"`
	// IsTracked is set if the file's sender follows it, so that the node may withdraw or discard it.
	IsTracked bool `json:"-"`

	failure       *remote.Failure // why an attempt or a check has failed, or nil
	lastLine      string          // of a failed command
	changed       *Dead           // the dead letter, if the command has changed its input
	isUndecided   bool            // see verdictUndecided
	arrived       time.Time       // see input.arrived
	began         time.Time
	isTempFailure bool              // see verdictTempFailure
	isRejected    bool              // see verdictRejected
	isCheck       bool              // the result of Destination.Check, not of an attempt
	isSystemEntry bool              // the output is in an outbox, which may leave it out
	timedOut      bool              // an upload has exceeded Config.Timeout
	isSettling    bool              // the upload has succeeded, and is counted in runner.settling
	sawFullDisk   bool              // see commandResult.withSpaceError
	blockErr      error             // a cause that blocks all files, or nil
	blocker       connector.Blocker // describes blockErr without the command's output
}

// verdict is what the end of a command or an upload means for its file. It is decided before the file is moved, whereas
// an Outcome says where the file has ended up.
type verdict int

const (
	verdictDone        verdict = iota // the file needs no further attempt
	verdictRejected                   // exit code 65, an unsafe name or errLeftFiles: the file becomes a dead letter at once
	verdictFailed                     // uses up an attempt
	verdictTempFailure                // exit code 75: uses up no attempt
	verdictBlocked                    // uses up no attempt; other files would fail too, so all wait
	verdictUndecided                  // the server or the file may be at fault; uses up no attempt, and other files continue
)

// classify maps the end of a command to a verdict.
func classify(end commandResult) verdict {
	switch {
	case errors.Is(end.err, command.ErrUnsafeName), errors.Is(end.err, errLeftFiles):
		return verdictRejected
	case !end.ran, end.outputFailed, end.code == exitNotExecutable, end.code == exitNotFound:
		return verdictBlocked
	case end.err == nil:
		return verdictDone
	case end.code == exitBadData:
		return verdictRejected
	case end.code == exitTempFail:
		return verdictTempFailure
	}
	return verdictFailed
}

// attempt runs the command for a file or uploads the file, and then moves or removes it. A failure after r.ctx has
// ended does not count as an attempt, because the shutdown may have caused it.
func (r *runner) attempt(in *input) Result {
	defer r.store.release(in)
	defer r.store.groupOf(in.dir, in.try, workName(in.path)).Release()
	in.task = r.tracker.Begin(in.path, r.cfg.Timeout)
	defer in.task.End()
	began := time.Now()
	res := Result{Name: in.path, Attempt: in.try, arrived: in.arrived, began: began}
	log := &command.Log{}
	var v verdict
	var end commandResult
	var settled bool
	endReport := r.attempts.begin(in, log)
	defer func() { endReport(end, res) }()
	if r.cfg.To == nil {
		v, end = r.runFor(in, log, &res)
		if v == verdictBlocked && end.ran {
			if err := in.checkOwnFiles(); err != nil {
				v = verdictFailed
				end = commandResult{ran: true, err: err}
			}
		}
		res.sawFullDisk = end.sawFullDisk
		res.failure = r.commandFailure(end, log)
	} else {
		var fingerprint string
		v, end, fingerprint = r.send(in, &res)
		defer func() { r.finishSending(fingerprint, settled, res.Outcome, end.cause) }()
		if v == verdictDone { // the next upload need not wait for the removal of this input
			res.isSettling = true
			r.settling.Add(1)
			r.finder.Signal()
		}
	}
	res.isTempFailure = v == verdictTempFailure
	res.isRejected = v == verdictRejected
	res.IsTracked = in.trackingID() != ""
	res.TookS = time.Since(began).Seconds()
	if end.err != nil {
		res.lastLine = log.LastLine()
		res.Why = r.explainFailure(end.err, res.lastLine, log)
	}
	// A supervisor that stops the service signals the command and the runner at the same time. If a
	// signal ended the command, wait briefly for the runner's own signal, so that the attempt does
	// not count.
	isSignalled := end.code < 0 || end.code > 128 // a shell reports signal n as 128+n
	if isSignalled && !in.isAbandoned() {
		await.Sleep(r.ctx, r.cfg.seams.exitTimeout/10)
	}
	if v != verdictDone && v != verdictRejected && r.ctx.Err() != nil {
		res.Outcome = PutBack
	}
	mayHaveProcesses := v != verdictDone && end.ran
	hasEnded := !mayHaveProcesses || r.endProcesses(in.dir, in.try, workName(in.path))
	r.slots.release(in)
	r.closeScratch(in, v == verdictDone) // on a full disk, settle needs the space of this and the next steps
	r.closeOutput(in)
	if mayHaveProcesses && hasEnded {
		r.makeRoom(in)
	}
	mayBePublished := v != verdictDone && in.output != nil && in.output.isComplete // see output.complete
	if !hasEnded || mayBePublished {
		res.Outcome = PutBack // the file stays in try/, where the next start waits for the process or finds the output's input
		return res
	}
	settled = r.settle(in, v, end, log, &res)
	return res
}

// explainFailure returns Result.Why for a failed attempt.
func (r *runner) explainFailure(cause error, lastLine string, log *command.Log) string {
	why := cause.Error()
	unseenByCommand := []error{errInvalidResult, errFillsDisk, errLeftFiles, errNameTaken}
	isExplained := slices.ContainsFunc(unseenByCommand, func(err error) bool { return errors.Is(cause, err) })
	if lastLine != "" && !isExplained {
		why += ": " + lastLine
	}
	if r.hasHitSandbox(log) { // a dead letter has no separate field for a remedy
		why += "; " + sandboxRemedy
	}
	return why
}

// settle removes the input after a success, or else moves it to its next place. It then clears the work directory. It
// returns false if the input is still there, and the next start then recovers the work directory.
func (r *runner) settle(in *input, v verdict, end commandResult, log *command.Log, res *Result) bool {
	var hasLeft bool
	switch {
	case v == verdictDone:
		res.Outcome = Done
		hasLeft = r.removeDoneInput(in)
	case in.isAbandoned():
		res.Outcome = Abandoned
		hasLeft = r.retryUntilDone(func() error { return r.store.removeAbandoned(in) })
	default:
		hasLeft = r.moveFailedInput(in, v, end, log, res)
	}
	if !hasLeft {
		return false
	}
	r.retryUntilDone(in.removeSavedChecksum)
	r.retryUntilDone(func() (err error) {
		var kept string
		if res.Outcome == Done || res.Outcome == Gone { // no input exists from which the leftovers could be created again
			kept, err = r.store.clearEntry(in.dir, workName(in.path))
		} else {
			kept, err = r.store.deleteWorkDir(in)
		}
		res.Leftovers = cmp.Or(kept, res.Leftovers)
		return err
	})
	return true
}

// removeDoneInput records the success of an input and removes it. publishOutput may have done both already. It returns
// false if the runner stops first.
func (r *runner) removeDoneInput(in *input) bool {
	in.closeOriginal()
	if !r.retryUntilDone(func() error { return r.store.recordSuccess(in) }) {
		return false
	}
	switch {
	case r.cfg.To != nil: // without a sync, a power cut could repeat the file without its record in sent/log
		return r.retryUntilDone(in.removeWorkDirDurably)
	case r.cfg.Ordered: // without a sync, a power cut could repeat the file after its successors
		return r.retryUntilDone(in.removeInputDurably)
	}
	return r.retryUntilDone(in.removeInput)
}

// moveFailedInput restores an input if necessary, and moves it to later/, to dead/ or back to the inbox. It returns
// false if the input stays in its work directory.
func (r *runner) moveFailedInput(in *input, v verdict, end commandResult, log *command.Log, res *Result) bool {
	if !r.retryUntilDone(in.restore) {
		return false
	}
	cause := res.Why // chooseMove may reword it
	move := r.chooseMove(in, v, end, log, res)
	in.recordRun(v, end, log, *res)
	in.closeOriginal()
	if !r.moveInput(in, move, res) {
		return false
	}
	if res.changed != nil {
		res.changed.ID = in.deadID
	}
	if v == verdictBlocked && (res.Outcome == Retry || res.changed != nil) {
		res.blockErr = errors.New(cause)
		res.blocker = r.attemptBlocker(end)
	}
	return true
}

// chooseMove sets the outcome of an unsuccessful attempt, and returns the function that moves the input.
func (r *runner) chooseMove(in *input, v verdict, end commandResult, log *command.Log, res *Result) func() error {
	makeDeadLetter := func(why Why) func() error {
		res.Outcome = DeadLettered
		res.Why = why.Reason
		return func() error { return r.store.makeDeadLetter(in, why, log.Text()) }
	}
	if end.ran && in.hasChanged() {
		res.changed = &Dead{Name: in.path, Why: r.whyChanged(in, v, res.Why)}
		return makeDeadLetter(res.changed.Why)
	}
	if in.wasReplaced {
		res.Why = "the command changed its input, which has been restored; " + res.Why
	}
	isLastTry := in.try >= r.cfg.Tries && !in.isEarly()
	switch {
	case res.Outcome == PutBack && in.isEarly():
		return func() error { return r.store.postpone(in, in.regularDir) }
	case res.Outcome == PutBack:
		return func() error { return r.store.putBack(in) }
	case v == verdictRejected, v == verdictFailed && isLastTry:
		return makeDeadLetter(Why{Code: codeOf(end), Reason: res.Why, Tries: in.try})
	}
	to, pause := r.nextTry(in, v)
	res.Outcome = Retry
	res.NextS = pause.Seconds()
	return func() error { return r.store.postpone(in, to) }
}

// moveInput calls the function move until it succeeds. If the command has removed an untracked input, the
// outcome becomes Gone. It returns false if the input stays in its work directory, where the next
// open recovers it.
func (r *runner) moveInput(in *input, move func() error, res *Result) (moved bool) {
	tried := false
	r.retryUntilDone(func() error {
		err := in.checkInput()
		if errors.Is(err, fs.ErrNotExist) {
			moved = true
			if !tried { // otherwise an earlier move failed after its rename
				res.Outcome = Gone
			}
			return nil
		}
		if err != nil {
			return err
		}
		tried = true
		err = move()
		moved = err == nil
		if errors.Is(err, fs.ErrNotExist) {
			r.reportError(err) // a journal directory was removed, so the runner is about to reopen
			return nil
		}
		return err
	})
	return moved
}

// maxTempFailWaits is the number of backoffs after which exit code 75 no longer lengthens the
// backoff. That code uses up no attempts, so the backoff would otherwise grow forever. The sixth
// backoff takes about 22 minutes.
const maxTempFailWaits = 6

// nextTry returns the backoff directory and the backoff for a file's next attempt.
func (r *runner) nextTry(in *input, v verdict) (backoffDir, time.Duration) {
	if in.isEarly() && (v == verdictFailed || v == verdictTempFailure) {
		return in.regularDir, max(0, time.Until(time.Unix(in.regularDir.due, 0)))
	}
	tries := in.try
	waits := in.waits + 1
	pause := r.cfg.seams.backoff(waits)
	switch v {
	case verdictTempFailure:
		tries = in.try - 1
		waits = min(waits, max(in.waits, maxTempFailWaits))
		pause = r.cfg.seams.backoff(waits)
	case verdictBlocked, verdictUndecided: // pauseAll limits the rate of attempts, so the shortest backoff is enough
		tries = in.try - 1
		waits = in.waits
		pause = r.cfg.seams.backoff(1)
	}
	return backoffDirAfter(pause, tries, waits), pause
}

// The values of Why.Code for a command that may have exited with 0.
const (
	codeNoOutput      = "no-output"
	codeInvalidResult = "invalid-result"
	codeFillsDisk     = "fills-disk"
	codeResultName    = "result-name-taken"
	codeLeftFiles     = "left-files"
)

// codeOf returns the Why.Code for a failed command.
func codeOf(end commandResult) string {
	switch {
	case end.timeout:
		return "timeout"
	case end.cause != "":
		return string(end.cause)
	case errors.Is(end.err, command.ErrOutputLeftOpen):
		return "output-open"
	case errors.Is(end.err, command.ErrUnsafeName), errors.Is(end.err, spool.ErrName):
		return "unsafe-name"
	case errors.Is(end.err, errNoOutput):
		return codeNoOutput
	case errors.Is(end.err, errInvalidResult):
		return codeInvalidResult
	case errors.Is(end.err, errFillsDisk):
		return codeFillsDisk
	case errors.Is(end.err, errNameTaken):
		return codeResultName
	case errors.Is(end.err, errLeftFiles):
		return codeLeftFiles
	case end.code < 0:
		return "signal"
	}
	return fmt.Sprint("exit-", end.code)
}

// retryUntilDone repeats a disk operation until it succeeds. It returns false if the runner stops
// first, and the next start then finishes the work.
func (r *runner) retryUntilDone(do func() error) bool {
	var blocker connector.Blocker
	defer r.status.set(&blocker, connector.Blocker{})
	var pauses retry.Backoff
	hasLentSlot := false
	for {
		err := do()
		if err == nil {
			return true
		}
		if errors.Is(err, spool.ErrInUse) && !hasLentSlot {
			hasLentSlot = true
			takeBack := r.lendSlot()
			defer takeBack()
		}
		r.status.set(&blocker, connector.BlockerOf(err))
		r.reportError(err)
		if r.ctx.Err() != nil {
			return false
		}
		await.Sleep(r.ctx, r.cfg.seams.nextPause(&pauses))
	}
}

// maxInUseAttempts limits the attempts that wait for their files without occupying a slot.
const maxInUseAttempts = 1000

// whileInUse repeats an operation of an attempt for as long as it fails with spool.ErrInUse, or until the runner stops.
//
// On Windows and SMB, a file that another program holds open can be neither moved nor removed. Only that file waits: a new
// file stays in the inbox, a file in backoff stays in later/, and an attempt gives its slot to the next file.
func (r *runner) whileInUse(do func() error) (err error) {
	r.retryUntilDone(func() error {
		if err = do(); errors.Is(err, spool.ErrInUse) {
			return err
		}
		return nil
	})
	return err
}

// lendSlot lets another attempt start in place of the caller's, until the caller calls the result.
func (r *runner) lendSlot() (takeBack func()) {
	r.waitingInUse.Add(1)
	if r.finder != nil { // the wait for a share precedes it
		r.finder.Signal()
	}
	return func() { r.waitingInUse.Add(-1) }
}
