package send

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// MaxWait is how long after its receipt a file can be waited for. A collector forgets the file's
	// idempotency key after 24 hours. The file would then look lost, and sending it again would duplicate it.
	MaxWait = 23 * time.Hour
	// lastQueryTime is the time for the queries that start when the timeout ends.
	lastQueryTime = 2 * time.Second
)

// State is what is known about a file at a collector when the wait for it ends.
type State string

// The states. Programs read them in the JSON encoding of a [Result].
const (
	Processed State = "processed" // the consumer has finished with the file
	Failed    State = "failed"    // the file is a dead letter of 'each'
	Discarded State = "discarded" // an operator has removed that dead letter
	Pending   State = "pending"   // the wait has ended first
	Unknown   State = "unknown"   // the collector cannot report on the file
	Lost      State = "lost"      // the collector no longer has the file, and it could not be sent again
)

// Processing is the outcome of the wait for one copy of a file.
type Processing struct {
	Collector string `json:"collector"`
	State     State  `json:"state"`
	Reason    string `json:"reason,omitempty"`
}

// WaitProgress receives the progress reports of [Sender.Wait], from several goroutines concurrently.
// The methods of Progress report on files that are sent again.
type WaitProgress interface {
	Progress
	// Waiting reports how many files have no outcome yet, before each pause.
	Waiting(files int)
	// QueryFailed reports that a collector's queries have begun to fail, or fail for a new reason.
	QueryFailed(collector string, err error)
	// Resending reports that a file is sent again, and why.
	Resending(file, collector, cause string)
	// Ended reports the outcome for one copy of a file.
	Ended(file string, p Processing)
}

// CheckWait queries the collectors that would receive the files. It returns an error for each collector
// whose files cannot be waited for. A collector that does not respond passes the check.
func (s *Sender) CheckWait(ctx context.Context, files []string) map[string]error {
	collectors := make(map[fsm.CollectorID]fsm.Collector)
	for n, path := range files {
		copies, _ := s.recipients(ctx, filepath.Base(path), n) // Send reports the error
		for _, candidates := range copies {
			collectors[candidates[0].ID] = candidates[0]
		}
	}
	var mu sync.Mutex // guards unable
	var wg sync.WaitGroup
	unable := make(map[string]error)
	for id, c := range collectors {
		wg.Go(func() {
			_, err := s.linkTo(c).Ask(ctx, s.cfg.Cluster, []string{"send-check"})
			mu.Lock()
			defer mu.Unlock()
			switch codeOf(err) {
			case link.CodeNotAcknowledged:
				unable[string(id)] = errNotAcknowledged
			case link.CodeQueryBlocked:
				unable[string(id)] = attemptError{link.ErrorOf(err)}
			}
		})
	}
	wg.Wait()
	return unable
}

// codeOf returns the code of a link's error, or "" for nil.
func codeOf(err error) string {
	if err == nil {
		return ""
	}
	return link.ErrorOf(err).Code
}

// Wait waits until the consumers have finished with the files in results, which come from Send. It
// outlasts unreachable collectors, and sends a file again if a collector has lost it. It stops after
// timeout, and when ctx ends.
//
// Wait calls done once for each result, with Processing set. It makes one such call at a time.
func (s *Sender) Wait(ctx context.Context, results []Result, timeout time.Duration, progress WaitProgress, done func(Result)) {
	deadline := time.Now().Add(timeout)
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(lastQueryTime))
	defer cancel()
	w := &waiter{Sender: s, progress: progress, done: done, files: slices.Clone(results), queryErrors: make(map[fsm.CollectorID]string)}
	for _, c := range w.openCopies() {
		w.checkRetained(c)
	}
	for idleRounds := 1; w.reportFinished(); idleRounds++ {
		if w.queryAll(ctx) {
			idleRounds = 1
		}
		if !w.reportFinished() || time.Until(deadline) <= 0 {
			break
		}
		progress.Waiting(len(w.files))
		if !await.Sleep(ctx, min(w.pause(idleRounds), time.Until(deadline))) {
			break
		}
	}
	for _, c := range w.openCopies() {
		w.end(c, Pending, w.queryErrors[c.holder.ID])
	}
	w.reportFinished()
}

// deliveredCopy is a file at one collector. During a wait, one goroutine uses it at a time.
type deliveredCopy struct {
	holder     fsm.Collector
	receipt    Receipt
	receivedAt time.Time
	duplicate  bool       // the file was flagged as a possible duplicate
	resends    int        // how often the file was delivered again
	outcome    Processing // its State is "" until the wait for this copy has ended
}

// expired reports whether the holder may have forgotten the file. It also checks the wall clock, because
// the monotonic clock stops while this machine is suspended.
func (c *deliveredCopy) expired() bool {
	return max(time.Since(c.receivedAt), time.Since(c.receivedAt.Round(0))) >= MaxWait
}

// openCopy is a copy that has no outcome yet, with its file.
type openCopy struct {
	*deliveredCopy
	file *Result
}

// waiter is the state of one call of Wait. It works in rounds: it queries all holders concurrently, and
// then sends the lost files again.
type waiter struct {
	*Sender
	progress WaitProgress
	done     func(Result)
	files    []Result // those that have not been passed to done

	errorsMu    sync.Mutex                 // guards queryErrors during a round
	queryErrors map[fsm.CollectorID]string // why the last query failed; "" if it did not
}

// openCopies returns the copies that have no outcome yet. They are valid until reportFinished is called.
func (w *waiter) openCopies() (open []openCopy) {
	for i := range w.files {
		for _, c := range w.files[i].copies {
			if c.outcome.State == "" {
				open = append(open, openCopy{c, &w.files[i]})
			}
		}
	}
	return open
}

// end records the outcome for a copy.
func (w *waiter) end(c openCopy, state State, reason string) {
	c.outcome = Processing{Collector: c.receipt.Collector, State: state, Reason: reason}
	w.progress.Ended(c.file.File, c.outcome)
}

// checkRetained ends the wait for a copy whose receipt is final.
func (w *waiter) checkRetained(c openCopy) {
	if !c.receipt.Retain {
		w.end(c, Unknown, errNotAcknowledged.Error())
	}
}

// reportFinished passes the files whose copies all have outcomes to done. It reports whether files remain.
func (w *waiter) reportFinished() bool {
	w.files = slices.DeleteFunc(w.files, func(r Result) bool {
		if slices.ContainsFunc(r.copies, func(c *deliveredCopy) bool { return c.outcome.State == "" }) {
			return false
		}
		r.summarize()
		for _, c := range r.copies {
			r.Processing = append(r.Processing, c.outcome)
		}
		w.done(r)
		return true
	})
	return len(w.files) > 0
}

// pause returns the time until the next round. It is longer if all holders are distant, because their
// links may be metered.
func (w *waiter) pause(idleRounds int) time.Duration {
	if slices.ContainsFunc(w.openCopies(), func(c openCopy) bool { return w.linkTo(c.holder).Path().Near }) {
		return retry.Control.Delay(idleRounds, nil)
	}
	return retry.Work.Delay(idleRounds, nil)
}

// queryAll runs one round, and reports whether a copy got its outcome.
func (w *waiter) queryAll(ctx context.Context) bool {
	open := w.openCopies()
	table := w.collectors(ctx)
	byHolder := make(map[fsm.CollectorID][]openCopy)
	var lost []lostCopy
	for _, c := range open {
		holder, listed := table[c.holder.ID]
		if !listed {
			lost = append(lost, lostCopy{openCopy: c, cause: causeRemoved})
			continue
		}
		c.holder = holder // its address may have changed
		byHolder[holder.ID] = append(byHolder[holder.ID], c)
	}
	var mu sync.Mutex // guards lost
	var wg sync.WaitGroup
	for id, copies := range byHolder {
		wg.Go(func() {
			missing := w.query(ctx, table[id], copies)
			mu.Lock()
			defer mu.Unlock()
			lost = append(lost, missing...)
		})
	}
	wg.Wait()
	w.endExpired()
	w.resendAll(ctx, lost)
	return len(w.openCopies()) < len(open)
}

// endExpired ends the wait for the copies that their holders may have forgotten.
func (w *waiter) endExpired() {
	for _, c := range w.openCopies() {
		if c.expired() {
			w.end(c, Unknown, fmt.Sprintf("it was not reported as processed within %.0f hours, and an inbox remembers it for only a day", MaxWait.Hours()))
		}
	}
}

// collectors returns the cluster's collectors by id.
func (s *Sender) collectors(ctx context.Context) map[fsm.CollectorID]fsm.Collector {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.refreshLocked(ctx) // on error, use the cached cluster
	byID := make(map[fsm.CollectorID]fsm.Collector)
	for _, c := range s.cluster.Collectors {
		byID[c.ID] = c
	}
	return byID
}

// query asks a holder about its copies, and returns those that it may have lost.
func (w *waiter) query(ctx context.Context, holder fsm.Collector, all []openCopy) (lost []lostCopy) {
	for copies := range slices.Chunk(all, link.MaxAsk) {
		keys := make([]string, len(copies))
		for i, c := range copies {
			keys[i] = c.file.id
		}
		states, err := w.linkTo(holder).Ask(ctx, w.cfg.Cluster, keys)
		if codeOf(err) == link.CodeNotAcknowledged { // the collector may have been replaced
			for _, c := range copies {
				lost = append(lost, lostCopy{openCopy: c, cause: causeDeclined})
			}
			continue
		}
		w.recordQuery(ctx, holder.ID, err)
		if err != nil {
			break
		}
		for i, c := range copies {
			switch states[i].State {
			case spool.ProcessingDone:
				w.end(c, Processed, "")
			case spool.ProcessingFailed:
				w.end(c, Failed, states[i].Reason)
			case spool.ProcessingDiscarded:
				w.end(c, Discarded, "")
			case spool.ProcessingUnknown:
				lost = append(lost, lostCopy{openCopy: c, cause: causeNoRecord})
			case spool.ProcessingPending:
			}
		}
	}
	return lost
}

// recordQuery records the error of a query, which may be nil, and reports it if it is new.
func (w *waiter) recordQuery(ctx context.Context, holder fsm.CollectorID, err error) {
	w.errorsMu.Lock()
	defer w.errorsMu.Unlock()
	switch {
	case err == nil:
		delete(w.queryErrors, holder)
	case ctx.Err() == nil:
		cause := attemptError{link.ErrorOf(err)}
		if w.queryErrors[holder] != cause.Error() {
			w.progress.QueryFailed(string(holder), cause)
		}
		w.queryErrors[holder] = cause.Error()
	}
}

// maxResends is how often one copy of a file is delivered again before it counts as lost.
const maxResends = 5

// The reasons for sending a file again during a wait.
const (
	causeNoRecord = "the inbox has lost the file"
	causeDeclined = "the inbox no longer acknowledges processed files"
	causeRemoved  = "the inbox has left the cluster"
)

var (
	errNotAcknowledged = errors.New("the inbox does not acknowledge processed files; on its node, set `acknowledge: processed` with `bucket-relay add --collect CLUSTER,processed`")
	errNoOther         = errors.New("no other inbox can take its place")
	errOtherContent    = errors.New("the file has changed since it was sent")
	errTooManyResends  = fmt.Errorf("it was already sent again %d times", maxResends)
)

// lostCopy is a copy that its holder may no longer have.
type lostCopy struct {
	openCopy
	cause string
}

// resendAll sends lost copies again. The copies of one file are sent one after another, so that each gets
// another collector.
func (w *waiter) resendAll(ctx context.Context, lost []lostCopy) {
	byFile := make(map[*Result][]lostCopy)
	for _, c := range lost {
		if c.outcome.State == "" { // an expired copy only looks lost
			byFile[c.file] = append(byFile[c.file], c)
		}
	}
	var group errgroup.Group
	group.SetLimit(max(1, w.cfg.Parallel))
	for i := range w.files {
		if copies := byFile[&w.files[i]]; len(copies) > 0 {
			group.Go(func() error {
				for _, c := range copies {
					w.resend(ctx, c)
				}
				return nil
			})
		}
	}
	_ = group.Wait() // no function returns an error
}

// resend sends a lost copy again. After a temporary failure the copy stays as it was, so the next round
// finds it lost again.
func (w *waiter) resend(ctx context.Context, c lostCopy) {
	err := w.transmitAgain(ctx, c)
	failed, fromLink := errors.AsType[*link.Error](err)
	switch {
	case err == nil:
		w.checkRetained(c.openCopy)
	case ctx.Err() != nil, fromLink && isRetryable(failed):
	case c.cause == causeDeclined: // the collector may still have the file
		w.end(c.openCopy, Unknown, c.cause)
	default:
		w.end(c.openCopy, Lost, fmt.Sprintf("%s, and the file cannot be sent again: %v", c.cause, err))
	}
}

// transmitAgain delivers a copy under its old idempotency key, flagged as a possible duplicate. The
// consumer may have processed the file since the last query.
func (w *waiter) transmitAgain(ctx context.Context, c lostCopy) error {
	if c.resends == maxResends {
		return errTooManyResends
	}
	candidates := []fsm.Collector{c.holder}
	if c.cause == causeRemoved {
		if candidates = w.successors(ctx, c.file); len(candidates) == 0 {
			return errNoOther
		}
	}
	f, err := openFile(ctx, c.file.File, w.progress)
	if err != nil {
		return withoutPath(err)
	}
	defer func() { _ = f.Close() }() // read-only
	if f.digest.String() != c.file.SHA256 {
		return errOtherContent
	}
	w.progress.Resending(c.file.File, string(c.holder.ID), c.cause)
	w.progress.Expect(c.file.Size)
	t := transmission{Sender: w.Sender, file: f, id: c.file.id, progress: w.progress, candidates: candidates, duplicate: true}
	receipt, err := t.run(ctx)
	if err != nil {
		return err
	}
	c.holder = t.to()
	c.receipt = receipt
	c.resends++
	if !receipt.Duplicate { // otherwise the collector still had the file
		c.receivedAt = time.Now()
		c.duplicate = true
	}
	return nil
}

// successors returns the collectors that may replace a holder that has left the cluster, in order of
// preference. They exclude the holders of the file's other copies.
func (w *waiter) successors(ctx context.Context, r *Result) []fsm.Collector {
	copies, _ := w.recipients(ctx, r.Name, r.number) // none after an error
	return slices.DeleteFunc(slices.Concat(copies...), func(c fsm.Collector) bool {
		return slices.ContainsFunc(r.copies, func(other *deliveredCopy) bool { return other.holder.ID == c.ID })
	})
}
