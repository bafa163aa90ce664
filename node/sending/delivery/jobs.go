package delivery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// A job is a retained file as an operator sees it. This file selects jobs, reserves them, and asks their holders.

// parallelCollectors limits the collectors that one request of an operator asks at a time.
const parallelCollectors = 64

var errQueueChanging = fmt.Errorf("%w: another command is moving or dropping the files of its queue; repeat this command", ErrNotChanged)

// jobsAt has the selected jobs of one collector. One goroutine uses it.
type jobsAt struct {
	collector *queue
	target    queryTarget
	batches   []*jobBatch
	failure   *link.Error // of the first request that has failed; no further request follows
}

// jobBatch has up to spool.MaxJobs files of one holder, oldest first.
type jobBatch struct {
	queue  *queue // retains the files
	holder *holder
	files  []*retainedFile
}

// selectJobs returns the retained files of some queues that selects accepts, by collector. selects runs under the mutex
// of a queue.
func selectJobs(queues []*queue, selects func(*holder, *retainedFile) bool) []*jobsAt {
	byCollector := map[*queue]*jobsAt{}
	for _, q := range queues {
		for _, b := range selectBatches(q, selects) {
			to := b.holder.to
			if byCollector[to] == nil {
				byCollector[to] = newJobsAt(to)
			}
			byCollector[to].batches = append(byCollector[to].batches, b)
		}
	}
	return slices.Collect(maps.Values(byCollector))
}

func selectBatches(q *queue, selects func(*holder, *retainedFile) bool) (batches []*jobBatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, h := range q.retention.holders {
		var selected []*retainedFile
		for _, f := range h.files {
			if !f.state().State.Final() && selects(h, f) {
				selected = append(selected, f)
			}
		}
		for files := range slices.Chunk(selected, spool.MaxJobs) {
			batches = append(batches, &jobBatch{queue: q, holder: h, files: files})
		}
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
// now or earlier. An operator asks, so pauses and send windows do not apply.
func (at *jobsAt) act(ctx context.Context, action spool.WorkerAction, ids []spool.ID) []spool.Job {
	if at.failure != nil || len(ids) == 0 {
		return nil
	}
	report, err := at.target.link.Act(ctx, string(at.collector.cluster), action, keysOf(ids))
	if err != nil {
		at.failure = link.ErrorOf(err)
		return nil
	}
	return report.Jobs
}

// isOlder reports whether the collector has declined an action.
func (at *jobsAt) isOlder() bool {
	return at.failure != nil && at.failure.Code == link.CodeNotAcknowledged
}

func (at *jobsAt) name() message.Text {
	return message.Collector(at.collector.id, at.collector.env.nodeName(at.target.node))
}

// problem says why the collector has not acted. A request must have failed.
func (at *jobsAt) problem() message.Text {
	if at.isOlder() {
		return message.Format("%s runs version 0.10.0 or earlier", at.name())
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

// reserve keeps moves, queries and other operators away from the files until release is called. It omits the files that
// have left the holder or are reserved. isOwnChange says that the caller has suspended the queue.
func (b *jobBatch) reserve(isOwnChange bool) (release func(), err error) {
	q, h := b.queue, b.holder
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.order.changing && !isOwnChange {
		return nil, errQueueChanging
	}
	mayForget := h.distrust != "" && !isOwnChange // the loop may be about to release the files
	b.files = slices.DeleteFunc(b.files, func(f *retainedFile) bool {
		return mayForget || f.isMoving || f.state().State.Final() || !h.has(f)
	})
	for _, f := range b.files {
		f.isMoving = true
	}
	h.moving += len(b.files)
	q.loaded += len(b.files)
	return b.release, nil
}

// release ends the reservation. A file that has left stays marked, so that the response to an earlier query skips it.
func (b *jobBatch) release() {
	q, h := b.queue, b.holder
	q.mu.Lock()
	for _, f := range b.files {
		f.isMoving = !h.has(f)
	}
	h.moving -= len(b.files)
	finished := h.takeFinished() // in an ordered queue, they have waited behind the files that have left
	q.loaded += len(finished) - len(b.files)
	await.Signal(q.wake)
	q.mu.Unlock()
	q.removeFinished(finished)
}

// reclaim takes reserved files from their holder, and returns their items. The caller owns them.
func (b *jobBatch) reclaim(files []*retainedFile) []outbox.Item {
	b.queue.mu.Lock()
	b.holder.removeAll(files)
	b.queue.mu.Unlock()
	retained := make([]*outbox.RetainedFile, len(files))
	for i, f := range files {
		retained[i] = &f.RetainedFile
	}
	return b.holder.from.files.Reclaim(retained)
}

// drop deletes reserved files, and returns how many it has deleted. The others are sent again.
func (b *jobBatch) drop(ctx context.Context, at *jobsAt, files []*retainedFile) (int, error) {
	if len(files) == 0 {
		return 0, nil
	}
	from := b.holder.from.files
	items := b.reclaim(files)
	errs, err := from.Drop(context.WithoutCancel(ctx), items)
	var changes []stateChange
	for i, f := range files {
		if err != nil || errs[i] != nil {
			from.Return(items[i])
		} else {
			changes = append(changes, stateChange{f, spool.Processing{State: spool.ProcessingDiscarded}})
		}
	}
	b.queue.env.events.outcomes(&query{holder: b.holder, target: at.target}, changes)
	return len(changes), errors.Join(append(errs, err)...)
}

// setPending records that reserved files are back in their inbox, and makes a query due.
func (b *jobBatch) setPending(files []*retainedFile) {
	b.queue.mu.Lock()
	defer b.queue.mu.Unlock()
	for _, f := range files {
		b.holder.setState(f, spool.Processing{State: spool.ProcessingPending})
	}
	b.holder.query = nil // its response may be older than the retry
	b.holder.backoff.Reset()
	b.holder.queryAt = time.Now()
}

// enter makes Close cancel and await an operator's request. The caller must call leave.
func (u *Uploader) enter(ctx context.Context) (_ context.Context, leave func(), err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.ctx.Err() != nil {
		return nil, nil, spool.ErrClosed
	}
	u.wg.Add(1)
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(u.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
		u.wg.Done()
	}, nil
}

func (u *Uploader) allQueues() []*queue {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Collect(maps.Values(u.queues))
}
