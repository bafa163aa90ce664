package delivery

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// The reasons in the history.
const (
	reasonFailureEnded = "a newer version or a resend has ended its failure"
	reasonSkipped      = "it was skipped, because the results of a newer version or a resend will replace its results"
)

// errOutdated is the result of a job that is skipped instead of sent. That is no failure and no attempt.
var errOutdated = errors.New("the job is outdated")

// outdatedJobs ends the jobs that a newer version or a resend has made outdated; see [outbox.Item.IsOutdated]. A failed job
// always ends, because its retry would undo the newer version. A waiting job ends only at a worker whose results replace
// each other. An ordered outbox ends no job. It is safe for concurrent use.
type outdatedJobs struct {
	env      *environment
	uploader *Uploader
	wake     chan struct{} // capacity 1: requested has risen

	requested, swept atomic.Uint64  // calls of request, and how many of them preceded the last sweep
	sweeping         longlock.Mutex // held during a sweep
	lastErr          string         // guarded by sweeping
}

// request makes a sweep due if a retained file may be outdated. It never blocks.
func (o *outdatedJobs) request(name string) {
	if o.env.outbox.MayBeOutdated(name) && !o.env.outbox.Ordered() {
		o.requested.Add(1)
		await.Signal(o.wake)
	}
}

// isDue reports whether a failure may be about to end.
func (o *outdatedJobs) isDue() bool { return o.swept.Load() < o.requested.Load() }

// loop sweeps after each change, and repeats a sweep that has left work.
func (o *outdatedJobs) loop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var backoff retry.Backoff
	for {
		select {
		case <-o.env.ctx.Done():
			return
		case <-o.wake:
		case <-o.env.outbox.OutdatedWake():
		case <-timer.C:
		}
		timer.Stop()
		if !o.env.outbox.HasSuccessors() && !o.isDue() {
			continue
		}
		began := time.Now()
		if isComplete := o.sweep(o.env.ctx); isComplete {
			backoff.Reset()
		} else {
			timer.Reset(backoff.Next(retry.Await))
		}
		await.Sleep(o.env.ctx, min(time.Since(began), time.Second)) // a steady flow of versions must not occupy a core
	}
}

// sweep ends the outdated jobs that have receipts or are dead letters. It reports whether none is left that could end.
func (o *outdatedJobs) sweep(ctx context.Context) (isComplete bool) {
	o.sweeping.Lock()
	defer o.sweeping.Unlock()
	defer o.swept.Store(o.requested.Load())
	if o.env.outbox.Ordered() {
		return true
	}
	var isLeft atomic.Bool
	mayBeOutdated := func(_ *holder, f *retainedFile) bool {
		mayEndEarly := f.job().State == job.Failed && o.env.cfg.IsCopied // see hasUncopiedSuccessor
		return mayEndEarly || o.env.outbox.MayBeOutdated(f.Name())
	}
	err := forEachCollector(selectJobs(o.uploader.allQueues(), mayBeOutdated), func(at *jobsAt) (firstErr error) {
		defer at.collector.followUps.store()
		for _, b := range at.batches {
			left, err := o.endRetained(ctx, at, b)
			firstErr = cmp.Or(firstErr, err)
			if left > 0 {
				isLeft.Store(true)
			}
		}
		return firstErr
	})
	err = errors.Join(err, o.endDeadLetters(ctx))
	o.report(err)
	return err == nil && !isLeft.Load()
}

// report logs an error once.
func (o *outdatedJobs) report(err error) {
	if err == nil || o.env.stopped(err) {
		o.lastErr = ""
		return
	}
	if err.Error() != o.lastErr {
		o.lastErr = err.Error()
		o.env.cfg.Logger.Warn("cannot remove outdated jobs, will retry", "err", err, "remedy", diskRemedy(o.env.outbox))
	}
}

func (o *outdatedJobs) isOutdated(it outbox.Item, cluster fsm.ClusterName) bool {
	return it.IsOutdated() || o.hasUncopiedSuccessor(it.Name, cluster)
}

// hasUncopiedSuccessor reports whether the backlog of a copied directory has a newer version of a file for a cluster.
func (o *outdatedJobs) hasUncopiedSuccessor(name string, cluster fsm.ClusterName) bool {
	if o.env.cfg.Inputs == nil {
		return false
	}
	size, exists := o.env.cfg.Inputs.UncopiedVersion(name)
	if !exists {
		return false
	}
	clusters, _ := o.uploader.routes().Rules.Clusters(name, size)
	return slices.Contains(clusters, cluster)
}

// endRetained ends the outdated files of a batch, and returns how many of them need another sweep.
func (o *outdatedJobs) endRetained(ctx context.Context, at *jobsAt, b *jobBatch) (left int, _ error) {
	b.files = slices.DeleteFunc(b.files, func(f *retainedFile) bool { return !o.isOutdated(b.itemOf(f), b.queue.cluster) })
	hasFailed := b.holder.failedAmong(b.files)
	failed := &jobBatch{queue: b.queue, holder: b.holder}
	unfinished := &jobBatch{queue: b.queue, holder: b.holder}
	for _, f := range b.files {
		if _, isFailed := hasFailed[f]; isFailed {
			failed.files = append(failed.files, f)
		} else {
			unfinished.files = append(unfinished.files, f)
		}
	}
	left, err := failed.endOutdated(ctx, reasonFailureEnded, func() []*retainedFile {
		gone := failed.discard(ctx, at, failed.files)
		if at.hasDeclined() { // the queue is about to forget the receipts
			return nil
		}
		return gone
	})
	if err != nil || len(unfinished.files) == 0 || !at.target.listed {
		return left, err
	}
	skips, askErr := o.env.skipsOutdated(ctx, at.collector)
	if askErr != nil { // the queue's condition reports a collector that fails
		return left + len(unfinished.files), nil
	}
	if !skips {
		return left, nil
	}
	running, err := unfinished.endOutdated(ctx, reasonSkipped, func() (gone []*retainedFile) {
		for i, report := range at.act(ctx, spool.JobCancel, unfinished.idsOf(unfinished.files)) {
			if isGone(report.State) {
				gone = append(gone, unfinished.files[i])
			}
		}
		return gone
	})
	return left + running, err
}

// endOutdated reserves the files of a batch, and drops the files that deleteAtHolder returns. It returns how many remain.
func (b *jobBatch) endOutdated(ctx context.Context, reason string, deleteAtHolder func() []*retainedFile) (left int, _ error) {
	selected := len(b.files)
	if selected == 0 || b.queue.reserve(b, false) != nil {
		return selected, nil
	}
	defer b.queue.endReservation(b)
	gone := deleteAtHolder()
	if len(gone) == 0 {
		return selected, nil
	}
	b.holder.to.followUps.store() // the holder must still delete its copies after a crash
	b.sort(gone)
	from := b.holder.from
	items := b.holder.reclaim(gone)
	stay, err := from.dropObsolete(ctx, items)
	from.files.Return(stay...)
	b.queue.env.cfg.Logger.Info("ended outdated jobs", "name", items[0].Name, "files", len(items)-len(stay), "reason", reason)
	from.events.record(history.Discarded, b.holder.to.name, without(items, stay), func(_ int, e *history.Event) {
		id, _ := spool.ParseID(e.ID) // record has formatted it
		e.ID = b.queue.idAt(b.holder.to, id).String()
		e.Superseded = true
		e.Reason = reason
	})
	return selected - len(gone) + len(stay), err
}

// endDeadLetters removes the outdated dead letters of jobs. Any other inbox may need each version, unless it is a mirror.
func (o *outdatedJobs) endDeadLetters(ctx context.Context) error {
	box := o.env.outbox
	hasJobs := map[string]bool{} // by queue
	for queue := range box.CountDead() {
		cluster, _, _ := outbox.CutQueueName(queue)
		hasJobs[queue] = o.uploader.clusterView(fsm.ClusterName(cluster)).hasJobs()
	}
	selects := func(e outbox.DeadEntry) bool { return hasJobs[e.Queue] && box.MayBeOutdated(e.Name) }
	var ended []outbox.Dead
	n, err := box.DeadLetters().RemoveObsolete(ctx, selects, func(d outbox.Dead) bool {
		isOutdated := d.IsOutdated()
		if isOutdated {
			ended = append(ended, d)
		}
		return isOutdated
	})
	for _, d := range ended[:n] {
		it := outbox.Item{ID: d.ID, Name: d.Name, Size: d.Size}
		o.env.events.record(history.Removed, d.Queue, []outbox.Item{it}, func(_ int, e *history.Event) {
			e.Reason = reasonFailureEnded
			e.Superseded = true
		})
	}
	return err
}

// endOutdatedFailures precedes an operator's retry, which may follow a new version at once.
func (u *Uploader) endOutdatedFailures(ctx context.Context) {
	if ctx, leave, err := u.enter(ctx); err == nil {
		defer leave()
		u.outdated.sweep(ctx)
	}
}

// FailedWithoutOriginal counts the failed jobs of a copied directory whose files were deleted or excluded since. Such a
// job stays, because the outbox may have the only copy.
func (u *Uploader) FailedWithoutOriginal() (jobs int) {
	inputs := u.cfg.Inputs
	if inputs == nil {
		return 0
	}
	hasFailed := func(_ *holder, f *retainedFile) bool { return f.job().State == job.Failed }
	for _, at := range selectJobs(u.allQueues(), hasFailed) {
		for _, b := range at.batches {
			for _, f := range b.files {
				if inputs.IsGone(f.Name()) {
					jobs++
				}
			}
		}
	}
	return jobs
}

// HasJobs reports whether some cluster that the rules can select is known to treat its files as jobs.
func (u *Uploader) HasJobs() bool {
	return slices.ContainsFunc(u.routes().Selectable(), func(name fsm.ClusterName) bool { return u.clusterView(name).hasJobs() })
}

// hasJobs reports whether the cluster is a pool, or is known to have an inbox that acknowledges processed files.
func (cl clusterView) hasJobs() bool {
	return cl.invitesWorkers || slices.ContainsFunc(cl.known, func(q *queue) bool { return q.failover.isProcessed() })
}

// skipsOutdated is [Config.SkipsOutdated] for the collector of a queue.
func (e *environment) skipsOutdated(ctx context.Context, q *queue) (bool, error) {
	if e.cfg.SkipsOutdated == nil {
		return false, nil
	}
	return e.cfg.SkipsOutdated(ctx, q.queryTarget().endpoint)
}

// isSkipped reports whether a file is an outdated job that needs no upload. If the collector may have the job already, the
// file is sent, and a sweep cancels it there.
func (r *request) isSkipped(f *file) bool {
	mayBeThere := f.inDoubt() || f.item.FromEarlierRun || f.item.Released
	if mayBeThere || r.InOrder || f.trial != nil {
		return false
	}
	if !r.env.outdated.isOutdated(f.item, r.from.cluster) {
		return false
	}
	skips, _ := r.env.skipsOutdated(r.env.ctx, r.to) // the upload reports a collector that fails
	return skips
}

func wasSkipped(err error) bool {
	return errors.Is(err, errOutdated) || errors.Is(err, loan.ErrWithdrawn)
}

// dropSkipped removes outdated jobs and withdrawn loans. It returns the files that are still in the queue because of a disk error.
func (d *queueDir) dropSkipped(ctx context.Context, files []*file) (kept []*file) {
	if len(files) == 0 {
		return nil
	}
	items := itemsOf(files)
	left, err := d.dropObsolete(ctx, items)
	d.setFault(opDropOutdated, err)
	dropped := without(items, left)
	d.events.record(history.Removed, d.name, dropped, func(i int, e *history.Event) {
		e.Reason = reasonSkipped
		if dropped[i].IsLent() {
			e.Reason = loan.ErrWithdrawn.Error()
		}
		e.Superseded = true
	})
	isLeft := idsOf(left)
	return slices.DeleteFunc(files, func(f *file) bool { return !isLeft[f.item.ID] })
}

// dropObsolete is [outbox.Queue.DropObsolete], and returns the items that the caller still owns.
func (d *queueDir) dropObsolete(ctx context.Context, items []outbox.Item) (left []outbox.Item, _ error) {
	errs, err := d.files.DropObsolete(context.WithoutCancel(ctx), items)
	return undropped(items, errs, err)
}
