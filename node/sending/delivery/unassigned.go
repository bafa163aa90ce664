package delivery

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// unassignedQueue distributes the unassigned files of a cluster, which any of its collectors may take: files for which
// no collector had capacity, and files reassigned from a failed collector. They go to the least full collector,
// so a faster collector gets more.
type unassignedQueue struct {
	env      *environment
	uploader *Uploader // chooses the collectors; its methods are at the end of this file
	cluster  fsm.ClusterName
	pool     *pool
	files    *outbox.Queue
	wake     chan struct{}  // capacity 1: a collector has capacity, or the table changed
	workMu   longlock.Mutex // held while distributing; other holders must wake loop afterwards
	fault    error          // last error moving files or making dead letters; guarded by Uploader.mu
	// inUse holds the files that another program has open until the end of a round, so that the files behind them
	// move. inUseErr is the error of such a file. Both are guarded by workMu.
	inUse    []outbox.Item
	inUseErr error

	paused    bool      // guarded by Uploader.mu
	resumedAt time.Time // when the last pause ended; guarded by Uploader.mu
}

// loop empties the queue until the uploader stops.
func (uq *unassignedQueue) loop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	// Scan once, so that files from an earlier run are counted even if no collector takes files.
	first, _ := uq.files.Dequeue(uq.env.ctx, 1) // a lasting error recurs in distribute
	uq.files.Return(first...)
	var backoff retry.Backoff
	for {
		wake := uq.wake
		files := uq.files.Wake()
		if uq.fault != nil { // only this loop changes it
			// returned files would wake the loop at once
			wake = nil
			files = nil
		}
		select {
		case <-uq.env.ctx.Done():
			return
		case <-wake:
		case <-files:
		case <-timer.C:
		}
		if !uq.workMu.TryLock() {
			continue
		}
		err := errors.Join(uq.expire(), uq.distributeUrgent(), uq.distribute())
		if uq.inUseErr != nil {
			uq.files.Return(uq.inUse...)
			err = cmp.Or(err, uq.inUseErr)
			uq.inUse = nil
			uq.inUseErr = nil
		}
		uq.workMu.Unlock()
		uq.uploader.setUnassignedFault(uq, err)
		timer.Stop()
		if err != nil {
			timer.Reset(backoff.Next(retry.Poll))
			continue
		}
		backoff.Reset()
		if uq.env.cfg.MaxAge > 0 && uq.files.Len() > 0 {
			timer.Reset(expiryInterval(uq.env.cfg.MaxAge))
		}
	}
}

// distributeUrgent moves the urgent files to healthy collectors, regardless of their capacity. Any
// error is a disk error.
func (uq *unassignedQueue) distributeUrgent() error {
	for uq.files.HasUrgent() && uq.env.acceptsWork() {
		q, n := uq.uploader.queueForUrgent(uq.cluster)
		if q == nil {
			return nil
		}
		items, err := uq.files.DequeueUrgent(uq.env.ctx, n)
		if err != nil || len(items) == 0 {
			uq.files.Return(items...)
			return err
		}
		if err := uq.moveTo(items, q); err != nil {
			return err
		}
	}
	return nil
}

// distribute moves files to collectors until it runs out of files or capacity. If no collector has
// capacity, it still checks for files, because a collector's queue wakes this queue only if it is not empty.
// Any error is a disk error.
func (uq *unassignedQueue) distribute() error {
	for uq.env.acceptsWork() {
		q, n := uq.uploader.queueForUnassigned(uq.cluster)
		if q == nil {
			d := uq.files.Depth()
			if d.Files > 0 {
				uq.pool.noticeUnassigned()
			}
			if d.Files > 0 || !d.AtLeast {
				return nil
			}
			n = 1
		}
		items, err := uq.files.Dequeue(uq.env.ctx, min(n, schedule.MaxBatchFiles))
		if err != nil {
			uq.files.Return(items...)
			return err
		}
		if len(items) == 0 {
			return nil
		}
		if q == nil { // the file was only dequeued to complete the count
			uq.files.Return(items...)
			continue
		}
		if err := uq.moveTo(items, q); err != nil {
			return err
		}
	}
	return nil
}

// moveTo moves files to the queue of a collector.
func (uq *unassignedQueue) moveTo(items []outbox.Item, to *queue) error {
	files, err := uq.env.outbox.Queue(to.name)
	if err != nil {
		uq.files.Return(items...)
		return err
	}
	move := uq.files.Move
	if to.ignoresPositions() {
		move = uq.files.Distribute
	}
	moved, left, err := move(uq.env.ctx, items, files)
	if errors.Is(err, spool.ErrInUse) && !uq.env.outbox.Ordered() {
		uq.inUse = append(uq.inUse, left...)
		uq.inUseErr = err
		left = nil
		err = nil
	}
	uq.files.Return(left...)
	files.Return(moved...)
	uq.uploader.attach(files)
	return err
}

// expire turns files older than MaxAge into dead letters. Any error is a disk error.
func (uq *unassignedQueue) expire() error {
	maxAge := uq.env.cfg.MaxAge
	for maxAge > 0 && uq.env.ctx.Err() == nil {
		if oldest := uq.files.AgedFrom(); oldest.IsZero() || time.Since(oldest) < maxAge {
			return nil
		}
		items, err := uq.files.Dequeue(uq.env.ctx, schedule.MaxBatchFiles)
		old := slices.DeleteFunc(slices.Clone(items), func(it outbox.Item) bool {
			return time.Since(it.AgedFrom) < maxAge || wasDelivered(uq.files, it)
		})
		uq.files.Return(without(items, old)...)
		reasons := slices.Repeat([]outbox.Reason{{
			Code:    codeMaxAge,
			Cluster: string(uq.cluster),
			Reason:  "older than max_age (" + maxAge.String() + "); no inbox of the cluster was available",
		}}, len(old))
		left, deadErr := uq.files.DeadLetter(uq.env.ctx, old, reasons)
		uq.env.events.deadLetters(uq.files.Name(), old, reasons, left)
		uq.files.Return(left...)
		if err = errors.Join(err, deadErr); err != nil || len(old) == 0 {
			return err
		}
	}
	return nil
}

// queueForUrgent returns the queue for a cluster's next urgent unassigned files and its capacity, or nil if they must wait.
func (u *Uploader) queueForUrgent(cluster fsm.ClusterName) (q *queue, capacity int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.router.pauseOf(cluster, "").OK() {
		return nil, 0
	}
	return u.router.chooseForUrgent(u.router.listed[cluster])
}

// queueForUnassigned returns the queue for a cluster's next unassigned files and its capacity, or nil if they must wait.
func (u *Uploader) queueForUnassigned(cluster fsm.ClusterName) (q *queue, capacity int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.router.pauseOf(cluster, "").OK() {
		return nil, 0
	}
	return u.router.chooseInModeOne(u.router.listed[cluster], max(1, u.router.unassigned[cluster].files.Len()), true)
}

// setUnassignedFault records the result of an unassigned queue's last round for the status.
func (u *Uploader) setUnassignedFault(uq *unassignedQueue, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	uq.fault = err
}

// wakeUnassigned wakes the unassigned queue of a cluster if it has files that a collector may take.
// Urgent files need no capacity.
func (u *Uploader) wakeUnassigned(cluster fsm.ClusterName, mayHaveCapacity bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	uq := u.router.unassigned[cluster]
	if uq == nil {
		return
	}
	mayFillQueue := mayHaveCapacity && !uq.files.Empty()
	if mayFillQueue || uq.files.HasUrgent() {
		await.Signal(uq.wake)
	}
}
