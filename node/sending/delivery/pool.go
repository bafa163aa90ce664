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
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// pool distributes the files that any collector of a cluster may take: files for which no collector
// had capacity, and files reassigned from a failed collector. They go to the least full collector,
// so a faster collector gets more.
type pool struct {
	env      *environment
	uploader *Uploader // chooses the collectors; its methods are at the end of this file
	cluster  fsm.ClusterName
	files    *outbox.Queue
	wake     chan struct{} // capacity 1: a collector has capacity, or the table changed
	workMu   sync.Mutex    // held while distributing; other holders must wake loop afterwards
	fault    error         // last error moving files or making dead letters; guarded by Uploader.mu
	// inUse holds the files that another program has open until the end of a round, so that the files behind them
	// move. inUseErr is the error of such a file. Both are guarded by workMu.
	inUse    []outbox.Item
	inUseErr error

	filledAt  time.Time // since when the pool has had files, or zero; guarded by Uploader.mu
	paused    bool      // guarded by Uploader.mu
	resumedAt time.Time // when the last pause ended; guarded by Uploader.mu
}

// loop empties the pool until the uploader stops.
func (p *pool) loop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	// Scan once, so that files from an earlier run are counted even if no collector takes files.
	first, _ := p.files.Dequeue(p.env.ctx, 1) // a lasting error recurs in distribute
	p.files.Return(first...)
	var backoff retry.Backoff
	for {
		wake, files := p.wake, p.files.Wake()
		if p.fault != nil { // only this loop changes it
			wake, files = nil, nil // returned files would wake the loop at once
		}
		select {
		case <-p.env.ctx.Done():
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
			err = cmp.Or(err, p.inUseErr)
			p.inUse, p.inUseErr = nil, nil
		}
		p.workMu.Unlock()
		p.uploader.setPoolFault(p, err)
		timer.Stop()
		if err != nil {
			timer.Reset(backoff.Next(retry.Poll))
			continue
		}
		backoff.Reset()
		if p.env.cfg.MaxAge > 0 && p.files.Len() > 0 {
			timer.Reset(expiryInterval(p.env.cfg.MaxAge))
		}
	}
}

// distributeUrgent moves the urgent files to healthy collectors, regardless of their capacity. Any
// error is a disk error.
func (p *pool) distributeUrgent() error {
	for p.files.HasUrgent() && p.env.acceptsWork() {
		q, n := p.uploader.queueForUrgent(p.cluster)
		if q == nil {
			return nil
		}
		items, err := p.files.DequeueUrgent(p.env.ctx, n)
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
	for p.env.acceptsWork() {
		q, n := p.uploader.queueForPool(p.cluster)
		if q == nil {
			if d := p.files.Depth(); d.Files > 0 || !d.AtLeast {
				return nil
			}
			n = 1
		}
		items, err := p.files.Dequeue(p.env.ctx, min(n, schedule.MaxBatchFiles))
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

// moveTo moves files to the queue of a collector.
func (p *pool) moveTo(items []outbox.Item, to *queue) error {
	files, err := p.env.outbox.Queue(to.name)
	if err != nil {
		p.files.Return(items...)
		return err
	}
	move := p.files.Move
	if to.ignoresPositions() {
		move = p.files.Distribute
	}
	moved, left, err := move(p.env.ctx, items, files)
	if errors.Is(err, spool.ErrInUse) && !p.env.outbox.Ordered() {
		p.inUse, p.inUseErr = append(p.inUse, left...), err
		left, err = nil, nil
	}
	p.files.Return(left...)
	files.Return(moved...)
	p.uploader.attach(files)
	return err
}

// expire turns files older than MaxAge into dead letters. Any error is a disk error.
func (p *pool) expire() error {
	maxAge := p.env.cfg.MaxAge
	for maxAge > 0 && p.env.ctx.Err() == nil {
		if oldest := p.files.AgedFrom(); oldest.IsZero() || time.Since(oldest) < maxAge {
			return nil
		}
		items, err := p.files.Dequeue(p.env.ctx, schedule.MaxBatchFiles)
		isOld := func(it outbox.Item) bool { return time.Since(it.AgedFrom) >= maxAge }
		old := slices.DeleteFunc(slices.Clone(items), func(it outbox.Item) bool { return !isOld(it) })
		p.files.Return(slices.DeleteFunc(items, isOld)...)
		reasons := slices.Repeat([]outbox.Reason{{Code: codeMaxAge, Cluster: string(p.cluster),
			Reason: "older than max_age (" + maxAge.String() + "); no inbox of the cluster was available"}}, len(old))
		left, deadErr := p.files.DeadLetter(p.env.ctx, old, reasons)
		p.env.events.deadLetters(p.files.Name(), old, reasons, left)
		p.files.Return(left...)
		if err = errors.Join(err, deadErr); err != nil || len(old) == 0 {
			return err
		}
	}
	return nil
}

// queueForUrgent returns the queue for the next urgent files of a cluster's pool and its capacity, or nil if they must wait.
func (u *Uploader) queueForUrgent(cluster fsm.ClusterName) (q *queue, capacity int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.router.pauseOf(cluster, "").OK() {
		return nil, 0
	}
	return u.router.chooseForUrgent(u.router.listed[cluster])
}

// queueForPool returns the queue for the next files of a cluster's pool and its capacity, or nil if they must wait.
func (u *Uploader) queueForPool(cluster fsm.ClusterName) (q *queue, capacity int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.router.pauseOf(cluster, "").OK() {
		return nil, 0
	}
	p := u.router.pools[cluster]
	files := p.files.Len()
	since := cmp.Or(p.filledAt, time.Now())
	p.filledAt = since
	if files == 0 {
		p.filledAt = time.Time{}
	}
	return u.router.chooseInModeOne(u.router.listed[cluster], max(1, files), since, true)
}

// setPoolFault records the result of a pool's last round for the status.
func (u *Uploader) setPoolFault(p *pool, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	p.fault = err
}

// wakePool wakes the pool of a cluster if it has files that a queue may take. Urgent files need no capacity.
func (u *Uploader) wakePool(cluster fsm.ClusterName, mayHaveCapacity bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	p := u.router.pools[cluster]
	if p == nil {
		return
	}
	mayFillQueue := mayHaveCapacity && !p.files.Empty()
	if mayFillQueue || p.files.HasUrgent() {
		await.Signal(p.wake)
	}
}
