package direct

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
)

// pauseDoublings caps the backoff, because a user is waiting. The delay stops growing at 2 to 4 s,
// after the fifth consecutive failure.
const pauseDoublings = 5

// fillTime is an upper bound on the time to fill the network buffers to a collector that is not
// reading.
const fillTime = time.Second

var (
	// errInterrupted is a file's error when the context ends.
	errInterrupted = errors.New("interrupted before it was acknowledged")
	errChanged     = errors.New("it changed while it was being sent; send it when it is complete")
)

// oneCopy delivers one copy of a file to one of its candidate collectors. It is used by a single
// goroutine. A turn is a series of consecutive attempts at the same collector.
type oneCopy struct {
	*Sender
	file     *file
	id       string
	progress Progress
	choice   []fsm.Collector // candidates in order of preference; at least one
	at       int             // index of the current collector in choice

	unknown   time.Time // time of this turn's first attempt with an unknown outcome; zero if none
	resume    bool      // the collector may hold part of the file
	duplicate bool      // another collector may have the file
	failing   time.Time // start of the failures without progress; zero before the first failure
	sent      int64     // offset that the current attempt has read to
	furthest  []int64   // highest offset read for each candidate that has failed
	firstRead time.Time // time of this turn's first read; zero if none
	flowed    bool      // this turn's reads continued for longer than fillTime
}

// to returns the current collector.
func (c *oneCopy) to() fsm.Collector { return c.choice[c.at] }

// run retries until a collector acknowledges the file, rejects it permanently, or has failed for
// longer than the sender's timeout.
func (c *oneCopy) run(ctx context.Context) (transfer.Receipt, error) {
	for n := 1; ; n++ {
		receipt, err := c.attempt(ctx)
		failed, ok := errors.AsType[*transfer.SendError](err)
		if !ok || ctx.Err() != nil || failed.Outcome == transfer.Permanent || failed.Outcome == transfer.Settled || failed.Code == transfer.CodeSource {
			return receipt, err // delivered, or not retryable
		}
		if changed := c.file.unchanged(); changed != nil {
			return receipt, changed
		}
		since, next := c.note(failed)
		if next > c.at {
			c.turnTo(next)
			continue
		}
		if since >= c.cfg.Timeout {
			if c.duplicate || !c.unknown.IsZero() {
				err = fmt.Errorf("%w; the file may have been published, so sending it again can duplicate it", err)
			}
			return receipt, fmt.Errorf("given up after %s: %w", since.Round(time.Second), err)
		}
		pause := min(max(delivery.Backoff(min(n, pauseDoublings)), failed.RetryAfter), c.cfg.Timeout-since)
		c.progress.Waits(c.file.Name(), string(c.to().ID), err, pause)
		select {
		case <-ctx.Done():
			return receipt, ctx.Err()
		case <-time.After(pause):
			c.turnTo(next)
		}
	}
}

// turnTo switches to another candidate and resets the progress, which is per collector.
func (c *oneCopy) turnTo(next int) {
	if next != c.at {
		c.at, c.firstRead, c.flowed = next, time.Time{}, false
		c.moved(0)
	}
}

// read records that an attempt has read the file up to an offset.
func (c *oneCopy) read(upTo int64) {
	if c.firstRead.IsZero() {
		c.firstRead = time.Now()
	}
	c.flowed = time.Since(c.firstRead) > fillTime
	c.moved(upTo)
}

// moved reports the new offset to the Progress.
func (c *oneCopy) moved(upTo int64) {
	c.progress.Moved(upTo - c.sent)
	c.sent = upTo
}

// attempt makes one attempt to send the file.
func (c *oneCopy) attempt(ctx context.Context) (transfer.Receipt, error) {
	c.mu.Lock()
	peer := delivery.PeerIn(c.network, c.to())
	c.mu.Unlock()
	o := transfer.Offer{Cluster: c.cfg.Cluster, Resume: c.resume, PossibleDuplicate: c.duplicate, Body: reads{c.file, c.read}}
	o.Key, o.Name, o.Size, o.MTime = c.id, c.file.stat.Name(), c.file.stat.Size(), c.file.stat.ModTime().UTC()
	o.Digest = &c.file.digest
	receipt, err := c.sender.Put(ctx, peer, o)
	if err != nil {
		return receipt, err
	}
	c.moved(c.file.stat.Size()) // a duplicate or resumed file skips some or all of the body
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.Sender.failing, c.to().ID)
	if receipt.Collector == "" {
		receipt.Collector = string(c.to().ID) // legacy collectors do not identify themselves
	}
	return receipt, nil
}

// note records a failure. It returns how long delivery has been failing and the index of the next
// collector to try.
//
// The duration is measured from the collector that started failing most recently. If all are down,
// each file after the first therefore makes only one attempt per collector. A file in doubt stays
// with its collector, because only that collector knows the outcome. After the cluster's
// failover_after, the file goes to another collector, flagged as a possible duplicate.
func (c *oneCopy) note(e *transfer.SendError) (since time.Duration, next int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, all := time.Now(), c.Sender.failing
	first := c.at == len(c.furthest)
	if first {
		c.furthest = append(c.furthest, c.sent)
	}
	further := c.sent > c.furthest[c.at] || first && c.flowed
	if further || all[c.to().ID].IsZero() {
		all[c.to().ID] = now
	}
	if began := all[c.to().ID]; (further || first) && began.After(c.failing) {
		c.failing = began
	}
	c.furthest[c.at] = max(c.furthest[c.at], c.sent)
	if e.Outcome == transfer.Unknown && c.unknown.IsZero() {
		c.unknown = now
	}
	c.resume = c.resume || e.Outcome != transfer.Refused
	never := c.cluster.FailoverAfter == fsm.FailoverNever
	if len(c.choice) == 1 || !c.unknown.IsZero() && (never || now.Sub(c.unknown) < c.cluster.FailoverAfter) {
		if !never && c.standInComesLocked() {
			return now.Sub(c.unknown), c.at
		}
		return now.Sub(c.failing), c.at
	}
	c.duplicate = c.duplicate || !c.unknown.IsZero()
	c.resume, c.unknown = false, time.Time{}
	return now.Sub(c.failing), (c.at + 1) % len(c.choice)
}

// standInComesLocked reports whether the file will fail over within the timeout to a collector that
// has not failed.
func (c *oneCopy) standInComesLocked() bool {
	works := func(to fsm.Collector) bool { return c.Sender.failing[to.ID].IsZero() }
	return c.cluster.FailoverAfter < c.cfg.Timeout && slices.ContainsFunc(c.choice[c.at+1:], works)
}

// file is an open file that is being sent. It is immutable after openFile, so all copies may use it
// concurrently.
type file struct {
	*os.File
	stat   fs.FileInfo // taken before the file was opened
	digest spool.Digest
}

// openFile opens a file and computes its digest, reporting to progress as it reads. It returns
// errChanged if the file is still being written. The caller must close the file.
func openFile(ctx context.Context, path string, progress Progress) (*file, error) {
	stat, err := statRegular(path)
	if err != nil {
		return nil, err
	}
	open, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	f, h := &file{File: open, stat: stat}, sha256.New()
	body := reads{f, func(upTo int64) { progress.Reading(path, upTo, stat.Size()) }}
	_, err = delivery.Copy(ctx, h, io.NewSectionReader(body, 0, stat.Size()))
	if err = errors.Join(err, f.unchanged()); err != nil {
		_ = f.Close() // read-only
		return nil, err
	}
	h.Sum(f.digest[:0])
	return f, nil
}

// unchanged returns errChanged if the size or modification time has changed since the file was
// opened.
func (f *file) unchanged() error {
	now, err := f.Stat()
	if err == nil && (now.Size() != f.stat.Size() || !now.ModTime().Equal(f.stat.ModTime())) {
		err = errChanged
	}
	return err
}

// statRegular follows symbolic links and rejects anything but a regular file. Call it before
// opening the file, because opening a FIFO would block.
func statRegular(path string) (fs.FileInfo, error) {
	stat, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case stat.IsDir():
		return nil, errors.New("not a regular file but a directory")
	case !stat.Mode().IsRegular():
		return nil, errors.New("not a regular file")
	}
	return stat, nil
}

// reads is an io.ReaderAt for a file that reports the offset reached by each read.
type reads struct {
	file *file
	upTo func(int64)
}

// ReadAt implements io.ReaderAt.
func (r reads) ReadAt(b []byte, off int64) (int, error) {
	n, err := r.file.ReadAt(b, off)
	r.upTo(off + int64(n))
	return n, err
}
