package send

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// fillTime is an upper bound on the time to fill the network buffers to a collector that is not
// reading.
const fillTime = time.Second

// errInterrupted is a file's error when the context ends.
var errInterrupted = errors.New("interrupted before the inbox acknowledged the file")

// attemptError describes a failed attempt to a user. Its text omits the collector, because the
// caller prints the collector's name beside it.
type attemptError struct{ err *link.Error }

// Error returns the cause of the failure.
func (e attemptError) Error() string { return e.err.Cause() }

// Unwrap returns the link's error.
func (e attemptError) Unwrap() error { return e.err }

// transmission delivers one copy of a file to one of its candidate collectors. It is used by a single
// goroutine. A turn is a series of consecutive attempts at the same collector.
type transmission struct {
	*Sender
	file       *file
	id         string
	progress   Progress
	candidates []fsm.Collector // in order of preference; at least one
	current    int             // index of the current collector in candidates

	inDoubtSince time.Time // time of this turn's first attempt with an unknown outcome; zero if none
	resume       bool      // the collector may hold part of the file
	duplicate    bool      // another collector may have the file
	failingSince time.Time // start of the failures without progress; zero before the first failure
	sent         int64     // offset that the current attempt has read to
	kept         int64     // highest offset at which this turn has resumed, so the collector has received that much
	reading      bool      // the current attempt has read from the file
	advanced     bool      // the current attempt has raised kept
	furthest     []int64   // highest offset read for each candidate that has failed
	firstRead    time.Time // time of this turn's first read; zero if none
	flowed       bool      // this turn's reads continued for longer than fillTime
}

// to returns the current collector.
func (c *transmission) to() fsm.Collector { return c.candidates[c.current] }

// run retries until a collector acknowledges the file, rejects it permanently, or has failed for
// longer than the sender's timeout.
func (c *transmission) run(ctx context.Context) (Receipt, error) {
	for n := 1; ; n++ {
		receipt, err := c.attempt(ctx)
		failed, ok := errors.AsType[*link.Error](err)
		if ok {
			err = attemptError{failed}
		}
		if !ok || ctx.Err() != nil || !isRetryable(failed) {
			return receipt, err // delivered, or not retryable
		}
		if changed := c.file.unchanged(); changed != nil {
			return receipt, changed
		}
		since, next := c.recordFailure(failed)
		if next > c.current {
			c.switchTo(next)
			continue
		}
		if failed.Code == link.CodeNoToken && c.cfg.Access.Token == nil && !c.duplicate && c.inDoubtSince.IsZero() { // a retry cannot succeed
			return receipt, fmt.Errorf("the inbox requires a token (%s); %s", failed.Code, cmp.Or(c.cfg.NoTokenRemedy, "none was given"))
		}
		if since >= c.cfg.Timeout {
			if failed.Code == link.CodeTokenOver {
				err = fmt.Errorf("%w; `bucket-relay sites --problems` on a member shows the remedy", err)
			}
			if c.duplicate || !c.inDoubtSince.IsZero() {
				err = fmt.Errorf("%w; the file may have been published, so sending it again can duplicate it", err)
			}
			return receipt, fmt.Errorf("gave up after %s: %w", since.Round(time.Second), err)
		}
		pause := min(max(retry.Control.Delay(n, nil), failed.RetryAfter), c.cfg.Timeout-since)
		c.progress.Waits(c.file.Name(), string(c.to().ID), err, pause)
		if !await.Sleep(ctx, pause) {
			return receipt, ctx.Err()
		}
		c.switchTo(next)
	}
}

// isRetryable reports whether another attempt with the same file may succeed.
func isRetryable(e *link.Error) bool {
	return e.Outcome != link.Permanent && e.Outcome != link.Settled && e.Code != link.CodeSource
}

// switchTo switches to another candidate and resets the progress, which is per collector.
func (c *transmission) switchTo(next int) {
	if next != c.current {
		c.current = next
		c.firstRead = time.Time{}
		c.flowed = false
		c.kept = 0
		c.moved(0)
	}
}

// ReadAt reads the file for the current attempt. It also records the offset at which the attempt
// resumes. On a slow link, every attempt may read the whole rest of the file into socket buffers,
// so the bytes read do not show progress. A higher resume offset does: the collector has stored
// more.
func (c *transmission) ReadAt(p []byte, offset int64) (int, error) {
	if !c.reading && offset > c.kept {
		c.kept = offset
		c.advanced = true
	}
	c.reading = true
	return progressReader{c.file, c.read}.ReadAt(p, offset)
}

// read records that an attempt has read the file up to an offset.
func (c *transmission) read(upTo int64) {
	if c.firstRead.IsZero() {
		c.firstRead = time.Now()
	}
	c.flowed = time.Since(c.firstRead) > fillTime
	c.moved(upTo)
}

// moved reports the new offset to the Progress.
func (c *transmission) moved(upTo int64) {
	c.progress.Moved(upTo - c.sent)
	c.sent = upTo
}

// attempt makes one attempt to send the file.
func (c *transmission) attempt(ctx context.Context) (Receipt, error) {
	c.reading = false
	c.advanced = false
	o := link.Offer{Cluster: c.cfg.Cluster, Resume: c.resume, Body: c}
	o.Key = c.id
	o.Name = c.file.stat.Name()
	o.Size = c.file.stat.Size()
	o.MTime = c.file.mtime
	o.Digest = &c.file.digest
	o.PossibleDuplicate = c.duplicate
	result := c.linkTo(c.to()).sendOne(ctx, o)
	receipt, err := result.Receipt, result.Err
	if err != nil {
		return receipt, err
	}
	c.moved(c.file.stat.Size()) // a duplicate or resumed file skips some or all of the body
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.Sender.failingSince, c.to().ID)
	if receipt.Retain && !slices.Contains(c.retaining, c.to().ID) {
		c.retaining = append(c.retaining, c.to().ID)
	}
	if receipt.Collector == "" {
		receipt.Collector = string(c.to().ID) // legacy collectors do not identify themselves
	}
	return receipt, nil
}

// recordFailure records a failure. It returns how long delivery has been failing and the index of the next
// collector to try.
//
// The Sender records, across all files, when each collector began to fail. The duration is measured
// from the most recent of those times among the collectors that this file has tried. If all
// collectors are down, the first file therefore uses up the timeout, and each later file makes only
// one attempt per collector.
//
// A file in doubt stays with its collector, because only that collector knows the outcome. After
// the cluster's failover_after, the file goes to another collector, flagged as a possible duplicate.
func (c *transmission) recordFailure(e *link.Error) (since time.Duration, next int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	all := c.Sender.failingSince
	first := c.current == len(c.furthest)
	if first {
		c.furthest = append(c.furthest, c.sent)
	}
	beganToFlow := first && c.flowed
	progressed := c.advanced || c.sent > c.furthest[c.current] || beganToFlow
	if progressed || all[c.to().ID].IsZero() {
		all[c.to().ID] = now
	}
	if began := all[c.to().ID]; (progressed || first) && began.After(c.failingSince) {
		c.failingSince = began
	}
	c.furthest[c.current] = max(c.furthest[c.current], c.sent)
	if e.Outcome == link.Unknown && c.inDoubtSince.IsZero() {
		c.inDoubtSince = now
	}
	c.resume = c.resume || e.Outcome != link.Refused
	isProcessed := c.cluster.InvitesWorkers || slices.Contains(c.retaining, c.to().ID)
	never := fsm.FailoverFor(c.cluster.FailoverAfter, isProcessed) == fsm.FailoverNever
	isHeldInDoubt := !c.inDoubtSince.IsZero() && (never || now.Sub(c.inDoubtSince) < c.cluster.FailoverAfter)
	if len(c.candidates) == 1 || isHeldInDoubt {
		if !never && c.failoverAheadLocked() {
			return now.Sub(c.inDoubtSince), c.current
		}
		return now.Sub(c.failingSince), c.current
	}
	c.duplicate = c.duplicate || !c.inDoubtSince.IsZero()
	c.resume = false
	c.inDoubtSince = time.Time{}
	return now.Sub(c.failingSince), (c.current + 1) % len(c.candidates)
}

// failoverAheadLocked reports whether the file will fail over within the timeout to a collector that
// has not failed.
func (c *transmission) failoverAheadLocked() bool {
	healthy := func(to fsm.Collector) bool { return c.Sender.failingSince[to.ID].IsZero() }
	return c.cluster.FailoverAfter < c.cfg.Timeout && slices.ContainsFunc(c.candidates[c.current+1:], healthy)
}
