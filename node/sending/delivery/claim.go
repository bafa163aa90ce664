package delivery

import (
	"cmp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// claimLoop claims ready files into their recipients' queues. It sleeps while there is nothing to do.
func (u *Uploader) claimLoop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var backoff retry.Backoff
	for {
		select {
		case <-u.ctx.Done():
			return
		case <-u.outbox.Wake():
		case <-timer.C:
		}
		for more := true; more && u.acceptsWork(); {
			var err error
			if more, err = u.claimBatch(); err == nil || u.stopped(err) {
				u.claimErr.Store(nil)
				backoff.Reset()
				continue
			}
			u.claimErr.Store(&err)
			timer.Reset(backoff.Next(retry.Poll))
		}
	}
}

// claimBatch claims one batch and reports whether there may be more. After an error, more is false.
func (u *Uploader) claimBatch() (more bool, err error) {
	defer u.endClaim()
	more, err = u.outbox.Pick(u.ctx, schedule.MaxBatchFiles, u.admit)
	return more && err == nil, err
}

// admit chooses the queues for a file. The outbox calls it while it holds its own locks.
func (u *Uploader) admit(f intake.File) intake.File {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.router.admit(f)
}

// endClaim must follow every outbox call that uses admit. It clears the pending claims, and attaches
// the queues that have received their first files.
func (u *Uploader) endClaim() {
	u.mu.Lock()
	for _, q := range u.queues {
		q.clearPendingClaims()
	}
	u.mu.Unlock()
	u.attachAll()
}

// attachAll starts to empty every queue of the outbox.
func (u *Uploader) attachAll() {
	opened := u.outbox.QueuesOpened()
	u.mu.Lock()
	known := u.attached
	u.attached = max(known, opened)
	u.mu.Unlock()
	if opened > known {
		for _, files := range u.outbox.Queues() {
			u.attach(files)
		}
	}
}

// attach starts to empty one queue of the outbox, unless it is attached already.
func (u *Uploader) attach(files *outbox.Queue) {
	name, collector, _ := outbox.CutQueueName(files.Name())
	cluster := fsm.ClusterName(name)
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case files.IsDetached():
	case collector != "":
		q := u.queueLocked(cluster, fsm.CollectorID(collector))
		if !q.attached() && u.router.Table.InvitesWorkers(cluster) {
			u.assumeDepartedLocked(q, "")
		}
		q.attach(files)
	case u.router.unassigned[cluster] == nil && u.ctx.Err() == nil:
		uq := &unassignedQueue{
			env:      &u.environment,
			uploader: u,
			cluster:  cluster,
			pool:     u.poolLocked(cluster),
			files:    files,
			wake:     make(chan struct{}, 1),
		}
		u.router.unassigned[cluster] = uq
		u.wg.Go(uq.loop)
	}
}

// Enqueue is [outbox.Outbox.Enqueue]. It chooses the collectors of an unassigned file as it does for a new file.
func (u *Uploader) Enqueue(from disk.Dir, files []outbox.Staged) error {
	defer u.endClaim()
	for i, f := range files {
		files[i].To = u.resolveUnassigned(f)
	}
	return u.outbox.Enqueue(from, files)
}

func (u *Uploader) resolveUnassigned(f outbox.Staged) (resolved []intake.Recipient) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, to := range f.To {
		var chosen []intake.Recipient
		if cluster, collector, _ := outbox.CutQueueName(to.Queue); collector == "" {
			chosen, _ = u.router.recipientsIn(u.router.Table.Clusters[fsm.ClusterName(cluster)], f.Name)
		}
		if len(chosen) == 0 {
			resolved = append(resolved, to)
		} else {
			resolved = append(resolved, chosen...)
		}
	}
	slices.SortFunc(resolved, func(a, b intake.Recipient) int { return cmp.Compare(a.Queue, b.Queue) })
	return slices.CompactFunc(resolved, func(a, b intake.Recipient) bool { return a.Queue == b.Queue })
}
