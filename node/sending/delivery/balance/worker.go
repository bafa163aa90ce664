package balance

import "time"

// State says whether a worker takes jobs, and whether it gives them back.
type State uint8

// The states.
const (
	Working   State = iota
	OnTrial         // it has been failing, and takes one job as a trial; it gives back the jobs that await a retry
	Unsure          // it is paused, or has not responded lately; it keeps its jobs
	Stopped         // its consumer is not running; it gives back unread jobs
	Abandoned       // it has been Stopped for failover_after; it gives back begun jobs too
	Lost            // it has not responded for failover_after; it gives back all jobs
	Failing         // it gives back the jobs that are unread or await a retry
)

// longWait is how long a job may stay unread beside a free slot before that slot counts as frozen.
const longWait = 30 * time.Second

// These values define [Worker.isWellStocked].
const (
	shortJob  = 500 * time.Millisecond
	minStock  = 16
	maxRefill = 256
)

// Worker is what one sender knows of a worker. The counts include the jobs of other senders.
type Worker struct {
	State            State
	Unread, Running  int
	Retrying         int           // jobs that await a retry, and can be recalled
	Slots            int           // attempts that it runs at a time; 0 if that is unknown
	Unsent           int           // jobs that this sender has assigned to the worker, and that are not in Unread yet
	Limit, Receiving int           // see spool.Load
	Stall            time.Duration // how long it has had work without finishing a job
	Idle             time.Duration // how long it has had a free slot
	LastJob          time.Duration // how long it took to finish its last job; 0 before the first
	// IsSlow says that the rest of the pool has overtaken its present or its last job. It gets no job that would only wait.
	IsSlow bool
	// IsFrozen says that its consumer has not reacted to a job. Until it finishes one, no job is recalled for it.
	IsFrozen   bool
	IsLocal    bool // it runs on the sender's node
	IsDraining bool // it takes no jobs, and gives back what a Failing worker gives back
}

// Unfinished returns the number of jobs that the worker runs, has not begun or is about to get.
func (w Worker) Unfinished() int { return w.Unread + w.Running + w.Unsent }

// Waiting returns the number of unfinished jobs that have no slot.
func (w Worker) Waiting() int { return max(0, w.Unfinished()-w.slots()) }

// FreeSlots returns the number of further jobs that the worker would begin at once, and may get.
func (w Worker) FreeSlots() int {
	if !w.hasConsumer() {
		return 0
	}
	free := max(0, w.slots()-w.Unfinished())
	isTrialPromising := w.Running > 0 && w.Stall >= longWait // a broken command seldom takes that long to fail
	switch {
	case w.State == Working, isTrialPromising:
		return free
	case w.Unfinished() == 0:
		return 1
	}
	return 0
}

// Room returns the number of further jobs that the worker should get.
func (w Worker) Room() int {
	if w.IsDraining || w.State == Failing || w.State == Lost {
		return 0
	}
	onTheirWay := max(w.Unsent, w.Receiving) // each may include the other
	room := max(0, w.Limit-w.Unread-w.Running-onTheirWay)
	if w.State == OnTrial || w.IsSlow || w.IsFrozen {
		return min(room, w.FreeSlots())
	}
	return room
}

// isWellStocked reports whether a worker with short jobs has more than half of its spare jobs left. A backlog then waits,
// because each refill costs a request and several syncs at both ends, however few jobs it has.
func (w Worker) isWellStocked() bool {
	return w.isFast() && w.Waiting() >= minStock && w.Room() < min(w.Waiting(), maxRefill)
}

func (w Worker) isFast() bool { return w.LastJob > 0 && w.LastJob <= shortJob }

func (w Worker) slots() int { return max(1, w.Slots) }

// hasConsumer reports whether the worker is likely to finish a job that it gets.
func (w Worker) hasConsumer() bool { return w.State <= OnTrial && !w.IsDraining }

// isProven reports whether the worker is known to have had a consumer. Only `each` states its slots.
func (w Worker) isProven() bool { return w.Slots > 0 || w.LastJob > 0 }
