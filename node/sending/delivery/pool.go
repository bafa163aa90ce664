package delivery

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// pool distributes the files that any collector of a cluster may take: files for which no collector
// had capacity, and files reassigned from a failed collector. They go to the least full collector,
// so a faster collector gets more.
type pool struct {
	u       *Uploader
	cluster fsm.ClusterName
	files   *outbox.Queue
	wake    chan struct{} // capacity 1: a collector has capacity, or the table changed
	workMu  sync.Mutex    // held while distributing; other holders must wake loop afterwards
	fault   error         // last error moving files or making dead letters; guarded by Uploader.mu
	// inUse holds the files that another program has open until the end of a round, so that the files behind them
	// move. inUseErr is the error of such a file. Both are guarded by workMu.
	inUse    []outbox.Item
	inUseErr error

	paused    bool      // guarded by Uploader.mu
	resumedAt time.Time // when the last pause ended; guarded by Uploader.mu
}

// loop empties the pool until the uploader stops.
func (p *pool) loop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	// Scan once, so that files from an earlier run are counted even if no collector takes files.
	first, _ := p.files.Dequeue(p.u.ctx, 1) // a lasting error recurs in distribute
	p.files.Return(first...)
	var backoff retry.Backoff
	for {
		wake, files := p.wake, p.files.Wake()
		if p.fault != nil { // only this loop changes it
			wake, files = nil, nil // returned files would wake the loop at once
		}
		select {
		case <-p.u.ctx.Done():
			return
		case <-wake:
		case <-files:
		case <-timer.C:
		}
		if !p.workMu.TryLock() {
			continue
		}
		err := errors.Join(p.expire(), p.distributeUrgent(), p.distribute())
		if p.inUseErr != nil {
			p.files.Return(p.inUse...)
			err, p.inUse, p.inUseErr = cmp.Or(err, p.inUseErr), nil, nil
		}
		p.workMu.Unlock()
		p.u.mu.Lock()
		p.fault = err
		p.u.mu.Unlock()
		timer.Stop()
		if err != nil {
			timer.Reset(backoff.Next(retry.Poll))
			continue
		}
		backoff.Reset()
		if p.u.cfg.MaxAge > 0 && p.files.Len() > 0 {
			timer.Reset(expiryInterval(p.u.cfg.MaxAge))
		}
	}
}

// distributeUrgent moves the urgent files to healthy collectors, regardless of their capacity. Any
// error is a disk error.
func (p *pool) distributeUrgent() error {
	for p.files.HasUrgent() && p.u.ctx.Err() == nil && !p.u.closing.Load() {
		p.u.mu.Lock()
		q, paused := forUrgent(p.candidatesLocked()), !p.u.router.pauseOf(p.cluster, "").OK()
		p.u.mu.Unlock()
		if q == nil || paused {
			return nil
		}
		items, err := p.files.DequeueUrgent(p.u.ctx, schedule.MaxBatchFiles)
		if err != nil || len(items) == 0 {
			p.files.Return(items...)
			return err
		}
		if err := p.moveTo(items, q); err != nil {
			return err
		}
	}
	return nil
}

// distribute moves files to collectors until it runs out of files or capacity. If no collector has
// capacity, it still checks for files, because a queue wakes only a pool that is not empty. Any
// error is a disk error.
func (p *pool) distribute() error {
	for p.u.ctx.Err() == nil && !p.u.closing.Load() {
		p.u.mu.Lock()
		q, n := leastFull(p.candidatesLocked(), true)
		if !p.u.router.pauseOf(p.cluster, "").OK() {
			q = nil
		}
		p.u.mu.Unlock()
		if q == nil {
			if d := p.files.Depth(); d.Files > 0 || !d.AtLeast {
				return nil
			}
			n = 1
		}
		items, err := p.files.Dequeue(p.u.ctx, min(n, schedule.MaxBatchFiles))
		if err != nil {
			p.files.Return(items...)
			return err
		}
		if len(items) == 0 {
			return nil
		}
		if q == nil { // the file was only dequeued to complete the count
			p.files.Return(items...)
			continue
		}
		if err := p.moveTo(items, q); err != nil {
			return err
		}
	}
	return nil
}

// candidatesLocked returns the collectors that may get the pool's files. The caller must hold the uploader's mutex.
func (p *pool) candidatesLocked() []*queue {
	return p.u.router.preferOtherNodes(p.u.router.listed[p.cluster])
}

// moveTo moves files to the queue of a collector.
func (p *pool) moveTo(items []outbox.Item, to *queue) error {
	files, err := p.u.outbox.Queue(to.name)
	if err != nil {
		p.files.Return(items...)
		return err
	}
	move := p.files.Move
	to.mu.Lock()
	if to.collector.ignoresPositions {
		move = p.files.Distribute
	}
	to.mu.Unlock()
	moved, left, err := move(p.u.ctx, items, files)
	if errors.Is(err, spool.ErrInUse) && !p.u.outbox.Ordered() {
		p.inUse, p.inUseErr = append(p.inUse, left...), err
		left, err = nil, nil
	}
	p.files.Return(left...)
	files.Return(moved...)
	p.u.attach(files)
	return err
}

// expire turns files older than MaxAge into dead letters. Any error is a disk error.
func (p *pool) expire() error {
	maxAge := p.u.cfg.MaxAge
	for maxAge > 0 && p.u.ctx.Err() == nil {
		if oldest := p.files.AgedFrom(); oldest.IsZero() || time.Since(oldest) < maxAge {
			return nil
		}
		items, err := p.files.Dequeue(p.u.ctx, schedule.MaxBatchFiles)
		isOld := func(it outbox.Item) bool { return time.Since(it.AgedFrom) >= maxAge }
		old := slices.DeleteFunc(slices.Clone(items), func(it outbox.Item) bool { return !isOld(it) })
		p.files.Return(slices.DeleteFunc(items, isOld)...)
		reasons := slices.Repeat([]outbox.Reason{{Code: codeMaxAge, Cluster: string(p.cluster),
			Reason: "older than max_age (" + maxAge.String() + "); no collector of the cluster was available"}}, len(old))
		left, deadErr := p.files.DeadLetter(p.u.ctx, old, reasons)
		p.u.events.deadLetters(p.files.Name(), old, reasons, left)
		p.files.Return(left...)
		if err = errors.Join(err, deadErr); err != nil || len(old) == 0 {
			return err
		}
	}
	return nil
}
