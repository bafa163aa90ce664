package delivery

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// An operator cancels jobs with a withdrawal. A job that only changes its worker is recalled instead (recall.go).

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
