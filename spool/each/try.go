package each

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Outcome is what became of a file with one try.
type Outcome string

// The outcomes of a try.
const (
	Done     Outcome = "done"      // the file is gone, its output published
	Again    Outcome = "again"     // it is tried again after a pause
	SetAside Outcome = "set-aside" // until somebody retries or removes it
	PutBack  Outcome = "put-back"  // it was not its turn: the process ends
	Gone     Outcome = "gone"      // somebody else took the file meanwhile
)

// Result is one try that is over.
type Result struct {
	Name    string  `json:"name"`
	Outcome Outcome `json:"outcome"`
	Attempt int     `json:"attempt"` // from 1 on
	TookS   float64 `json:"took_s"`
	// Why says why the command did not do its work, and what it said last.
	Why string `json:"why,omitempty"`
	// NextS is how long the file waits for its next try.
	NextS float64 `json:"next_s,omitempty"`
	// PublishedAs is the name of its output; "" when there is none.
	PublishedAs string `json:"published_as,omitempty"`

	blame error // what holds up all files, if that is why
}

// longTime is how long a command runs until somebody is told.
const longTime = 15 * time.Minute

// decision is what the end of a command means for its file.
type decision int

const (
	isDone    decision = iota
	isRefused          // exit code 65: set aside at once
	hasFailed          // uses up a try
	isLater            // exit code 75: uses up none
	isBlocked          // uses up none, and others would fare no better: all wait
)

// judge gives the meaning of an end.
func judge(e ended) decision {
	switch {
	case !e.started, e.code == exitNoRight, e.code == exitNoFind:
		return isBlocked
	case e.err == nil:
		return isDone
	case e.code == exitBadData:
		return isRefused
	case e.code == exitLater:
		return isLater
	}
	return hasFailed
}

// attempt runs the command for a file and brings the file to where it belongs then. What fails after
// ctx has ended may have failed by that, and does not count.
func (r *runner) attempt(t *taken) Result {
	defer r.store.release(t)
	defer time.AfterFunc(longTime, func() {
		r.complain(fmt.Errorf("%q: its command has run for %s; --timeout ends one that hangs", t.path(), longTime))
	}).Stop()
	res, began, said := Result{Name: t.path(), Attempt: t.try}, time.Now(), &tail{}
	v, e := r.runFor(t, said, &res)
	if res.TookS = time.Since(began).Seconds(); e.err != nil {
		res.Why = e.err.Error()
		if last := said.lastWords(); last != "" {
			res.Why += ": " + last
		}
	}
	if e.code < 0 || e.code > 128 { // by a signal, which whoever stops us may have sent to all
		after(r.ctx, r.cfg.seams.patience/10)
	}
	if v != isDone && v != isRefused && r.ctx.Err() != nil {
		res.Outcome = r.settled(PutBack, func() error { return r.store.putBack(t) })
		return res
	}
	r.settle(t, v, e, said, &res)
	return res
}

// runFor runs the command for a file and publishes what it writes.
func (r *runner) runFor(t *taken, said *tail, res *Result) (decision, ended) {
	out, err := r.begin(t)
	if err != nil {
		return isBlocked, ended{err: err}
	}
	e := r.runWith(t, out, said)
	v := judge(e)
	if out == nil {
		return v, e
	}
	if v == isDone {
		if res.PublishedAs, err = r.deliver(t, out); err != nil {
			v, e.err = isBlocked, fmt.Errorf("its output can't be kept: %w", err)
		}
	}
	if err := out.close(); err != nil { // the next try, or start, removes what is not complete
		r.complain(err)
	}
	return v, e
}

// begin makes sure that a try is on the disk before it starts, and has a file ready for its output.
func (r *runner) begin(t *taken) (*output, error) {
	if err := t.dir.Sync(); err != nil || r.cfg.Out == "" {
		return nil, err
	}
	out, err := openOut(r.cfg.Out, r.store.id, r.cfg.seams.open)
	if err != nil {
		return nil, err
	}
	if err := out.begin(t); err != nil {
		return nil, errors.Join(err, out.close())
	}
	return out, nil
}

// runWith runs the command with its output where it belongs.
func (r *runner) runWith(t *taken, out *output, said *tail) ended {
	stderr := printed{said, r.cfg.Stderr, true}
	if out == nil {
		e := r.cfg.run(r.kill, t, printed{said, r.cfg.Stdout, false}, stderr)
		if errors.Is(e.err, errLeftOpen) {
			e.err = nil // its work is done
		}
		return e
	}
	e := r.cfg.run(r.kill, t, out, stderr)
	if out.failed != nil { // and the command may have failed by that
		return ended{err: fmt.Errorf("its output can't be kept: %w", out.failed)}
	}
	return e
}

// deliver publishes the output of a command that has done its work. Once that is complete it is
// never made again, so what follows is repeated until it works, or left to the next start.
func (r *runner) deliver(t *taken, out *output) (as string, err error) {
	some, err := out.complete()
	if err != nil || !some {
		return "", err
	}
	if !r.must(func() error { return errors.Join(disk.RemoveIfThere(t.dir, t.name), t.dir.Sync()) }) {
		return "", nil
	}
	r.must(func() error {
		name, err := out.publish(t.path())
		if name != "" {
			as = name
		}
		return err
	})
	return as, nil
}

// settle brings a file to where its try has led it.
func (r *runner) settle(t *taken, v decision, e ended, said *tail, res *Result) {
	switch {
	case v == isDone:
		res.Outcome = r.settled(Done, func() error { return disk.RemoveIfThere(t.dir, t.name) })
	case v == isRefused || v == hasFailed && t.try >= r.cfg.Tries:
		why := Why{Code: codeOf(e), Reason: res.Why, Tries: t.try}
		res.Outcome = r.settled(SetAside, func() error { return r.store.setAside(t, why, said.text()) })
	default:
		to, pause := r.nextTry(t, v)
		res.NextS = pause.Seconds()
		res.Outcome = r.settled(Again, func() error { return r.store.later.put(t, to) })
	}
	if v == isBlocked && res.Outcome != Gone {
		res.blame = errors.New(res.Why)
	}
}

// maxIdleWaits bounds the pauses of a file that uses up no tries: some 22 minutes.
const maxIdleWaits = 6

// nextTry says where a file waits, and for how long.
func (r *runner) nextTry(t *taken, v decision) (slot, time.Duration) {
	tries, waits := t.try, t.waits+1
	pause := r.cfg.seams.pause(waits)
	switch v {
	case isLater:
		tries, waits = t.try-1, min(waits, max(t.waits, maxIdleWaits))
		pause = r.cfg.seams.pause(waits)
	case isBlocked: // it is one of all, and goes on soon after them
		tries, waits = t.try-1, t.waits
		pause = r.cfg.seams.pause(1)
	}
	return slotAfter(pause, tries, waits), pause
}

// codeOf is the code of a reason.
func codeOf(e ended) string {
	switch {
	case e.timeout:
		return "timeout"
	case errors.Is(e.err, errLeftOpen):
		return "output-open"
	case e.code < 0:
		return "signal"
	}
	return fmt.Sprint("exit-", e.code)
}

// settled does what belongs to an outcome. A file that is not there any more was somebody else's.
func (r *runner) settled(o Outcome, do func() error) Outcome {
	r.must(func() error {
		err := do()
		if errors.Is(err, fs.ErrNotExist) {
			o, err = Gone, nil
		}
		return err
	})
	return o
}

// must repeats what the disk refuses until it works. It reports false when that was not before the
// end: then the next start goes on with it.
func (r *runner) must(do func() error) bool {
	pause := r.cfg.seams.hold
	for {
		err := do()
		if err == nil {
			return true
		}
		r.complain(err)
		if r.ctx.Err() != nil {
			return false
		}
		after(r.ctx, pause)
		pause = min(2*pause, longestHold)
	}
}
