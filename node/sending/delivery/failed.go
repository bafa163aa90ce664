package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// reasonRetried is the reason of a move in the history.
const reasonRetried = "retried by an operator after it had failed at its consumer"

// FailedFile is a retained file that is a dead letter at its collector.
type FailedFile struct {
	ID        spool.ID
	Name      string
	Size      int64
	Cluster   fsm.ClusterName
	Collector fsm.CollectorID // has the dead letter
	spool.Failure
	At time.Time // when the file has failed, or else when it was queued
	// Note says why the error text is missing, or is nil.
	Note message.Text
}

// FailedFiles lists, retries and removes some of the retained files that have failed at their consumers. Its methods
// call their functions one at a time.
type FailedFiles struct {
	uploader *Uploader
	selects  outbox.DeadSelector

	mu    sync.Mutex // guards notes, and is held while a caller's function runs
	notes []message.Text
}

// FailedFiles returns the failed files that selects accepts. The queue of an entry is that of the file's holder.
func (u *Uploader) FailedFiles(selects outbox.DeadSelector) *FailedFiles {
	return &FailedFiles{uploader: u, selects: selects}
}

// resumeWait limits [Uploader.AwaitResumed], because a disk may hang.
const resumeWait = 10 * time.Second

// ErrResuming is returned while the failed jobs of an earlier run are incomplete.
var ErrResuming = errors.New("the outbox has not yet read all its jobs from the disk; try again")

// AwaitResumed waits until the uploader knows all jobs that had failed before its start.
func (u *Uploader) AwaitResumed(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, resumeWait, ErrResuming)
	defer cancel()
	for _, q := range u.allQueues() {
		if !q.attached() {
			continue
		}
		select {
		case <-q.resumed:
		case <-q.retired:
		case <-q.env.ctx.Done():
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Notes says what the changes so far have left undone at the collectors.
func (ff *FailedFiles) Notes() []message.Text {
	ff.mu.Lock()
	defer ff.mu.Unlock()
	return slices.Clone(ff.notes)
}

// Each asks the holders why the files have failed, and visits the files in any order. For a holder that does not
// respond, it uses the earlier responses.
func (ff *FailedFiles) Each(ctx context.Context, visit func(FailedFile) error) error {
	if err := ff.uploader.AwaitResumed(ctx); err != nil {
		return err
	}
	return forEachCollector(ff.selectJobs(), func(at *jobsAt) error {
		for _, b := range at.batches {
			files, whys := b.explain(ctx, at)
			for i, f := range files {
				ff.mu.Lock()
				err := visit(failedFile(at, b.itemOf(f), whys[i]))
				ff.mu.Unlock()
				if err != nil {
					return err
				}
			}
		}
		return ctx.Err()
	})
}

// Retry has the matching files processed again. The copy of a worker's file goes to any worker, and the dead letter is
// deleted. Any other inbox retries its dead letter, because order and routing keys bind the file to it.
func (ff *FailedFiles) Retry(ctx context.Context, match func(FailedFile) bool) error {
	ff.uploader.endOutdatedFailures(ctx)
	return ff.change(ctx, match, ff.retry, func(at *jobsAt) message.Text {
		if at.hasDeclined() {
			return message.Format("%s, so it keeps its dead letters of the retried files; do not retry them, but remove them with %s",
				at.problem(), message.RunAtCollector(at.collector.id, "dead rm", message.Choice("ID")).With("--yes"))
		}
		return keepsDeadLetters(at)
	})
}

// Remove deletes the matching files, and their dead letters.
func (ff *FailedFiles) Remove(ctx context.Context, match func(FailedFile) bool) error {
	return ff.change(ctx, match, ff.remove, keepsDeadLetters)
}

// GiveUp deletes all selected files without an operator's order. A lasting inbox therefore keeps its dead letter, which its
// own operator may retry. A worker of an invitation has no such operator.
func (ff *FailedFiles) GiveUp(ctx context.Context) error {
	giveUp := func(ctx context.Context, at *jobsAt, b *jobBatch, files []*retainedFile) (int, error) {
		if ff.uploader.routes().Table.InvitesWorkers(at.collector.cluster) {
			return ff.remove(ctx, at, b, files)
		}
		return b.drop(ctx, files)
	}
	return ff.change(ctx, func(FailedFile) bool { return true }, giveUp, keepsDeadLetters)
}

// Entries returns the selected files without a request to their holders. An entry names the queue that retains
// the file. isSettled has the files whose failure no operator of a collector can end.
func (ff *FailedFiles) Entries() (entries []outbox.DeadEntry, isSettled map[spool.ID]bool) {
	isSettled = map[spool.ID]bool{}
	for _, at := range ff.selectJobs() {
		for _, b := range at.batches {
			for f, j := range b.holder.failedAmong(b.files) {
				id := b.holder.idOf(f)
				entries = append(entries, outbox.DeadEntry{ID: id, Name: f.Name(), Queue: b.queue.name})
				isSettled[id] = j.IsSettled
			}
		}
	}
	return entries, isSettled
}

func keepsDeadLetters(at *jobsAt) message.Text {
	return message.Format("%s; it deletes its dead letters of these files when it returns", at.problem())
}

// selectJobs calls ff.selects for each failed file.
func (ff *FailedFiles) selectJobs() []*jobsAt {
	return selectJobs(ff.uploader.allQueues(), func(h *holder, f *retainedFile) bool {
		if f.state().State != spool.ProcessingFailed {
			return false
		}
		return ff.selects(outbox.DeadEntry{ID: h.idOf(f), Name: f.Name(), Queue: h.to.name})
	})
}

// failedChange applies a change to reserved files, and returns the number of files that it has changed.
type failedChange func(context.Context, *jobsAt, *jobBatch, []*retainedFile) (int, error)

// change continues after a failure. note describes a collector that has not followed the change.
func (ff *FailedFiles) change(ctx context.Context, match func(FailedFile) bool, apply failedChange, note func(*jobsAt) message.Text) error {
	ctx, leave, err := ff.uploader.enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	return forEachCollector(ff.selectJobs(), func(at *jobsAt) (firstErr error) {
		defer at.collector.followUps.store()
		changed := 0
		for _, b := range at.batches {
			n, err := ff.changeBatch(ctx, at, b, match, apply)
			changed += n
			firstErr = cmp.Or(firstErr, err)
		}
		if changed > 0 && at.failure != nil && at.target.listed {
			ff.mu.Lock()
			defer ff.mu.Unlock()
			ff.notes = append(ff.notes, note(at))
		}
		return firstErr
	})
}

func (ff *FailedFiles) changeBatch(
	ctx context.Context, at *jobsAt, b *jobBatch, match func(FailedFile) bool, apply failedChange,
) (int, error) {
	busyErr := b.queue.reserve(b, false)
	if busyErr == nil {
		defer b.queue.endReservation(b)
	}
	files, whys := b.explain(ctx, at)
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	var matching []*retainedFile
	ff.mu.Lock()
	for i, f := range files {
		if match(failedFile(at, b.itemOf(f), whys[i])) {
			matching = append(matching, f)
		}
	}
	ff.mu.Unlock()
	if len(matching) == 0 {
		return 0, nil
	}
	if busyErr != nil {
		return 0, busyErr
	}
	return apply(ctx, at, b, matching)
}

func (ff *FailedFiles) retry(ctx context.Context, at *jobsAt, b *jobBatch, files []*retainedFile) (int, error) {
	isOrdered := ff.uploader.outbox.Ordered()
	if !isOrdered && (at.target.isWorker || at.failure != nil || len(b.unsettled(files)) < len(files)) {
		return ff.sendAgain(ctx, at, b, files)
	}
	if err := b.recordRetries(files); err != nil { // the inbox asks for a job again if a result of it has failed
		return 0, err
	}
	if jobs := at.act(ctx, spool.JobRetry, b.idsOf(files)); jobs == nil {
		return 0, mustActThere(at, "dead retry")
	}
	b.change(files, func(j job.Job) job.Job { return j.Report(spool.Processing{State: spool.ProcessingPending}) })
	return len(files), nil
}

// sendAgain queues files under new ids. Their dead letters go only afterwards: a crash in between leaves a needless dead
// letter, whereas in the other order the sender would take the files for discarded.
func (ff *FailedFiles) sendAgain(ctx context.Context, at *jobsAt, b *jobBatch, files []*retainedFile) (int, error) {
	files, damageErr := b.intact(ctx, files)
	if len(files) == 0 {
		return 0, damageErr
	}
	if err := b.recordRetries(files); err != nil {
		return 0, err
	}
	var to fsm.CollectorID // any collector, if the cluster allows that
	if !ff.uploader.clusterView(b.queue.cluster).isModeOne || slices.ContainsFunc(files, (*retainedFile).Fixed) {
		to = b.queue.id
	}
	n, err := b.requeue(files, slices.Repeat([]*file{{duplicate: true}}, len(files)), to, reasonRetried)
	if err != nil { // any dead letter may be the only copy
		return n, err
	}
	b.discard(ctx, at, files)
	return n, damageErr
}

// recordRetries makes the next upload of each file a new run through the whole chain.
func (b *jobBatch) recordRetries(files []*retainedFile) error {
	items := make([]outbox.Item, len(files))
	for i, f := range files {
		items[i] = b.itemOf(f)
	}
	if err := b.holder.from.files.RecordRetries(items); err != nil {
		return fmt.Errorf("record the retry: %w", err)
	}
	return nil
}

func (ff *FailedFiles) remove(ctx context.Context, at *jobsAt, b *jobBatch, files []*retainedFile) (int, error) {
	gone := b.discard(ctx, at, files)
	if at.hasDeclined() {
		return 0, mustActThere(at, "dead rm")
	}
	n, err := b.drop(ctx, gone)
	if err != nil || n == len(files) {
		return n, err
	}
	return n, fmt.Errorf("%w: its inbox has retried it, or cannot find its dead letter", ErrNotChanged)
}

// discard has the holder delete its dead letters of reserved files, and returns the files that it has not kept.
// A settled job is normally deleted already, so the sender does not wait for that response.
func (b *jobBatch) discard(ctx context.Context, at *jobsAt, files []*retainedFile) (gone []*retainedFile) {
	unsettled := b.unsettled(files)
	if len(unsettled) < len(files) && at.target.listed {
		at.collector.followUps.add(spool.JobDiscard, b.idsOf(files))
	}
	var kept []*retainedFile
	for i, report := range at.actOrDefer(ctx, spool.JobDiscard, b.idsOf(unsettled)) {
		if !isGone(report.State) {
			kept = append(kept, unsettled[i])
		}
	}
	return slices.DeleteFunc(slices.Clone(files), func(f *retainedFile) bool { return slices.Contains(kept, f) })
}

// unsettled returns the reserved files among files whose holder still has a say.
func (b *jobBatch) unsettled(files []*retainedFile) (unsettled []*retainedFile) {
	for i, f := range b.files {
		if !b.jobs[i].IsSettled && slices.Contains(files, f) {
			unsettled = append(unsettled, f)
		}
	}
	return unsettled
}

// explanation says why and when a retained file has failed.
type explanation struct {
	storedFailure
	hasText   bool // the holder has stated the cause
	isSettled bool
	stage     string // see [job.Job.LaterStage]
}

// explain returns the files of a batch that are failed, with their failures. It asks the holder unless the job is settled,
// and otherwise uses the record.
func (b *jobBatch) explain(ctx context.Context, at *jobsAt) (failed []*retainedFile, whys []explanation) {
	jobs := b.holder.failedAmong(b.files)
	asked := slices.DeleteFunc(slices.Clone(b.files), func(f *retainedFile) bool { return jobs[f].State != job.Failed || jobs[f].IsSettled })
	reports := map[*retainedFile]spool.Job{}
	for i, report := range at.act(ctx, spool.JobExplain, b.idsOf(asked)) {
		reports[asked[i]] = report
	}
	for _, f := range b.files {
		j, isFailed := jobs[f]
		report, hasReport := reports[f]
		if hasChanged := hasReport && report.State != spool.ProcessingFailed; hasChanged {
			b.queue.queryBy(b.holder.to, time.Time{})
			if !b.holder.hasLostDeadLetter(f, report.State) { // an operator has acted at the inbox
				continue
			}
		}
		if !isFailed {
			continue
		}
		why := explanation{isSettled: j.IsSettled, stage: j.LaterStage()}
		if report.Failure.Code != "" {
			why.storedFailure = failureOf(j, report)
		} else if r := b.holder.from.jobRecordOf(b.itemOf(f)); r.Failure != nil && r.Holder == b.holder.to.id {
			why.storedFailure = *r.Failure
		}
		why.hasText = why.Cause != ""
		why.Code = cmp.Or(why.Code, string(spool.ProcessingUnknown))
		why.Cause = cmp.Or(why.Cause, j.Reason)
		failed = append(failed, f)
		whys = append(whys, why)
	}
	return failed, whys
}

// hasLostDeadLetter reports whether a job stays failed, although its holder has no record of it. It takes mu.
func (h *holder) hasLostDeadLetter(f *retainedFile, reported spool.ProcessingState) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return reported == spool.ProcessingUnknown && h.keepsFailure(f)
}

// failedAmong returns the jobs of those files that the holder still lists as failed. It takes mu.
func (h *holder) failedAmong(files []*retainedFile) map[*retainedFile]job.Job {
	h.mu.Lock()
	defer h.mu.Unlock()
	jobs := map[*retainedFile]job.Job{}
	for _, f := range files {
		if f.job().State == job.Failed && h.has(f) {
			jobs[f] = f.job()
		}
	}
	return jobs
}

// mustActThere returns the error for a change that needs a collector which has failed.
func mustActThere(at *jobsAt, command string) error {
	return message.Errorf("%w: %s; use %s",
		ErrNotChanged, at.problem(), message.RunAtCollector(at.collector.id, command, message.Choice("ID")))
}

func failedFile(at *jobsAt, it outbox.Item, why explanation) FailedFile {
	file := FailedFile{
		ID:        it.ID,
		Name:      it.Name,
		Size:      it.Size,
		Cluster:   at.collector.cluster,
		Collector: at.collector.id,
		Failure:   spool.Failure{Code: why.Code, Attempts: why.Attempts, Cause: why.Cause, Output: why.Output},
		At:        cmp.Or(why.At, it.Since).UTC(),
	}
	file.Stage = cmp.Or(why.stage, string(file.Cluster))
	switch {
	case why.hasText, why.isSettled && why.Attempts == 0:
	case why.isSettled:
		file.Note = message.Of("the log of a worker has the output of its command; a site gets that output only from `work --send-errors`")
	case at.hasDeclined():
		file.Note = message.Format("%s; %s shows the error texts", at.problem(), message.RunAtCollector(at.collector.id, "dead ls"))
	case at.failure != nil:
		file.Note = message.Format("%s, so the error texts are unknown", at.problem())
	case why.Attempts > 0:
		file.Note = message.Format("%s keeps its error texts, which may contain secrets; to see them, start `each` or `work` there with --send-errors", at.name())
	}
	return file
}

// EachFailedAtWorkers calls visit with the size of each retained file that is a dead letter at a worker of a cluster. It
// reports whether the cluster is known to have a worker. It never waits for the disk, and visit must not block.
func (u *Uploader) EachFailedAtWorkers(cluster fsm.ClusterName, visit func(size int64)) (hasWorkers bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, q := range u.queues {
		if q.cluster != cluster {
			continue
		}
		target := q.queryTarget()
		hasWorkers = hasWorkers || (target.listed && target.isWorker)
		q.retention.eachFailedAtWorkers(visit)
	}
	return hasWorkers
}

func (rt *retention) eachFailedAtWorkers(visit func(size int64)) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	for _, h := range rt.holders {
		if h.failed == 0 || !h.target.isWorker {
			continue
		}
		for _, f := range h.files {
			if f.state().State == spool.ProcessingFailed {
				visit(f.Size())
			}
		}
	}
}
