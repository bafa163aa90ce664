package delivery

import (
	"iter"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// This file holds the part of a move that needs the mutex of the queue that retains the files: its start and its end.

// maxMoveBytes ends a batch of files, so that no file stays withdrawn behind a long transfer.
const maxMoveBytes = 16 << 20

// failedMoves delays the files of a holder that are boundByFailure. They must not keep the other files from moving, but
// another taker or a repair may help them.
type failedMoves struct {
	rounds  int
	retryAt time.Time // zero if no file is delayed
}

// delayFailedMove records that a file could not be delivered to a taker, and reports whether it is the holder's first.
// It takes mu.
func (h *holder) delayFailedMove() (isFirst bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	isFirst = h.failedMoves.rounds == 0
	if h.failedMoves.retryAt.IsZero() {
		h.failedMoves.rounds++
		h.failedMoves.retryAt = time.Now().Add(retry.FailingWorker.Delay(h.failedMoves.rounds, nil))
	}
	return isFirst
}

// retryFailedMoves lets the delayed files move again, if that is due. A move in flight may be about to add one.
func (h *holder) retryFailedMoves(now time.Time) {
	if at := h.failedMoves.retryAt; at.IsZero() || now.Before(at) || h.moving > 0 {
		return
	}
	h.failedMoves.retryAt = time.Time{}
	h.unbind(boundByFailure)
}

// rechecks spaces out the moves that ask a holder for files which it has reported as begun.
type rechecks struct {
	backoff retry.Backoff
	at      time.Time
}

// recheckBegun lets a move ask for the begun files again, if that is due. A file at a donor that does not work normally may
// have returned to the inbox, or may await a retry by now.
func (h *holder) recheckBegun(plan movePlan, now time.Time) {
	if plan.fault() == "" || now.Before(h.rechecks.at) || h.moving > 0 {
		return
	}
	policy := retry.AwaitMetered
	if h.target.link.Path().Near {
		policy = retry.Await
	}
	h.rechecks.at = now.Add(h.rechecks.backoff.Next(policy))
	h.unbind(boundByStart)
	h.unbind(boundByAttempt)
}

func (h *holder) unbind(b binding) {
	for _, f := range h.files {
		if f.binding == b {
			f.binding = unbound
		}
	}
}

// reserveMove reserves up to n files that a donor holds for one of the queues. It returns nil if there are none. The files of
// the donor's own queue count as the newest, because the others have moved before.
func reserveMove(queues []*queue, plan movePlan, n int) *move {
	own := plan.donor.queue
	others := slices.DeleteFunc(slices.Clone(queues), func(q *queue) bool { return q == own })
	for _, q := range inOrderOf(plan, append(others, own)) {
		if m := q.reserveMove(plan, n); m != nil {
			return m
		}
	}
	return nil
}

// inOrderOf yields a list that starts with its oldest element in the order in which a move takes files.
func inOrderOf[E any](plan movePlan, list []E) iter.Seq2[int, E] {
	if plan.takesOldest() {
		return slices.All(list)
	}
	return slices.Backward(list)
}

// reserveMove reserves files of this queue that a donor holds. They stay with their holder until the move ends,
// but count as loaded, so that an operator's change waits for them.
func (q *queue) reserveMove(plan movePlan, n int) *move {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.IndexFunc(q.retention.holders, func(h *holder) bool { return h.to == plan.donor.queue })
	if i < 0 || q.order.changing || !q.pause.OK() || q.retention.holders[i].distrust != "" {
		return nil
	}
	h := q.retention.holders[i]
	h.retryFailedMoves(time.Now())
	h.recheckBegun(plan, time.Now())
	var files []*movingFile
	var bytes int64
	for _, f := range inOrderOf(plan, h.files) {
		if len(files) == n || bytes >= maxMoveBytes {
			break
		}
		if plan.mayTake(f) {
			f.isMoving = true
			bytes += f.Size()
			files = append(files, &movingFile{retained: f, binding: f.binding, file: file{item: q.dir.files.ItemOf(&f.RetainedFile)}})
		}
	}
	if len(files) == 0 {
		return nil
	}
	if !plan.takesOldest() {
		slices.Reverse(files)
	}
	h.moving += len(files)
	q.loaded += len(files)
	return &move{movePlan: plan, env: q.env, queue: q, holder: h, donorName: h.name(), files: files}
}

// endMove gives the files that have a receipt to their new holder, and ends the reservation of the others.
func (q *queue) endMove(m *move) {
	target := m.taker.queue.queryTarget()
	q.mu.Lock()
	defer q.mu.Unlock()
	var moved []*retainedFile
	for _, f := range m.files {
		if !f.hasArrived {
			f.retained.isMoving = false
			f.retained.binding = f.binding
			continue
		}
		m.holder.remove(f.retained) // it stays marked as moving, so that the response to an earlier query skips it
		moved = append(moved, m.moved(f.retained, f.duplicate))
	}
	if len(moved) > 0 {
		h := q.holderLocked(m.taker.queue)
		h.setTarget(target, time.Now())
		h.add(moved, time.Now())
	}
	m.holder.moving -= len(m.files)
	q.loaded -= len(m.files)
	await.Signal(q.wake)
}

// isChanging reports whether an operator is moving or dropping the queue's files.
func (q *queue) isChanging() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.order.changing
}
