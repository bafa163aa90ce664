package delivery

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Withdrawal selects the jobs that an operator cancels.
type Withdrawal struct {
	Cluster fsm.ClusterName
	Matches func(name string) bool
	Before  time.Time // files that are claimed later stay; zero for no limit
	DryRun  bool
	Running bool                   // the running attempts are terminated
	Selects func(outbox.Item) bool // narrows Matches, except in a dry run; may be nil, and must not block
	// GivesUp also drops the failed files that have no receipt. [FailedFiles.Remove] does not know of them.
	GivesUp bool
}

// Withdrawn is the result of a withdrawal, or what it would be. A file counts once for each of its queues.
type Withdrawn struct {
	Unsent  int // dropped from the queues
	Waiting int // dropped at their collectors
	// Deferred counts the files that the sender has dropped, and whose collectors have not responded yet.
	Deferred int
	Stopped  int // were running, and their consumers have been ordered to terminate them
	Running  int // stay retained until they finish, and their results have left
	Failed   int // stay retained, because they are dead letters
	Left     int // could not be dropped or stopped at their collectors
	// Notes explains Deferred and Left.
	Notes []message.Text
}

// withdrawer is one run of Withdraw.
type withdrawer struct {
	Withdrawal
	uploader *Uploader

	mu      sync.Mutex // guards the fields below while collectors are asked
	result  Withdrawn
	stopped map[*retainedFile]bool // they count once, although a later pass finds them in another state
}

// KnowsCluster reports whether the table has a cluster, or the outbox has a queue for it.
func (u *Uploader) KnowsCluster(name fsm.ClusterName) bool {
	_, isListed := u.routes().Table.Clusters[name]
	return isListed || len(u.handlesOf(name)) > 0
}

// Withdraw drops the selected files that no consumer has begun, or that await a retry: in the queues, and at the
// collectors that acknowledge processed files. After an error, the result counts the files so far.
func (u *Uploader) Withdraw(ctx context.Context, w Withdrawal) (Withdrawn, error) {
	ctx, leave, err := u.enter(ctx)
	if err != nil {
		return Withdrawn{}, err
	}
	defer leave()
	run := &withdrawer{Withdrawal: w, uploader: u, stopped: map[*retainedFile]bool{}}
	if w.DryRun {
		err = run.count(ctx)
	} else {
		err = run.drop(ctx)
	}
	return run.result, err
}

// handlesOf returns all queues of a cluster that have a directory, including the unassigned queue, sorted by name.
func (u *Uploader) handlesOf(cluster fsm.ClusterName) (handles []handle) {
	for _, files := range u.outbox.Queues() {
		if !strings.HasPrefix(files.Name(), outbox.QueueName(string(cluster), "")) {
			continue
		}
		if h, err := u.find(files.Name()); err == nil {
			handles = append(handles, h)
		}
	}
	slices.SortFunc(handles, func(a, b handle) int { return cmp.Compare(a.files.Name(), b.files.Name()) })
	return handles
}

func (w *withdrawer) count(ctx context.Context) error {
	err := w.uploader.outbox.EachUnconfirmed(outbox.QueueName(string(w.Cluster), ""), func(name string, isDead bool) {
		if !isDead && w.Matches(name) {
			w.result.Unsent++
		}
	})
	return errors.Join(err, w.withdrawRetained(ctx))
}

// drop suspends the whole cluster, so that no file escapes into a queue that is done already.
func (w *withdrawer) drop(ctx context.Context) error {
	handles := w.uploader.handlesOf(w.Cluster)
	var queues []*queue
	for _, h := range handles {
		h.suspend()
		defer h.resume()
		if h.queue != nil {
			h.queue.setChanging(true)
			defer h.queue.setChanging(false)
			queues = append(queues, h.queue)
		}
	}

	// 1. The workers lose their files at once, because an upload in flight may take long.
	if err := w.withdrawRetained(ctx); err != nil {
		return err
	}

	// 2. The requests and moves in flight end, and their files follow. This pass counts the files that stay.
	for _, q := range queues {
		if err := q.unload(ctx); err != nil {
			return err
		}
	}
	w.result.Running = 0
	w.result.Failed = 0
	w.result.Left = 0
	if err := w.withdrawRetained(ctx); err != nil {
		return err
	}

	// 3. The unsent files are dropped.
	asked := map[*queue]*jobsAt{}
	for _, h := range handles {
		if err := w.dropUnsent(ctx, h, asked); err != nil {
			return err
		}
	}
	for _, at := range asked {
		at.collector.followUps.store()
		w.noteFailure(at)
	}
	return nil
}

func (w *withdrawer) selects(it outbox.Item) bool {
	if w.Selects != nil && !w.Selects(it) {
		return false
	}
	return w.Matches(it.Name) && (w.Before.IsZero() || it.Since.Before(w.Before))
}

// withdrawRetained handles the files that have a receipt.
func (w *withdrawer) withdrawRetained(ctx context.Context) error {
	all := selectJobs(w.uploader.clusterView(w.Cluster).known, func(h *holder, f *retainedFile) bool {
		if !w.selects(h.from.files.ItemOf(&f.RetainedFile)) {
			return false
		}
		if f.state().State == spool.ProcessingFailed {
			w.result.Failed++
			return false
		}
		return true
	})
	return forEachCollector(all, func(at *jobsAt) error {
		defer at.collector.followUps.store()
		defer w.noteFailure(at)
		for _, b := range at.batches {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := w.withdrawBatch(ctx, at, b); err != nil {
				return err
			}
		}
		return nil
	})
}

func (w *withdrawer) withdrawBatch(ctx context.Context, at *jobsAt, b *jobBatch) error {
	if w.DryRun {
		w.classify(at, b.files, at.act(ctx, spool.JobExplain, b.idsOf(b.files)))
		return nil
	}
	if err := b.queue.reserve(b, true); err != nil {
		return err
	}
	defer b.queue.endReservation(b)
	jobs := at.actOrDefer(ctx, spool.JobCancel, b.idsOf(b.files))
	var running []*retainedFile
	for i, report := range jobs {
		if report.State == spool.ProcessingFailed && b.jobs[i].IsCancelled { // it was running, and the next query drops it
			jobs[i].State = spool.ProcessingRunning
		}
		if isInProgress(report.State) {
			running = append(running, b.files[i])
		}
	}
	b.change(running, job.Job.Cancel)
	for i, isStopped := range w.stop(ctx, at, b.idsOf(b.files), jobs) {
		if isStopped {
			w.recordStop(b.files[i])
		}
	}
	_, err := b.drop(ctx, w.classify(at, b.files, jobs))
	return err
}

// stop terminates the running attempts among jobs if the withdrawal includes them, and reports for each job whether it has
// done so. It must follow [spool.JobCancel], because a free slot would begin the next job.
func (w *withdrawer) stop(ctx context.Context, at *jobsAt, ids []spool.ID, jobs []spool.Job) (isStopped []bool) {
	isStopped = make([]bool, len(jobs))
	isRunning := func(j spool.Job) bool { return j.State == spool.ProcessingRunning }
	if !w.Running || !slices.ContainsFunc(jobs, isRunning) {
		return isStopped
	}
	stopping := newJobsAt(at.collector) // a collector that declines the action still cancels further batches
	reports := stopping.act(ctx, spool.JobStop, ids)
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, j := range jobs {
		switch {
		case !isRunning(j):
		case reports == nil && stopping.hasDeclined():
			w.noteLocked(message.Format("%s, so it cannot end a running job; stop the job there", stopping.problem()))
		case reports == nil:
			w.noteLocked(message.Format("%s, so its running jobs may finish; repeat the command", stopping.problem()))
		case isRunning(reports[i]):
			isStopped[i] = true
		default: // the attempt has just ended
			jobs[i] = reports[i]
		}
	}
	return isStopped
}

func (w *withdrawer) recordStop(f *retainedFile) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.stopped[f] {
		w.stopped[f] = true
		w.result.Stopped++
	}
}

// isInProgress reports whether a job is running, or has results that are on their way.
func isInProgress(state spool.ProcessingState) bool {
	return state == spool.ProcessingRunning || state == spool.ProcessingOutputPending
}

// classify counts files by the response of their holder, which is nil after a failure. It returns the files to drop.
func (w *withdrawer) classify(at *jobsAt, files []*retainedFile, jobs []spool.Job) (dropped []*retainedFile) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := &w.result
	if at.hasDeclined() {
		r.Left += len(files)
		return nil
	}
	if jobs == nil {
		r.Deferred += len(files)
		return files
	}
	for i, job := range jobs {
		isToStop := w.Running && job.State == spool.ProcessingRunning
		switch {
		case w.stopped[files[i]]: // the next query drops it
		case isToStop && w.DryRun:
			r.Stopped++
		case isToStop:
			r.Left++
		case isGone(job.State), w.DryRun && job.State == spool.ProcessingPending:
			r.Waiting++
			dropped = append(dropped, files[i])
		case isInProgress(job.State):
			r.Running++
		case job.State == spool.ProcessingFailed:
			r.Failed++
		case job.State == spool.ProcessingPending:
			r.Left++
			w.noteLocked(message.Format("%s keeps files between two attempts; repeat the command, unless `each` has --ordered there", at.name()))
		}
	}
	return dropped
}

// dropUnsent drops the selected files of a queue. asked has the collectors that were asked for files in doubt.
func (w *withdrawer) dropUnsent(ctx context.Context, h handle, asked map[*queue]*jobsAt) error {
	var stay []outbox.Item
	defer func() { h.files.Return(stay...) }()
	for {
		items, err := h.files.Dequeue(ctx, spool.MaxJobs)
		if err != nil || len(items) == 0 {
			stay = append(stay, items...)
			return err
		}
		var selected []outbox.Item
		for _, it := range items {
			if w.selects(it) {
				selected = append(selected, it)
			} else {
				stay = append(stay, it)
			}
		}
		begun, failed := w.discardInDoubt(ctx, h.queue, selected, asked)
		selected = slices.DeleteFunc(selected, func(it outbox.Item) bool {
			if failed[it.ID] {
				stay = append(stay, it)
			}
			return failed[it.ID]
		})
		w.result.Failed += len(failed)
		for i := range selected {
			selected[i].Released = false // it counts as discarded, even if it has had a receipt
		}
		dropped, left, err := w.uploader.dropItems(ctx, h.files, selected)
		w.result.Unsent += max(0, dropped-begun)
		stay = append(stay, left...)
		if err != nil {
			return err
		}
	}
}

// discardInDoubt has files without a receipt deleted wherever they may be, and counts those in progress. It returns their
// number, and which files have failed. After a restart, all files of a queue are such files until their receipts are recovered.
// q is nil for an unassigned queue.
func (w *withdrawer) discardInDoubt(
	ctx context.Context, q *queue, items []outbox.Item, asked map[*queue]*jobsAt,
) (begun int, failed map[spool.ID]bool) {
	if q == nil {
		return 0, nil
	}
	failed = map[spool.ID]bool{}
	for _, collector := range w.uploader.clusterView(w.Cluster).listed {
		var ids, ownIDs []spool.ID
		for _, it := range items {
			if mayBeAt(collector, q, it) {
				ownIDs = append(ownIDs, it.ID)
				ids = append(ids, q.idAt(collector, it.ID))
			}
		}
		if len(ids) == 0 {
			continue
		}
		at := cmp.Or(asked[collector], newJobsAt(collector))
		asked[collector] = at
		jobs := at.actOrDefer(ctx, spool.JobCancel, ids)
		isStopped := w.stop(ctx, at, ids, jobs)
		for i, report := range jobs {
			if isInProgress(report.State) {
				begun++
			}
			switch {
			case isStopped[i]:
				w.result.Stopped++
			case w.Running && report.State == spool.ProcessingRunning:
				w.result.Left++
			case isInProgress(report.State):
				w.result.Running++
			case report.State != spool.ProcessingFailed:
			case !w.GivesUp:
				failed[ownIDs[i]] = true
			default:
				collector.followUps.add(spool.JobDiscard, ids[i:i+1])
			}
		}
	}
	return begun, failed
}

// mayBeAt reports whether a collector may have a file of the queue q that has no receipt.
func mayBeAt(collector, q *queue, it outbox.Item) bool {
	f := newFile(it, time.Now())
	if collector == q {
		return it.Released || it.FromEarlierRun || f.inDoubt()
	}
	mayHaveMoved := it.Released || q.dir.files.MovedEarlier(it)
	return !it.Fixed && (mayHaveMoved || f.standIn.id == collector.id)
}

// noteFailure explains why a collector has not dropped its files, if it has not.
func (w *withdrawer) noteFailure(at *jobsAt) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case at.failure == nil:
	case at.hasDeclined():
		w.noteLocked(message.Format("%s lacks the option processed, so it keeps the files that it has", at.name()))
	case !at.target.listed:
		w.noteLocked(message.Format("%s has left the table; it drops its files if it returns", at.name()))
	default:
		w.noteLocked(message.Format("%s does not respond; it drops its files when it returns, "+
			"but a consumer other than `work` may begin some of them before that", at.name()))
	}
}

func (w *withdrawer) noteLocked(note message.Text) {
	isSame := func(other message.Text) bool { return other.String() == note.String() }
	if !slices.ContainsFunc(w.result.Notes, isSame) {
		w.result.Notes = append(w.result.Notes, note)
	}
}
