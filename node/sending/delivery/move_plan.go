package delivery

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// maxMoves is how often a file leaves a working donor, and how often it leaves a failing one while it awaits a retry.
	// A file that every consumer skips or fails would otherwise circle forever.
	maxMoves = 6
	// stallGrowth is how many times longer than before a file must stall to move again. A long job then soon ends first.
	stallGrowth = 4
)

// This file chooses the files of a move, reserves them at its start and releases them at its end. The start and the end
// need the mutex of the queue that retains the files.

// movePlan says between which workers files move, and which files may.
type movePlan struct {
	donor    *worker
	taker    *worker        // nil for the unassigned queue
	from, to balance.Worker // the same when the move was planned
	reach    balance.Reach
	why      string        // the reason in the history, if the states of the workers do not give it
	only     *retainedFile // the job that moves for its retry, or nil
}

// binding says how firmly a retained file belongs to its holder.
type binding uint8

const (
	unbound        binding = iota // the file may be unread
	boundByStart                  // the consumer has begun the file
	boundByAttempt                // the consumer is running the file, as opposed to awaiting its retry
	boundByOutput                 // the consumer is done with the file, but its output may still be on the holder's machine
	boundByFailure                // a move has failed because of the file itself; see failedMoves
)

// travels is what a retained file remembers of its moves. A restart forgets it.
type travels struct {
	moves   uint8 // up to maxMoves
	retries uint8 // the moves that may have ended its retries, up to maxMoves
}

// stalls lists the workers to which a file should not return. It has stalled there, so their consumers may still be running
// it, or an attempt has failed there. A value is never changed.
type stalls struct {
	left   []*worker
	waited time.Duration // the stall at the last of them
}

// overcomes reports whether the move may take a file with this binding.
func (p movePlan) overcomes(b binding) bool {
	switch p.reach {
	case balance.All:
		return b <= boundByOutput
	case balance.Begun:
		return b <= boundByAttempt
	case balance.Retries:
		return b <= boundByStart
	}
	return b == unbound
}

// mayTake reports whether the move may include a file.
func (p movePlan) mayTake(f *retainedFile) bool {
	switch {
	case f.isReserved, f.Fixed(), f.job().HasEnded():
		return false
	case p.only != nil:
		return f == p.only && (f.stalls == nil || !slices.Contains(f.stalls.left, p.taker))
	case p.taker == nil:
		return true
	}
	return p.overcomes(f.binding) && !p.wouldCircle(f)
}

// wouldCircle reports whether a file has moved too often for this reason. A drain overrides that, but a stalled file
// must still wait.
func (p movePlan) wouldCircle(f *retainedFile) bool {
	switch {
	case p.from.IsDraining && p.reach != balance.Stalled:
		return false
	case p.reach == balance.Retries:
		return f.travels.retries >= maxMoves
	case p.from.State != balance.Working:
		return false
	case f.stalls != nil && !p.from.IsDraining && slices.Contains(f.stalls.left, p.taker):
		return true
	case f.stalls != nil && p.from.Slots == 0: // the consumer may be running the file
		return p.from.Stall < stallGrowth*f.stalls.waited || (!p.to.HasConsumer() && !p.from.IsDraining)
	}
	return f.travels.moves >= maxMoves && !p.from.GivesUp()
}

// moved returns a file as its taker has it. wasBegun says that the donor may have made an attempt.
func (p movePlan) moved(f *retainedFile, wasBegun bool) *retainedFile {
	moved := &retainedFile{RetainedFile: f.RetainedFile, travels: f.travels, stalls: f.stalls}
	moved.travels.moves = min(maxMoves, f.travels.moves+1)
	if p.reach == balance.Retries && wasBegun {
		moved.travels.retries = min(maxMoves, f.travels.retries+1)
	}
	if hasStalled := p.reach == balance.Stalled && wasBegun; hasStalled || p.only != nil {
		moved.stalls = &stalls{left: []*worker{p.donor}, waited: p.from.Stall}
		if f.stalls != nil {
			moved.stalls.left = append(moved.stalls.left, f.stalls.left...)
		}
	}
	return moved
}

// action returns the action that withdraws the files.
func (p movePlan) action() spool.WorkerAction {
	if p.reach >= balance.Retries && p.from.Retrying > 0 {
		return spool.WorkerWithdrawRetries
	}
	return spool.WorkerWithdraw
}

// takesOldest reports whether the move prefers the oldest files. An overdue donor may lose only a few files at a time, and
// its oldest must not wait for good. Any consumer other than `each` may be reading the oldest.
func (p movePlan) takesOldest() bool {
	return p.from.Delay == balance.Overdue && p.from.State == balance.Working && p.from.Slots > 0
}

// bindingOf returns the binding of a file that has this state after the withdrawal. The queries act on the other states.
func (p movePlan) bindingOf(state spool.ProcessingState) binding {
	switch {
	case state.Withdrawn():
		return unbound
	case state == spool.ProcessingPending && p.action() == spool.WorkerWithdrawRetries:
		return boundByAttempt
	case state == spool.ProcessingPending:
		return boundByStart
	}
	return boundByOutput
}

// fault returns why the donor does not work, or "".
func (p movePlan) fault() string {
	switch state := p.from.State; {
	case state == balance.Lost:
		return "the worker does not respond"
	case p.from.IsDraining:
		return "the worker is draining"
	case state == balance.Stopped, state == balance.Abandoned:
		return "the worker's `each` is not running"
	case state == balance.Failing, p.reach == balance.Retries:
		return "the worker's `each` is failing"
	}
	return ""
}

// reason explains the move to an operator.
func (p movePlan) reason() string {
	return cmp.Or(p.why, p.fault(), "another worker could begin it sooner")
}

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
