package each

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// This file lets a sender watch and stop the attempts of its files. The node may be another process, so both directions
// pass through the journal. Nothing here is synced, because it means nothing once the runner has ended.

const (
	attemptsFile = "attempts"
	stopDir      = "stop"
	// attemptsInterval is how often a busy runner updates attemptsFile and reads stopDir.
	attemptsInterval = time.Second
	// maxReportedFailures limits Attempts.Failed.
	maxReportedFailures = 32
	// maxAttemptsBytes allows for thousands of running attempts, even if JSON escapes every byte of their lines.
	maxAttemptsBytes = 8 << 20
)

// Attempts is a runner's report on the attempts of tracked files. It is up to a second old.
type Attempts struct {
	Running map[spool.TrackingID]runningAttempt `json:"running"`
	Failed  []failedAttempt                     `json:"failed,omitempty"` // the latest that lead to a retry, oldest first
}

type runningAttempt struct {
	Number   int       `json:"number"`
	Began    time.Time `json:"began"`
	LastLine string    `json:"last_line,omitempty"`

	log  *command.Log
	stop context.CancelCauseFunc
}

type failedAttempt struct {
	ID     spool.TrackingID `json:"id"`
	Number int              `json:"number"`
	Code   string           `json:"code"`
	Cause  string           `json:"cause"`
	Output string           `json:"output,omitempty"`
}

// ReadAttempts returns the report of an inbox's runner. It is empty if there is no runner.
func ReadAttempts(inbox string) (a Attempts, err error) {
	d, err := DeadLetters{Inbox: inbox}.open()
	if err != nil {
		return a, ignoreMissing(err)
	}
	defer func() { err = errors.Join(err, d.close()) }()
	if isRunning, err := connector.IsRunning(d.each); !isRunning {
		return a, err
	}
	for range 2 { // the file may be overwritten during a read
		text, err := disk.ReadSmall(d.each, attemptsFile, maxAttemptsBytes)
		if err != nil {
			return a, ignoreMissing(err)
		}
		var report Attempts
		if json.Unmarshal(text, &report) == nil {
			return report, nil
		}
	}
	return Attempts{}, nil
}

// Describe sets the attempt and the last failure of a job that has its state.
func (a Attempts) Describe(id spool.TrackingID, job *spool.Job) {
	for _, f := range a.Failed {
		if f.ID == id {
			job.Failure = spool.Failure{Code: f.Code, Attempts: f.Number, Cause: f.Cause, Output: f.Output}
		}
	}
	if job.State != spool.ProcessingRunning {
		return
	}
	running, isListed := a.Running[id]
	if !isListed { // it has just begun
		job.Attempt = spool.Attempt{Number: job.Failure.Attempts + 1}
		return
	}
	job.Attempt = spool.Attempt{Number: running.Number, Age: max(0, time.Since(running.Began)), LastLine: running.LastLine}
}

// Stop orders the runner of an inbox to terminate the running attempts of files, and to delete those files. The runner
// begins that within a second, and ignores the order for any other file.
func Stop(inbox string, ids []spool.TrackingID) (err error) {
	d, err := DeadLetters{Inbox: inbox}.open()
	if err != nil {
		return ignoreMissing(err)
	}
	defer func() { err = errors.Join(err, d.close()) }()
	orders, err := d.each.Sub(stopDir, true)
	if err != nil {
		return withPermissionRemedy(err)
	}
	defer func() { err = errors.Join(err, orders.Close()) }()
	for _, id := range ids {
		f, err := orders.Create(string(id), 0o644)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if err != nil {
			return withPermissionRemedy(err)
		}
		if err := f.Close(); err != nil {
			return err
		}
	}
	return nil
}

// attemptReporter writes the Attempts of a runner, and carries out the orders of Stop. It is safe for concurrent use.
type attemptReporter struct {
	journal     disk.Dir
	reportError func(error)
	begun       chan struct{} // capacity 1; wakes an idle reportLoop

	// Only reportLoop uses these two.
	written   []byte // the content of the file
	hasFailed bool   // an error has been reported

	mu       sync.Mutex
	attempts Attempts
}

func newAttemptReporter(journal disk.Dir, reportError func(error)) *attemptReporter {
	return &attemptReporter{
		journal:     journal,
		reportError: reportError,
		begun:       make(chan struct{}, 1),
		attempts:    Attempts{Running: map[spool.TrackingID]runningAttempt{}},
	}
}

// begin adds the attempt of a tracked input, and lets an order end in.kill. The caller must call end with the result.
func (p *attemptReporter) begin(in *input, log *command.Log) (end func(commandResult, Result)) {
	in.identify()
	id := in.trackingID()
	if id == "" {
		return func(commandResult, Result) {}
	}
	var stop context.CancelCauseFunc
	in.kill, stop = context.WithCancelCause(in.kill)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.attempts.Running[id] = runningAttempt{Number: in.try, Began: time.Now(), log: log, stop: stop}
	await.Signal(p.begun)
	return func(exit commandResult, res Result) {
		stop(nil)
		p.end(id, exit, res, log)
	}
}

func (p *attemptReporter) end(id spool.TrackingID, exit commandResult, res Result, log *command.Log) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.attempts.Running, id)
	failed := slices.DeleteFunc(p.attempts.Failed, func(f failedAttempt) bool { return f.ID == id })
	if res.Outcome == Retry {
		failed = append(failed, failedAttempt{
			ID:     id,
			Number: res.Attempt,
			Code:   codeOf(exit),
			Cause:  connector.Truncate(res.Why, maxOutputBytes),
			Output: endOfOutput(log.Text()),
		})
	}
	p.attempts.Failed = failed[max(0, len(failed)-maxReportedFailures):]
}

// reportLoop runs until ctx ends, and then removes the report. It sleeps while no tracked file has an attempt.
func (p *attemptReporter) reportLoop(ctx context.Context) {
	defer func() {
		if p.written != nil {
			_ = p.journal.Remove(attemptsFile) // the node ignores it once the journal is unlocked
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.begun:
		}
		for isBusy := true; isBusy; {
			isBusy = p.write()
			if !await.Sleep(ctx, attemptsInterval) {
				return
			}
			p.followOrders()
		}
	}
}

// write overwrites the report if it has changed, and reports whether attempts are running. The file never shrinks, so an
// update seldom needs free space.
func (p *attemptReporter) write() (isBusy bool) {
	p.mu.Lock()
	for id, a := range p.attempts.Running {
		a.LastLine = a.log.CurrentLine()
		p.attempts.Running[id] = a
	}
	isBusy = len(p.attempts.Running) > 0
	text, _ := json.Marshal(p.attempts) // its fields always encode
	p.mu.Unlock()

	if p.written == nil {
		_ = p.journal.Remove(attemptsFile) // a killed runner may have left a longer one
	}
	text = append(text, bytes.Repeat([]byte("\n"), max(0, len(p.written)-len(text)))...)
	if !bytes.Equal(text, p.written) {
		p.written = text
		p.reportFirst(connector.Overwrite(p.journal.Path(), attemptsFile, text))
	}
	return isBusy
}

func (p *attemptReporter) followOrders() {
	err := withSub(p.journal, stopDir, func(orders disk.Dir) error {
		return disk.Each(orders, func(e disk.Entry) error {
			p.stop(spool.TrackingID(e.Name))
			return disk.RemoveIfExists(orders, e.Name)
		})
	})
	p.reportFirst(ignoreMissing(err))
}

func (p *attemptReporter) stop(id spool.TrackingID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if a, isRunning := p.attempts.Running[id]; isRunning {
		a.stop(cache.ErrAbandoned)
	}
}

func (p *attemptReporter) reportFirst(err error) {
	if err != nil && !p.hasFailed {
		p.hasFailed = true
		p.reportError(fmt.Errorf("senders may be unable to watch or stop the running attempts: %w", err))
	}
}

// isStopped reports whether an order of [Stop] has ended the input's attempt.
func (in *input) isStopped() bool { return errors.Is(context.Cause(in.kill), cache.ErrAbandoned) }

// removeStopped durably removes the input of a stopped attempt. Its note shows the sender that the input was not processed.
func (s *store) removeStopped(in *input) error {
	in.closeOriginal()
	if err := s.writeNoteOf(in, note{kind: noteDiscarded}); err != nil {
		return err
	}
	return in.removeInputDurably()
}
