package each

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/retry"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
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
	// PublishedAs is the name of the output or of the uploaded file, or "" if there is none.
	PublishedAs string `json:"published_as,omitempty"`
	// Leftovers is the directory with the files that the command left beside its input, or "".
	Leftovers string `json:"leftovers,omitempty"`
	// IsRepeat is set if a server has rejected the file for the same reason as before, and the rejection
	// uses up no attempt. That can happen every 16 s for as long as the server rejects all files.
	IsRepeat bool `json:"-"`

	failure       *remote.Failure // why an attempt or a check has failed, or nil
	lastLine      string          // of a failed command
	changed       *Dead           // the dead letter, if the command has changed its input
	isUndecided   bool            // the decision was isUndecided
	isCheck       bool            // the result of Destination.Check, not of an attempt
	droppedEmpty  bool            // the input and the output were empty, and nothing was published
	isSystemEntry bool            // the output is in an outbox, which may leave it out
	timedOut      bool            // an upload has exceeded Config.Timeout
	isSettling    bool            // counted in runner.settling
	blockErr      error           // a cause that blocks all files, or nil
	blocker       sidecar.Blocker // describes blockErr without the command's output
}

// slowCommandTime is how long a command may run before the runner reports it.
const slowCommandTime = 15 * time.Minute

// decision is what the end of a command means for its file.
type decision int

const (
	isDone        decision = iota
	isRejected             // exit code 65 or an unsafe name: the file becomes a dead letter at once
	hasFailed              // uses up an attempt
	isTempFailure          // exit code 75: uses up no attempt
	isBlocked              // uses up no attempt; other files would fail too, so all wait
	isUndecided            // the server or the file may be at fault; uses up no attempt, and other files continue
)

// classify maps the end of a command to a decision.
func classify(e commandResult) decision {
	switch {
	case errors.Is(e.err, errUnsafeName):
		return isRejected
	case !e.ran, e.outputFailed, e.code == exitNotExecutable, e.code == exitNotFound:
		return isBlocked
	case e.err == nil:
		return isDone
	case e.code == exitBadData:
		return isRejected
	case e.code == exitTempFail:
		return isTempFailure
	}
	return hasFailed
}

// attempt runs the command for a file and then moves or removes the file. A failure after r.ctx has
// ended does not count as an attempt, because the shutdown may have caused it.
func (r *runner) attempt(t *input) Result {
	defer r.store.release(t)
	defer releaseGroup(r.markerOf(t))
	t.task = r.tracker.Begin(t.path, r.cfg.Timeout)
	defer t.task.End()
	res, began, log := Result{Name: t.path, Attempt: t.try}, time.Now(), &outputLog{}
	var v decision
	var e commandResult
	var settled bool
	if r.cfg.To == nil {
		v, e = r.runFor(t, log, &res)
		res.failure = r.commandFailure(e, log)
	} else {
		var fingerprint string
		v, e, fingerprint = r.send(t, &res)
		defer func() { r.finishSending(fingerprint, settled, res.Outcome, e.cause) }()
		// The next upload need not wait for the removal of this input. With --parallel 1 it does, so that
		// the results stay in order.
		if res.isSettling = v == isDone && r.cfg.Parallel > 1; res.isSettling {
			r.settling.Add(1)
			r.finder.Signal()
		}
	}
	if res.TookS = time.Since(began).Seconds(); e.err != nil {
		res.Why = e.err.Error()
		if res.lastLine = log.lastLine(); res.lastLine != "" {
			res.Why += ": " + res.lastLine
		}
		if r.hasHitSandbox(log) { // a dead letter has no remedy
			res.Why += "; " + sandboxRemedy
		}
	}
	// A supervisor that stops the service signals the command and the runner at the same time. If a
	// signal ended the command, wait briefly for the runner's own signal, so that the attempt does
	// not count.
	if e.code < 0 || e.code > 128 {
		sidecar.Sleep(r.ctx, r.cfg.seams.exitTimeout/10)
	}
	if v != isDone && v != isRejected && r.ctx.Err() != nil {
		res.Outcome = PutBack
	}
	if v != isDone && e.ran && !r.endProcesses(t.dir, t.try, workName(t.path)) {
		res.Outcome = PutBack // the file stays in try/, and the next start waits for the process
		return res
	}
	settled = r.settle(t, v, e, log, &res)
	return res
}

// runFor runs the command for a file and publishes what it writes.
func (r *runner) runFor(t *input, log *outputLog, res *Result) (decision, commandResult) {
	defer time.AfterFunc(slowCommandTime, func() {
		r.reportError(fmt.Errorf("%q: the command has been running for %s; use --timeout to end commands that hang", t.path, slowCommandTime))
	}).Stop()
	out, err := r.begin(t)
	if errors.Is(err, spool.ErrName) {
		return isRejected, commandResult{err: err}
	}
	if err != nil {
		return isBlocked, commandResult{err: err}
	}
	isEmpty := out != nil && t.isEmpty() // the command may change its input
	e := r.runWith(t, out, log)
	v := classify(e)
	if out == nil {
		return v, e
	}
	if v == isDone {
		out.keepEmpty = isEmpty && r.cfg.KeepEmpty
		if res.PublishedAs, err = r.deliver(t, out); err != nil {
			v, e.err = isBlocked, fmt.Errorf("cannot store the command's output: %w", err)
		}
		res.isSystemEntry = sidecar.IsSystemEntry(res.PublishedAs, false) && out.isOutbox()
		res.droppedEmpty = err == nil && isEmpty && out.bytes == 0 && !r.cfg.KeepEmpty
	}
	if err := out.close(); err != nil { // the next attempt or start removes an incomplete output
		r.reportError(err)
	}
	return v, e
}

// begin makes an attempt durable before it starts, and creates the file for its output.
func (r *runner) begin(t *input) (*output, error) {
	if err := t.saveTag(); err != nil {
		return nil, err
	}
	if err := t.saveChecksum(); err != nil {
		return nil, err
	}
	if err := t.dir.Sync(); err != nil || r.cfg.Out == "" {
		return nil, err
	}
	out, err := openOut(r.cfg.Out, r.store.id, r.cfg.seams.open)
	if err != nil {
		return nil, err
	}
	out.ordered, out.witnessMu, out.whileInUse = r.cfg.Ordered, &r.store.witnessMu, r.whileInUse
	if err := out.begin(t); err != nil {
		return nil, errors.Join(err, out.close())
	}
	return out, nil
}

// runWith runs the command and sends its standard output to out, or to cfg.Stdout if out is nil.
func (r *runner) runWith(t *input, out *output, log *outputLog) commandResult {
	stderr := &streamWriter{log: log, to: r.cfg.Stderr, isStderr: true}
	if out != nil {
		return r.run(t, out, stderr).withWriteError(out.failed)
	}
	stdout := &streamWriter{log: log, to: r.cfg.Stdout}
	e := r.run(t, stdout, stderr)
	if errors.Is(e.err, errOutputLeftOpen) {
		e.err = nil // the command itself succeeded, and all of its own output was copied
	}
	if e.err == nil && stdout.failed == nil && stdout.written && r.cfg.SyncStdout != nil {
		stdout.failed = r.cfg.SyncStdout()
	}
	return e.withWriteError(stdout.failed)
}

// deliver publishes the output of a successful command. Once the output is complete and durable,
// the command never runs again for this input. The remaining steps are therefore retried until they
// succeed. If the runner stops first, the next start finishes them.
func (r *runner) deliver(t *input, out *output) (as string, err error) {
	if err := out.tagFor(t); err != nil {
		return "", err
	}
	some, err := out.complete()
	if err != nil || !some {
		return "", err
	}
	t.successNote = out.note()
	t.closeOriginal()
	if !r.retryUntilDone(func() error { return r.store.recordSuccess(t) }) || !r.retryUntilDone(t.removeInputDurably) {
		return "", nil
	}
	r.retryUntilDone(func() error {
		name, err := out.publish()
		if name != "" {
			as = name
		}
		if mount.IsUnreachable(err) && r.store.hasStage(r.cfg.Out, r.cfg.seams.open) {
			out.reopen(r.store.id, r.cfg.seams.open)
		}
		return err
	})
	if t.trackingID() != "" {
		r.chain.follow(out)
	}
	return as, nil
}

// settle moves or removes the input according to the decision, and clears the work directory. It
// returns false if the input is still there.
func (r *runner) settle(t *input, v decision, e commandResult, log *outputLog, res *Result) bool {
	if v != isDone && !r.retryUntilDone(t.restore) {
		return false
	}
	blockErr, move := errors.New(res.Why), r.chooseMove(t, v, e, log, res)
	t.closeOriginal()
	remove := t.removeInput
	if r.cfg.To != nil { // otherwise a power cut could repeat the file without its record
		remove = t.removeWorkDirDurably
	} else if r.cfg.Ordered { // otherwise a power cut could repeat the file after its successors
		remove = t.removeInputDurably
	}
	if move == nil && !r.retryUntilDone(func() error { return r.store.recordSuccess(t) }) {
		return false
	}
	if move == nil && !r.retryUntilDone(remove) || move != nil && !r.moveInput(t, move, res) {
		return false // the next start recovers the work directory
	}
	if res.changed != nil {
		res.changed.ID = t.deadID
	}
	if v == isBlocked && (res.Outcome == Retry || res.changed != nil) {
		res.blockErr, res.blocker = blockErr, r.attemptBlocker(e)
	}
	r.retryUntilDone(t.removeSavedChecksum)
	r.retryUntilDone(func() (err error) {
		var kept string
		if res.Outcome == Done || res.Outcome == Gone {
			kept, err = r.store.sweep(t.dir, workName(t.path))
		} else {
			kept, err = r.store.discard(t)
		}
		res.Leftovers = cmp.Or(kept, res.Leftovers)
		return err
	})
	return true
}

// chooseMove sets the outcome of an attempt. It returns the function that moves the input, or nil after a success.
func (r *runner) chooseMove(t *input, v decision, e commandResult, log *outputLog, res *Result) func() error {
	setAside := func(why Why) func() error {
		res.Outcome, res.Why = DeadLettered, why.Reason
		return func() error { return r.store.setAside(t, why, log.text()) }
	}
	if v == isDone {
		res.Outcome = Done
		return nil
	}
	if e.ran && t.hasChanged() {
		res.changed = &Dead{Name: t.path, Why: r.whyChanged(t, v, res.Why)}
		return setAside(res.changed.Why)
	}
	if t.wasReplaced {
		res.Why = "the command changed its input, which has been restored; " + res.Why
	}
	isLastTry := t.try >= r.cfg.Tries && !t.isEarly()
	switch {
	case res.Outcome == PutBack && t.isEarly():
		return func() error { return r.store.postpone(t, t.regularSlot) }
	case res.Outcome == PutBack:
		return func() error { return r.store.putBack(t) }
	case v == isRejected, v == hasFailed && isLastTry:
		return setAside(Why{Code: codeOf(e), Reason: res.Why, Tries: t.try})
	}
	to, pause := r.nextTry(t, v)
	res.Outcome, res.NextS = Retry, pause.Seconds()
	return func() error { return r.store.postpone(t, to) }
}

// moveInput calls the function move until it succeeds. If the command has removed an untracked input, the
// outcome becomes Gone. It returns false if the input stays in its work directory, where the next
// open recovers it.
func (r *runner) moveInput(t *input, move func() error, res *Result) (moved bool) {
	tried := false
	r.retryUntilDone(func() error {
		err := t.checkInput()
		if errors.Is(err, fs.ErrNotExist) {
			if moved = true; !tried { // otherwise an earlier move failed after its rename
				res.Outcome = Gone
			}
			return nil
		}
		if err != nil {
			return err
		}
		tried, err = true, move()
		if moved = err == nil; errors.Is(err, fs.ErrNotExist) {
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

// nextTry returns the slot and the backoff for a file's next attempt.
func (r *runner) nextTry(t *input, v decision) (slot, time.Duration) {
	if t.isEarly() && (v == hasFailed || v == isTempFailure) {
		return t.regularSlot, max(0, time.Until(time.Unix(t.regularSlot.due, 0)))
	}
	tries, waits := t.try, t.waits+1
	pause := r.cfg.seams.backoff(waits)
	switch v {
	case isTempFailure:
		tries, waits = t.try-1, min(waits, max(t.waits, maxTempFailWaits))
		pause = r.cfg.seams.backoff(waits)
	case isBlocked, isUndecided: // pauseAll limits the rate of attempts, so the shortest backoff is enough
		tries, waits = t.try-1, t.waits
		pause = r.cfg.seams.backoff(1)
	}
	return slotAfter(pause, tries, waits), pause
}

// codeOf returns the Why.Code for a failed command.
func codeOf(e commandResult) string {
	switch {
	case e.timeout:
		return "timeout"
	case e.cause != "":
		return string(e.cause)
	case errors.Is(e.err, errOutputLeftOpen):
		return "output-open"
	case errors.Is(e.err, errUnsafeName), errors.Is(e.err, spool.ErrName):
		return "unsafe-name"
	case e.code < 0:
		return "signal"
	}
	return fmt.Sprint("exit-", e.code)
}

// retryUntilDone repeats a disk operation until it succeeds. It returns false if the runner stops
// first, and the next start then finishes the work.
func (r *runner) retryUntilDone(do func() error) bool {
	var blocker sidecar.Blocker
	defer r.status.set(&blocker, sidecar.Blocker{})
	var pauses retry.Backoff
	for isHeld := false; ; {
		err := do()
		if err == nil {
			return true
		}
		if errors.Is(err, spool.ErrInUse) && !isHeld {
			isHeld = true
			defer r.lendWorker()()
		}
		r.status.set(&blocker, sidecar.BlockerOf(err))
		r.reportError(err)
		if r.ctx.Err() != nil {
			return false
		}
		sidecar.Sleep(r.ctx, r.nextPause(&pauses))
	}
}
