package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// A job is a retained file as an operator sees it. This file selects jobs, reserves them, and asks their holders.

// parallelCollectors limits the collectors that one request of an operator asks at a time.
const parallelCollectors = 64

var errVanished = errors.New("a file has vanished from its queue")

var errQueueChanging = fmt.Errorf("%w: another command is moving or dropping the files of its queue; repeat this command", ErrNotChanged)

// jobsAt has the selected jobs of one collector. One goroutine uses it.
type jobsAt struct {
	collector *queue
	target    queryTarget
	batches   []*jobBatch
	failure   *link.Error // of the first request that has failed; no further request follows
}

// jobBatch has some files of one holder, oldest first.
type jobBatch struct {
	queue  *queue // retains the files
	holder *holder
	files  []*retainedFile
	jobs   []job.Job // of the files when they were reserved
}

// selectJobs returns the retained files of some queues that selects accepts, by collector. selects runs under the mutex
// of a queue.
func selectJobs(queues []*queue, selects func(*holder, *retainedFile) bool) []*jobsAt {
	byCollector := map[*queue]*jobsAt{}
	for _, q := range queues {
		for _, b := range q.selectBatches(selects) {
			to := b.holder.to
			if byCollector[to] == nil {
				byCollector[to] = newJobsAt(to)
			}
			byCollector[to].batches = append(byCollector[to].batches, b)
		}
	}
	return slices.Collect(maps.Values(byCollector))
}

func (q *queue) selectBatches(selects func(*holder, *retainedFile) bool) (batches []*jobBatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, h := range q.retention.holders {
		batches = append(batches, q.batchesLocked(h, h.files, func(f *retainedFile) bool { return selects(h, f) })...)
	}
	return batches
}

// selectAmong is like selectBatches for some files of one holder.
func (q *queue) selectAmong(h *holder, files []*retainedFile, selects func(*retainedFile) bool) []*jobBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.batchesLocked(h, files, selects)
}

func (q *queue) batchesLocked(h *holder, files []*retainedFile, selects func(*retainedFile) bool) (batches []*jobBatch) {
	var selected []*retainedFile
	for _, f := range files {
		if !f.state().State.Final() && selects(f) {
			selected = append(selected, f)
		}
	}
	for files := range slices.Chunk(selected, spool.MaxJobs) {
		batches = append(batches, &jobBatch{queue: q, holder: h, files: files})
	}
	return batches
}

// forEachCollector calls do concurrently, so that silent collectors do not add up their timeouts.
func forEachCollector(all []*jobsAt, do func(*jobsAt) error) error {
	errs := make([]error, len(all))
	var group errgroup.Group
	group.SetLimit(parallelCollectors)
	for i, at := range all {
		group.Go(func() error {
			errs[i] = do(at)
			return nil
		})
	}
	_ = group.Wait() // always nil
	return errors.Join(errs...)
}

func newJobsAt(collector *queue) *jobsAt {
	at := &jobsAt{collector: collector, target: collector.queryTarget()}
	if !at.target.listed {
		at.failure = &link.Error{Outcome: link.Refused, Code: link.CodeUnreachable, Detail: "it has left the table"}
	}
	return at
}

// act applies an action to the files that the collector knows by these ids. It returns nil if the collector has failed,
// now or earlier. Pauses and send windows do not apply.
func (at *jobsAt) act(ctx context.Context, action spool.WorkerAction, ids []spool.ID) (jobs []spool.Job) {
	if at.failure != nil {
		return nil
	}
	for part := range slices.Chunk(ids, spool.MaxJobs) {
		reports, err := at.target.link.Act(ctx, string(at.collector.cluster), action, keysOf(part))
		if err != nil {
			at.failure = link.ErrorOf(err)
			return nil
		}
		jobs = append(jobs, reports...)
	}
	return jobs
}

// actOrDefer is act for an action that deletes files. A collector that does not respond deletes them when it returns.
// The caller should then store its follow-ups.
func (at *jobsAt) actOrDefer(ctx context.Context, action spool.WorkerAction, ids []spool.ID) []spool.Job {
	jobs := at.act(ctx, action, ids)
	if len(jobs) < len(ids) && !at.hasDeclined() {
		at.collector.followUps.add(spool.JobDiscard, ids)
	}
	return jobs
}

// hasDeclined reports whether the collector has declined an action, because it no longer acknowledges processed files.
func (at *jobsAt) hasDeclined() bool {
	return at.failure != nil && at.failure.Code == link.CodeNotAcknowledged
}

func (at *jobsAt) name() message.Text {
	return message.Collector(at.collector.id, at.collector.env.nodeName(at.target.node))
}

// problem says why the collector has not acted. A request must have failed.
func (at *jobsAt) problem() message.Text {
	if at.hasDeclined() {
		return message.Format("%s lacks the option `processed`", at.name())
	}
	return message.Format("%s does not respond (%s)", at.name(), at.failure.Cause())
}

// idsOf returns the ids under which the holder knows files.
func (b *jobBatch) idsOf(files []*retainedFile) []spool.ID {
	ids := make([]spool.ID, len(files))
	for i, f := range files {
		ids[i] = b.queue.idAt(b.holder.to, b.holder.idOf(f))
	}
	return ids
}

func (b *jobBatch) itemOf(f *retainedFile) outbox.Item {
	return b.holder.from.files.ItemOf(&f.RetainedFile)
}

// reserve keeps recalls, queries and operators away from the files of a batch until endReservation. It omits the files that
// have left the holder or are reserved. isOwnChange says that the caller has suspended the queue.
func (q *queue) reserve(b *jobBatch, isOwnChange bool) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.reserveLocked(b, isOwnChange)
}

// reserveLocked counts the files as loaded, so that an operator's change of the whole queue waits for them.
func (q *queue) reserveLocked(b *jobBatch, isOwnChange bool) error {
	if q.order.changing && !isOwnChange {
		return errQueueChanging
	}
	h := b.holder
	mayForget := h.distrust != "" && !isOwnChange // the loop may be about to release the files
	b.files = slices.DeleteFunc(b.files, func(f *retainedFile) bool {
		return mayForget || f.isReserved || f.state().State.Final() || !h.has(f)
	})
	b.jobs = make([]job.Job, len(b.files))
	for i, f := range b.files {
		f.isReserved = true
		b.jobs[i] = f.job()
	}
	h.moving += len(b.files)
	q.loaded += len(b.files)
	return nil
}

// endReservation ends a reservation. A file that has left stays marked, so that the response to an earlier query skips it.
func (q *queue) endReservation(b *jobBatch) {
	h := b.holder
	q.mu.Lock()
	for _, f := range b.files {
		f.isReserved = !h.has(f)
	}
	h.moving -= len(b.files)
	finished := h.takeFinished() // in an ordered queue, they have waited behind the files that have left
	q.loaded += len(finished) - len(b.files)
	await.Signal(q.wake)
	q.mu.Unlock()
	q.removeFinished(finished)
}

// reclaim takes reserved files from the holder, and returns their items. The caller owns them. It takes mu.
func (h *holder) reclaim(files []*retainedFile) []outbox.Item {
	h.mu.Lock()
	h.removeAll(files)
	h.mu.Unlock()
	retained := make([]*outbox.RetainedFile, len(files))
	for i, f := range files {
		retained[i] = &f.RetainedFile
	}
	return h.from.files.Reclaim(retained)
}

// requeue is [queue.requeue] for reserved files, which keep their file ids. notes has the state with which each file
// continues. A file that does not move waits in its queue, and the error is then not nil.
func (b *jobBatch) requeue(files []*retainedFile, notes []*file, to fsm.CollectorID, reason string) (int, error) {
	q := b.queue
	items := b.holder.reclaim(files)
	q.dir.keepFileIDs(items)
	for i := range items {
		items[i].Note = notes[i]
	}
	n, left, err := q.requeue(context.WithoutCancel(q.env.ctx), items, to, reason)
	q.dir.files.Return(left...)
	if n < len(items) {
		return n, cmp.Or(err, errVanished)
	}
	return n, nil
}

// intact returns the files whose copies match their receipts, and an error if there are others. The holder may have the
// only good copy of such a file.
func (b *jobBatch) intact(ctx context.Context, files []*retainedFile) (intact []*retainedFile, damageErr error) {
	for _, f := range files {
		if b.queue.isIntact(ctx, b.itemOf(f)) {
			intact = append(intact, f)
		}
	}
	if len(intact) == len(files) {
		return intact, nil
	}
	return intact, message.Errorf("%w: the sender's copy is missing or has changed; run %s", ErrNotChanged,
		message.RunAtCollector(b.holder.to.id, "dead retry", message.Choice("ID")))
}

// isIntact reads a file of the queue, and compares it with its seal or its receipt.
func (q *queue) isIntact(ctx context.Context, it outbox.Item) bool {
	_, release, err := q.env.reader.open(ctx, q.dir.files, &file{item: it}, hashFirst)
	if release != nil {
		release()
	}
	return err == nil
}

// drop deletes reserved files, and returns how many it has deleted. The others are sent again.
func (b *jobBatch) drop(ctx context.Context, files []*retainedFile) (int, error) {
	if len(files) == 0 {
		return 0, nil
	}
	from := b.holder.from.files
	b.sort(files)
	items := b.holder.reclaim(files)
	errs, err := from.Drop(context.WithoutCancel(ctx), items)
	var changes []stateChange
	for i, f := range files {
		if err != nil || errs[i] != nil {
			from.Return(items[i])
		} else {
			changes = append(changes, stateChange{f, spool.Processing{State: spool.ProcessingDiscarded}})
		}
	}
	b.recordOutcomes(changes)
	return len(changes), errors.Join(append(errs, err)...)
}

func (b *jobBatch) sort(files []*retainedFile) {
	h := b.holder
	slices.SortFunc(files, func(x, y *retainedFile) int { return h.from.files.Compare(h.idOf(x), h.idOf(y)) })
}

// recordOutcomes writes the outcomes that no query has found to the history.
func (b *jobBatch) recordOutcomes(changes []stateChange) {
	if len(changes) > 0 {
		b.queue.env.events.outcomes(&query{holder: b.holder, target: b.holder.to.queryTarget()}, changes)
	}
}

// change applies an operator's event to some reserved files, stores their records, and makes a query due.
func (b *jobBatch) change(files []*retainedFile, event func(job.Job) job.Job) {
	if len(files) == 0 {
		return
	}
	var changes []jobChange
	for i, f := range b.files {
		if slices.Contains(files, f) {
			changes = append(changes, jobChange{file: f, from: b.jobs[i], to: event(b.jobs[i])})
		}
	}
	if b.holder.to.worker.isWorker() {
		_ = b.recordJobs(changes) // logged
	}
	b.holder.apply(changes)
}

// apply changes the jobs of reserved files, and makes a query due. It takes mu.
func (h *holder) apply(changes []jobChange) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range changes {
		h.setJob(c.file, c.to)
	}
	h.query = nil // its response may be older than the change
	h.backoff.Reset()
	h.queryAt = time.Now()
}

// isInProgress reports whether a job is running, or has results that are on their way.
func isInProgress(state spool.ProcessingState) bool {
	return state == spool.ProcessingRunning || state == spool.ProcessingOutputPending
}

// isGone reports whether a file with this state after [spool.JobDiscard] has left its inbox unprocessed.
func isGone(state spool.ProcessingState) bool {
	return state == spool.ProcessingUnknown || state == spool.ProcessingDiscarded
}
