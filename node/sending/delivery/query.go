package delivery

import (
	"context"
	"errors"
	"math/bits"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// A holder is asked in rounds. The first query of a round is a sample of its files. Each further query follows
// at once, and asks for the neighbors of the files whose state has just changed. The round ends when nothing
// changes. Its cost therefore depends on the consumer's progress, and not on the number of retained files.

const (
	// The number of evenly spaced files in a sample. Up to 68 files near the ends of the lists come on top. A
	// distant holder's failed files have a larger sample, because an operator may retry any of them.
	nearSample          = link.MaxAsk - 68
	distantSample       = 64
	distantFailedSample = 256
	// neighborsPerChange is how many later files a query asks for, per file whose state has changed.
	neighborsPerChange = 4
	// retriesAfterReturn covers about 20 s, in which a collector that the table lists may not be listening yet.
	retriesAfterReturn = 8
	// workerQueryFactor is how much more often a near worker is asked. If it is lost, the files that it has finished
	// since the last query run again.
	workerQueryFactor = 4
	// maxFinishBatch limits the files that are removed together. An ordered queue can finish all its files at once.
	maxFinishBatch = link.MaxAsk
)

// query asks a holder for the states of some files. It runs in its own goroutine.
type query struct {
	holder   *holder
	target   queryTarget
	files    []*retainedFile             // oldest first
	examined map[*retainedFile]jobChange // see queue.examine
	// follow sends the query as a part of the pool's request to the worker. It is nil for a query of its own.
	follow func(keys []string) ([]spool.Processing, error)
}

// stateChange is a new state of a retained file.
type stateChange struct {
	file *retainedFile
	to   spool.Processing
}

// startQueryLocked starts a query to a holder if one is due.
func (q *queue) startQueryLocked(h *holder, now time.Time) {
	if !q.mayAskLocked(q.env.period.Load()) || h.isFollowed() {
		return
	}
	if qu := h.beginQuery(now); qu != nil {
		q.env.spawn(func() { q.runQuery(qu) })
	}
}

// beginHeldQuery returns the query that the pool's next request to the queue's worker includes, or nil. It also shortens
// the hold of that request, so that the response comes when the query is due. The caller must run the query.
func (q *queue) beginHeldQuery(maxHold time.Duration) (qu *query, hold time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.IndexFunc(q.retention.holders, func(h *holder) bool { return !h.isStandIn && len(h.files) > h.settled })
	if i < 0 || !q.mayAskLocked(q.env.period.Load()) {
		return nil, maxHold
	}
	h := q.retention.holders[i]
	now := time.Now()
	if len(h.changed) > 0 {
		if qu := h.beginQuery(now); qu != nil {
			return qu, 0
		}
	}
	if !h.mayQuery() {
		return nil, min(maxHold, minOutcomePause)
	}
	if pause := h.askedAt.Add(minOutcomePause).Sub(now); pause > 0 {
		return nil, min(maxHold, pause)
	}
	return h.queryFor(h.sample()), min(maxHold, max(0, h.queryAt.Sub(now)))
}

// runQuery sends a query and acts on the response.
func (q *queue) runQuery(qu *query) {
	h := qu.holder
	states, err := q.ask(qu)

	q.mu.Lock()
	now := time.Now()
	changes, finished := h.applyResponse(qu, states, err, now)
	q.countOutcomesLocked(changes, now)
	q.loaded += len(finished)
	q.mu.Unlock()

	q.env.events.outcomes(qu, changes)
	q.removeFinished(finished)
	q.followJobs(qu)
	if len(finished) > 0 && h.isStandIn {
		q.standIns.settleIfEmpty(h.to)
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	h.querying = false
	await.Signal(q.wake)
}

// ask sends a query, and the requests for jobs that belong to it.
func (q *queue) ask(qu *query) ([]spool.Processing, error) {
	if err := q.dropCancelled(qu); err != nil {
		return nil, err
	}
	states, err := q.send(qu)
	if err != nil {
		return nil, err
	}
	q.recordRetriesThere(qu, states)
	qu.examined, err = q.examine(qu, states)
	return states, err
}

func (q *queue) send(qu *query) ([]spool.Processing, error) {
	if qu.follow != nil {
		states, err := qu.follow(qu.keys())
		if isNoWorker := err != nil && link.ErrorOf(err).Code == link.CodeNotAcknowledged; !isNoWorker {
			return states, err
		}
	}
	return qu.target.link.Ask(q.env.ctx, string(q.cluster), qu.keys())
}

// removeFinished deletes or archives retained files. It continues while the uploader stops, as after a final receipt.
func (q *queue) removeFinished(finished []*retainedFile) {
	for batch := range slices.Chunk(finished, maxFinishBatch) {
		files := make([]*file, len(batch))
		for i, f := range batch {
			files[i] = &file{item: q.dir.files.ItemOf(&f.RetainedFile), outcome: f.state().State}
			files[i].item.IsDiscarded = files[i].outcome == spool.ProcessingDiscarded
		}
		q.removeDelivered(context.WithoutCancel(q.env.ctx), files)
	}
}

// keys returns the idempotency keys of the query's files.
func (qu *query) keys() []string {
	keys := make([]string, len(qu.files))
	for i, f := range qu.files {
		keys[i] = qu.holder.keyOf(f)
	}
	return keys
}

// mayQuery reports whether the holder allows a query at queryAt: its receipts are valid, and its last query has ended.
// The collector's health does not matter, because a queue that is full has no file for a trial request.
func (h *holder) mayQuery() bool {
	hasValidReceipts := len(h.files) > h.settled && h.distrust == ""
	return hasValidReceipts && !h.querying && h.target.acceptsQueries()
}

// beginQuery returns the query that is due, or nil. The caller must run it.
func (h *holder) beginQuery(now time.Time) *query {
	if !h.mayQuery() || now.Before(h.queryAt) {
		return nil
	}
	var files []*retainedFile
	if len(h.changed) == 0 {
		files = h.sample()
	} else {
		files = h.neighbors()
		h.changed = nil
		if len(files) == 0 {
			h.queryAt = now.Add(h.nextPause())
			return nil
		}
	}
	return h.queryFor(files)
}

func (h *holder) queryFor(files []*retainedFile) *query {
	h.query = &query{holder: h, target: h.target, files: files}
	h.querying = true
	return h.query
}

// nextPause returns the time until the next round.
func (h *holder) nextPause() time.Duration {
	pause := h.backOff()
	isAwaited := h.env.followers.Load() > 0 && h.failure == nil
	switch {
	case h.target.isWorker && h.target.isDraining && h.failure == nil && len(h.files) > h.failed:
		return min(pause, drainingPause)
	case !isAwaited:
		return pause
	case h.target.link.Path().Near:
		return min(pause, followedNearPause)
	}
	return min(pause, followedDistantPause)
}

// backOff is nextPause while no operator waits.
func (h *holder) backOff() time.Duration {
	near := h.target.link.Path().Near
	e := h.failure
	isUnreachable := e != nil && e.Code == link.CodeUnreachable
	switch {
	case isUnreachable && (near || e.Cost == link.CostNone):
		return h.backoff.Next(retry.Poll) // it may return with an empty inbox
	case e != nil && h.quickRetries > 0:
		h.quickRetries--
		return h.backoff.Next(retry.Unavailable)
	case near && h.target.isWorker && len(h.files) > h.failed:
		return h.backoff.Next(retry.Await) / workerQueryFactor
	case near, h.target.isWorker && e == nil && len(h.files) > h.failed:
		return h.backoff.Next(retry.Await)
	}
	return h.backoff.Next(retry.AwaitMetered)
}

// sample starts a round and returns its first files. Pending and failed files are sampled separately, so that
// thousands of dead letters do not hide the few files that the consumer is working on.
func (h *holder) sample() (files []*retainedFile) {
	pending := sampler{files: len(h.files) - h.behind - h.failed, size: distantSample}
	failed := sampler{files: h.failed - h.settled, size: distantFailedSample}
	if h.target.link.Path().Near {
		pending.size = nearSample - min(failed.files, nearSample/2)
		failed.size = nearSample - min(pending.files, pending.size)
	}
	h.round++
	for _, f := range h.files {
		if f.job().IsSettled {
			continue
		}
		group := &pending
		if state := f.state().State; state == spool.ProcessingFailed {
			group = &failed
		} else if state.Final() {
			continue
		}
		if sampled := group.next(h.round); sampled {
			files = append(files, f)
			f.round = h.round
		}
	}
	return files
}

// sampler selects up to size evenly spaced files of a list, and further files near both ends. A consumer usually
// works on the oldest files, or keeps up with the newest. Successive rounds cover all files.
type sampler struct{ files, size, index int }

// next reports whether the round's sample includes the next file of the list.
func (s *sampler) next(round uint32) bool {
	i := s.index
	stride := (s.files + s.size - 1) / s.size
	s.index++
	return i%stride == int(round%uint32(stride)) || isPowerOfTwo(i+1) || isPowerOfTwo(s.files-i)
}

func isPowerOfTwo(n int) bool { return bits.OnesCount(uint(n)) == 1 }

// neighbors returns the files of a round's next query: some before the first file whose state has changed, and some
// after each such file. It skips the files that the round has asked for. Files that were retained during the round
// wait for the next, so that a steady flow of files does not cause a steady flow of queries.
func (h *holder) neighbors() (files []*retainedFile) {
	add := func(f *retainedFile) {
		if f.round != h.round && !f.state().State.Final() && !f.job().IsSettled {
			files = append(files, f)
			f.round = h.round
		}
	}
	next, _ := h.search(h.idOf(h.changed[0]))
	for i := next - 1; i >= 0 && len(files) < min(2*len(h.changed), link.MaxAsk/4); i-- {
		add(h.files[i])
	}
	slices.Reverse(files)
	for _, f := range h.changed {
		at, _ := h.search(h.idOf(f))
		wanted := min(len(files)+neighborsPerChange, link.MaxAsk)
		for next = max(next, at); next < len(h.files) && len(files) < wanted; next++ {
			add(h.files[next])
		}
	}
	return files
}

// applyResponse records the response to a query and schedules the next query. It returns the new states, and the files
// that the caller must remove.
func (h *holder) applyResponse(
	qu *query, states []spool.Processing, err error, now time.Time,
) (changes []stateChange, finished []*retainedFile) {
	receiptsForgotten := h.query != qu
	if receiptsForgotten || (h.env.ctx.Err() != nil && err != nil) {
		return nil, nil
	}
	h.query = nil
	if errors.Is(err, errHoldEnded) {
		return nil, nil
	}
	h.askedAt = now
	if err != nil {
		h.recordFailure(link.ErrorOf(err), now)
	} else {
		changes = h.recordStates(qu, states)
	}
	if len(changes) > 0 {
		h.backoff.Reset()
		h.queryAt = now
	} else if qu.target.returns == h.target.returns { // otherwise setTarget has made the next query due
		h.queryAt = now.Add(h.nextPause())
	}
	if h.isHurried && err == nil && len(changes) == 0 {
		h.queryAt = now.Add(minOutcomePause)
	}
	h.isHurried = false
	return changes, h.takeFinished()
}

// recordFailure records a query that has failed. Only the collector's own refusal makes its receipts final.
func (h *holder) recordFailure(e *link.Error, now time.Time) {
	if e.Code == link.CodeNotAcknowledged {
		h.distrust = causeNotAcknowledged
		return
	}
	if h.failure == nil {
		h.failingSince = now
	}
	h.failure = e
	h.failures++
}

// recordStates records the states in a response, and returns the changes.
func (h *holder) recordStates(qu *query, states []spool.Processing) (changes []stateChange) {
	h.failure = nil
	h.failures = 0
	h.quickRetries = 0
	for i, f := range qu.files {
		if f.isReserved || f.job().IsSettled {
			continue
		}
		was := f.state()
		c, isExamined := qu.examined[f]
		switch {
		case isExamined && c.from == f.job():
			h.setJob(f, c.to)
		case states[i].State == spool.ProcessingUnknown && !f.job().IsCancelled:
			h.distrust = causeUnknown
			continue
		default:
			h.setState(f, states[i])
		}
		is := f.state()
		confirmsReceipt := was.State == "" && is.State == spool.ProcessingPending // the first response says nothing new
		if is == was || confirmsReceipt {
			continue
		}
		changes = append(changes, stateChange{f, is})
		h.changed = append(h.changed, f)
	}
	if h.distrust == "" {
		h.recoveries = 0
	}
	return changes
}

// hurry makes a query to each holder of a queue due.
func (q *queue) hurry() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, h := range q.retention.holders {
		h.queryAt = time.Now()
	}
	await.Signal(q.wake)
}

// queryBy makes the next query to a holder due at a time, but not within minOutcomePause of the last.
func (q *queue) queryBy(to *queue, at time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, h := range q.retention.holders {
		if h.to != to || len(h.files) == 0 {
			continue
		}
		if at.IsZero() {
			h.backoff.Reset()
			h.isHurried = h.query != nil
		}
		if at := later(at, h.askedAt.Add(minOutcomePause)); at.Before(h.queryAt) {
			h.queryAt = at
			await.Signal(q.wake)
		}
	}
}
