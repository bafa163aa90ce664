package copydir

import (
	"context"
	"crypto/sha256"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/retry"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
)

const (
	// gatherTime is how long the inquiries of one step wait for each other, so that their feeds can share the copies.
	gatherTime = 2 * time.Second
	// maxHashing limits the inquiries that read the directory at the same time.
	maxHashing = 4
)

// Failure says why a target cannot be asked for its existing files.
type Failure struct {
	Err   error
	Since time.Time
}

// inquiry asks a target about the next entries of one feed, and retries until it responds.
type inquiry struct {
	target  string
	end     uint64 // it covers the entries below this seq
	isProbe bool   // it asks only whether the target is fresh
	cancel  context.CancelFunc

	failure    atomic.Pointer[Failure] // of the last attempt, or nil
	isAnswered atomic.Bool
	gathering  context.Context

	// The goroutine owns these fields until isAnswered is set.
	verdicts map[uint64]verdict // by seq
	isFresh  bool
}

// verdict is the result for one file. The file is staged unless isSame or err is set.
type verdict struct {
	file    spool.Candidate
	version remote.Version
	isSame  bool
	err     error // from reading the original
}

func (q *inquiry) isDone() bool { return q.isAnswered.Load() && q.gathering.Err() != nil }

// runTogether starts inquiries that are done at the same time, apart from the inquiries that fail or are slow.
func (c *Copier) runTogether(ctx context.Context, all map[*feed]*inquiry) {
	gathering, endGathering := context.WithTimeout(ctx, gatherTime)
	var firstAttempts sync.WaitGroup
	firstAttempts.Add(len(all))
	for f, q := range all {
		ctx, cancel := context.WithCancel(ctx)
		q.cancel = cancel
		q.gathering = gathering
		c.inquiries[f] = q
		c.inquirers.Go(func() { c.inquiryLoop(ctx, q, sync.OnceFunc(firstAttempts.Done)) })
	}
	c.inquirers.Go(func() {
		firstAttempts.Wait()
		endGathering()
	})
}

func (c *Copier) inquiryLoop(ctx context.Context, q *inquiry, attempted func()) {
	defer attempted()
	var backoff retry.Backoff
	for began := time.Now(); ctx.Err() == nil; {
		err := c.inquire(ctx, q)
		q.isAnswered.Store(err == nil)
		attempted()
		if err == nil {
			q.failure.Store(nil)
			<-q.gathering.Done()
			c.signal()
			return
		}
		previous := q.failure.Swap(&Failure{err, began})
		if previous == nil || previous.Err.Error() != err.Error() {
			c.signal()
		}
		sidecar.Sleep(ctx, backoff.Next(retry.Rejected))
	}
}

// inquire asks by name and size, and then by digest for the files that match. A retry reads no file again.
func (c *Copier) inquire(ctx context.Context, q *inquiry) error {
	if q.isProbe {
		matches, err := c.cfg.TakeOver(ctx, q.target, nil)
		q.isFresh = matches.IsFresh
		return err
	}
	for open := slices.Sorted(maps.Keys(q.verdicts)); len(open) > 0; {
		var err error
		open, err = c.askTarget(ctx, q, open)
		if err != nil {
			return err
		}
		if err := c.hashOriginals(ctx, q, open); err != nil {
			return err
		}
	}
	return nil
}

// askTarget asks about the undecided files among seqs, and returns the files that need a digest.
func (c *Copier) askTarget(ctx context.Context, q *inquiry, seqs []uint64) (unhashed []uint64, _ error) {
	seqs = slices.DeleteFunc(seqs, func(seq uint64) bool { return q.verdicts[seq].isSame || q.verdicts[seq].err != nil })
	files := make([]spool.Candidate, len(seqs))
	for i, seq := range seqs {
		files[i] = q.verdicts[seq].file
	}
	matches, err := c.cfg.TakeOver(ctx, q.target, files)
	if err != nil {
		return nil, err
	}
	for i, match := range matches.Files {
		v := q.verdicts[seqs[i]]
		v.isSame = match == spool.MatchSame
		q.verdicts[seqs[i]] = v
		if match == spool.MatchSize {
			unhashed = append(unhashed, seqs[i])
		}
	}
	return unhashed, nil
}

func (c *Copier) hashOriginals(ctx context.Context, q *inquiry, seqs []uint64) error {
	if len(seqs) == 0 {
		return nil
	}
	select {
	case c.hashing <- struct{}{}:
		defer func() { <-c.hashing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	dir, err := c.monitor.Wrap(c.cfg.OpenSource)(c.cfg.Dir)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // it was only read
	source := Source{Tree: disk.NewTree(dir), ChecksWriters: c.cfg.Intake.Ready.ChecksWriters()}
	for _, seq := range seqs {
		v, digest := q.verdicts[seq], sha256.New()
		v.err = source.Read(ctx, v.version, nil, digest)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		v.file.SHA256 = spool.Digest(digest.Sum(nil))
		v.file.Seq = seq
		q.verdicts[seq] = v
	}
	return nil
}
