package delivery

import (
	"iter"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"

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
	if plan.taker == nil || plan.fault() == "" || now.Before(h.rechecks.at) || h.moving > 0 {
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

// reserveMove reserves files of this queue that a donor holds. They stay with their holder until the move ends.
func (q *queue) reserveMove(plan movePlan, n int) *move {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.IndexFunc(q.retention.holders, func(h *holder) bool { return h.to == plan.donor.queue })
	if i < 0 || !q.pause.OK() {
		return nil
	}
	h := q.retention.holders[i]
	h.retryFailedMoves(time.Now())
	h.recheckBegun(plan, time.Now())

	b := &jobBatch{queue: q, holder: h, files: plan.choose(h.files, n)}
	if len(b.files) == 0 || q.reserveLocked(b, false) != nil {
		return nil
	}
	m := &move{movePlan: plan, env: q.env, queue: q, batch: b, donorName: h.name()}
	for i, f := range b.files {
		m.files = append(m.files, &movingFile{retained: f, binding: f.binding, file: file{item: b.itemOf(f), job: b.jobs[i]}})
	}
	if len(m.files) == 0 {
		return nil
	}
	if plan.from.IsLimited() {
		m.presumed = h.presumedRunning()
	}
	return m
}

// choose returns up to n of a holder's files for the move, oldest first.
func (p movePlan) choose(all []*retainedFile, n int) (files []*retainedFile) {
	var bytes int64
	for _, f := range inOrderOf(p, all) {
		isFull := len(files) == n || (p.taker != nil && bytes >= maxMoveBytes)
		if isFull {
			break
		}
		if p.mayTake(f) {
			bytes += f.Size()
			files = append(files, f)
		}
	}
	if !p.takesOldest() {
		slices.Reverse(files)
	}
	return files
}

// presumedRunning returns the oldest unfinished job, or nil if a job is known to run.
func (h *holder) presumedRunning() (oldest *retainedFile) {
	for _, f := range slices.Backward(h.files) {
		if f.job().State == job.Running {
			return nil
		}
		if !f.job().HasEnded() {
			oldest = f
		}
	}
	return oldest
}

// endMove gives the files that have a receipt to their new holder, and records what the move has found out about the others.
func (q *queue) endMove(m *move) {
	var target queryTarget
	if m.taker != nil {
		target = m.taker.queue.queryTarget()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	donor := m.batch.holder
	var moved []*retainedFile
	for _, f := range m.files {
		switch {
		case f.hasArrived:
			donor.remove(f.retained)
			next := m.moved(f.retained, f.duplicate)
			next.assign(f.job)
			moved = append(moved, next)
		case f.job.State == job.Failed:
			donor.setJob(f.retained, f.job)
		default:
			f.retained.binding = f.binding
		}
	}
	if len(moved) > 0 {
		h := q.holderLocked(m.taker.queue)
		h.setTarget(target, time.Now())
		h.add(moved, time.Now())
	}
}

// isChanging reports whether an operator is moving or dropping the queue's files.
func (q *queue) isChanging() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.order.changing
}
