package send

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
)

// maxResends is how often one copy of a file is delivered again before it counts as lost.
const maxResends = 5

// The reasons for sending a file again during a wait.
const (
	causeNoRecord = "the inbox has lost the file"
	causeDeclined = "the collector no longer acknowledges processed files"
	causeRemoved  = "the collector has left the cluster"
)

var (
	errNotAcknowledged = errors.New("the collector does not acknowledge processed files; on its node, set `acknowledge: processed` with `bucket-relay add --collect CLUSTER,processed`, after an upgrade if it lacks that command")
	errNoOther         = errors.New("no other collector can take its place")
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
