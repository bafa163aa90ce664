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

// Notes says what the changes so far have left undone at the collectors.
func (ff *FailedFiles) Notes() []message.Text {
	ff.mu.Lock()
	defer ff.mu.Unlock()
	return slices.Clone(ff.notes)
}

// Each asks the holders why the files have failed, and visits the files in any order. For a holder that does not
// respond, it uses the earlier responses.
func (ff *FailedFiles) Each(ctx context.Context, visit func(FailedFile) error) error {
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
	return ff.change(ctx, match, ff.retry, func(at *jobsAt) message.Text {
		if at.isOlder() {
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

func keepsDeadLetters(at *jobsAt) message.Text {
	return message.Format("%s; it deletes its dead letters of these files when it returns, unless this node restarts first", at.problem())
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
		changed := 0
		for _, b := range at.batches {
			n, err := ff.changeBatch(ctx, at, b, match, apply)
			changed += n
			firstErr = cmp.Or(firstErr, err)
		}
		if changed > 0 && at.failure != nil {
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
	release, busyErr := b.reserve(false)
	if busyErr == nil {
		defer release()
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
	if !isOrdered && (at.target.isWorker || at.failure != nil) {
		return ff.sendAgain(ctx, at, b, files)
	}
	if jobs := at.act(ctx, spool.JobRetry, b.idsOf(files)); jobs == nil {
		return 0, mustActThere(at, "dead retry")
	}
	b.setPending(files)
	return len(files), nil
}

// sendAgain queues files under new ids. Their dead letters go only afterwards: a crash in between leaves a needless dead
// letter, whereas in the other order the sender would take the files for discarded.
func (ff *FailedFiles) sendAgain(ctx context.Context, at *jobsAt, b *jobBatch, files []*retainedFile) (int, error) {
	files, damageErr := intactFiles(ctx, b, files)
	if len(files) == 0 {
		return 0, damageErr
	}
	u, from := ff.uploader, b.holder.from.files
	target, err := ff.queueForRetry(b.queue, files)
	if err != nil {
		return 0, err
	}
	ids := b.idsOf(files)
	items := b.reclaim(files)
	if err := from.RecordFirstIDs(items); err != nil {
		u.cfg.Logger.Warn("cannot record the ids of retried files, so they get new file ids", "queue", from.Name(), "err", err)
	}
	for i := range items {
		items[i].Note = &file{duplicate: true}
	}
	moved, left, err := u.events.move(context.WithoutCancel(ctx), from, target, items, reasonRetried)
	from.Return(left...)
	target.Return(moved...)
	u.attach(target)
	if len(moved) < len(items) { // any dead letter may be the only copy
		return len(moved), cmp.Or(err, errors.New("a file has vanished from its queue"))
	}
	if jobs := at.act(ctx, spool.JobDiscard, ids); jobs == nil && !at.isOlder() {
		at.collector.worker.discards.add(at.collector, ids)
	}
	return len(moved), damageErr
}

// queueForRetry returns the unassigned queue if any collector of the cluster may take the files, and otherwise
// their own queue.
func (ff *FailedFiles) queueForRetry(q *queue, files []*retainedFile) (*outbox.Queue, error) {
	isFixed := func(f *retainedFile) bool { return f.Fixed() }
	if !ff.uploader.clusterView(q.cluster).isModeOne || slices.ContainsFunc(files, isFixed) {
		return q.dir.files, nil
	}
	return ff.uploader.outbox.Queue(outbox.QueueName(string(q.cluster), ""))
}

// intactFiles returns the files whose copies match their receipts, and an error if there are others. The dead letter
// of any other file may be its only good copy.
func intactFiles(ctx context.Context, b *jobBatch, files []*retainedFile) (intact []*retainedFile, damageErr error) {
	for _, f := range files {
		_, release, err := b.queue.env.reader.open(ctx, b.holder.from.files, &file{item: b.itemOf(f)}, hashFirst)
		if release != nil {
			release()
		}
		if err != nil {
			damageErr = message.Errorf("%w: the sender's copy is missing or has changed; run %s", ErrNotChanged,
				message.RunAtCollector(b.holder.to.id, "dead retry", message.Choice("ID")))
			continue
		}
		intact = append(intact, f)
	}
	return intact, damageErr
}

func (ff *FailedFiles) remove(ctx context.Context, at *jobsAt, b *jobBatch, files []*retainedFile) (int, error) {
	ids := b.idsOf(files)
	jobs := at.act(ctx, spool.JobDiscard, ids)
	if at.isOlder() {
		return 0, mustActThere(at, "dead rm")
	}
	if jobs == nil {
		at.collector.worker.discards.add(at.collector, ids)
		return b.drop(ctx, at, files)
	}
	var gone []*retainedFile
	for i, f := range files {
		if isGone(jobs[i].State) {
			gone = append(gone, f)
		}
	}
	n, err := b.drop(ctx, at, gone)
	if err != nil || n == len(files) {
		return n, err
	}
	return n, fmt.Errorf("%w: its inbox has retried it, or cannot find its dead letter", ErrNotChanged)
}

// isGone reports whether a file with this state after [spool.JobDiscard] has left its inbox unprocessed.
func isGone(state spool.ProcessingState) bool {
	return state == spool.ProcessingUnknown || state == spool.ProcessingDiscarded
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
		Failure:   why.Failure,
		At:        cmp.Or(why.at, it.Since).UTC(),
	}
	switch {
	case why.hasText:
	case at.isOlder():
		file.Note = message.Format("%s; %s shows the error texts", at.problem(), message.RunAtCollector(at.collector.id, "dead ls"))
	case at.failure != nil:
		file.Note = message.Format("%s, so the error texts are unknown", at.problem())
	case why.Attempts > 0:
		file.Note = message.Format("%s keeps its error texts, which may contain secrets; to see them, start `each` there with --send-errors", at.name())
	}
	return file
}
