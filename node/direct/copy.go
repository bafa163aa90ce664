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

// pauseDoublings bounds the back-off of a sender, for whom somebody waits:
// after the fifth failure in a row the pause, 2 to 4 s, grows no more.
const pauseDoublings = 5

// fillTime is more than it takes to fill the buffers on the way to a collector that takes nothing.
const fillTime = time.Second

var (
	// errInterrupted is what a file fails with when the context ends.
	errInterrupted = errors.New("interrupted before it was acknowledged")
	errChanged     = errors.New("it changed while it was being sent; send it when it is complete")
)

// oneCopy brings one copy of a file to one of its collectors. One goroutine
// uses it.
type oneCopy struct {
	*Sender
	file     *file
	id       string
	progress Progress
	choice   []fsm.Collector // who may get it, the preferred one first; at least one
	at       int             // whose turn it is

	unknown   time.Time // when the collector may have got it in this turn without saying so; zero: it has not
	resume    bool      // the collector may hold part of it
	duplicate bool      // another collector may have it
	failing   time.Time // since when it fails without getting further; zero before the first failure
	sent      int64     // how far the attempt under way has read
	furthest  []int64   // how far any attempt has read, for those of choice that have failed
	firstRead time.Time // in this turn; zero: there was none
	flowed    bool      // the reads of this turn went on for longer than fillTime
}

// to is the collector whose turn it is.
func (c *oneCopy) to() fsm.Collector { return c.choice[c.at] }

// run tries until a collector has acknowledged the file, refuses it for good,
// or has failed for longer than the sender's timeout.
func (c *oneCopy) run(ctx context.Context) (transfer.Receipt, error) {
	for n := 1; ; n++ {
		receipt, err := c.attempt(ctx)
		failed, ok := errors.AsType[*transfer.SendError](err)
		if !ok || ctx.Err() != nil || failed.Outcome == transfer.Permanent || failed.Outcome == transfer.Settled || failed.Code == transfer.CodeSource {
			return receipt, err // it arrived, or trying again is of no use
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

// turnTo gives a collector its turn. What was read for another says nothing of it.
func (c *oneCopy) turnTo(next int) {
	if next != c.at {
		c.at, c.firstRead, c.flowed = next, time.Time{}, false
		c.moved(0)
	}
}

// read notes that an attempt has read the file so far.
func (c *oneCopy) read(upTo int64) {
	if c.firstRead.IsZero() {
		c.firstRead = time.Now()
	}
	c.flowed = time.Since(c.firstRead) > fillTime
	c.moved(upTo)
}

// moved notes how far the file is read.
func (c *oneCopy) moved(upTo int64) {
	c.progress.Moved(upTo - c.sent)
	c.sent = upTo
}

// attempt offers the file once.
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
	c.moved(c.file.stat.Size()) // a duplicate or a resumed file costs no body
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.Sender.failing, c.to().ID)
	if receipt.Collector == "" {
		receipt.Collector = string(c.to().ID) // the original's say nothing of themselves
	}
	return receipt, nil
}

// note remembers a failure, and says for how long it has been so, and whose turn is next.
//
// The time begins with that of the collector that began to fail last: when all are down, each file
// after the first makes only one attempt more at each. While a collector may have the file, only
// that one can tell; after the cluster's failover_after another one gets it, marked as a possible
// duplicate.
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

// standInComesLocked reports whether a collector that has not failed gets the file within the timeout.
func (c *oneCopy) standInComesLocked() bool {
	works := func(to fsm.Collector) bool { return c.Sender.failing[to.ID].IsZero() }
	return c.cluster.FailoverAfter < c.cfg.Timeout && slices.ContainsFunc(c.choice[c.at+1:], works)
}

// file is one open file on its way to a cluster. After openFile it does not
// change, so every copy may use it at once.
type file struct {
	*os.File
	stat   fs.FileInfo // before it was opened
	digest spool.Digest
}

// openFile opens a file and computes its digest, of which it tells progress.
// The caller closes the file. The error is errChanged for one that is still being written.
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
		_ = f.Close() // only ever read
		return nil, err
	}
	h.Sum(f.digest[:0])
	return f, nil
}

// unchanged returns errChanged when the file is not as it was before it was read.
func (f *file) unchanged() error {
	now, err := f.Stat()
	if err == nil && (now.Size() != f.stat.Size() || !now.ModTime().Equal(f.stat.ModTime())) {
		err = errChanged
	}
	return err
}

// statRegular refuses what is no regular file. A symbolic link stands for the
// file it leads to. It comes before the file is opened: opening a FIFO would
// wait for its other end.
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

// reads is the content of a file, which tells how far it is read.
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
