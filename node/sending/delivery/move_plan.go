package delivery

import (
	"cmp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// maxMoves is how often a file leaves a working donor, and how often it leaves a failing one while it awaits a retry.
	// A file that every consumer skips or fails would otherwise circle forever.
	maxMoves = 6
	// stallGrowth is how many times longer than before a file must stall to move again. A long job then soon ends first.
	stallGrowth = 4
)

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
