package balance

import (
	"math"
	"time"
)

const (
	// minIdle is how long a slot must be free before a job is recalled for it. The next job may be on its way, and a recall
	// costs a second upload.
	minIdle = 500 * time.Millisecond
	// stallFactor is how many times longer than the pool's other jobs a job must take to count as stalled.
	stallFactor = 10
)

// Reach says which jobs of a worker a recall takes.
type Reach uint8

// The reaches. Each includes the ones before it.
const (
	Unread  Reach = iota // jobs that the worker has not begun
	Retries              // jobs that await a retry
	Begun                // jobs that were running when the consumer stopped
	All                  // jobs whose output may still be on the worker's machine
)

// Recall says which jobs a worker gives back. The zero value takes none.
type Recall struct {
	Jobs  int // at most
	Reach Reach
	// MayRecur says that the same job may be recalled from the next worker too, so that only a count ends its travels.
	MayRecur bool
	// IsStalled says that the worker's consumer may be running the job, so that it runs twice.
	IsStalled bool
}

// Demand says whether the workers of a pool could use the jobs of another worker.
type Demand struct {
	working    int           // the workers that finish jobs as usual
	idleSlots  int           // the slots that have been free for minIdle
	idleRoom   int           // the free capacity of their workers
	isProven   bool          // one of those workers is known to have a consumer
	stallAfter time.Duration // see isStalled
}

// DemandOf sums up the workers of a pool. While jobs are unassigned, they fill the free slots.
func DemandOf(workers []Worker, hasUnassigned bool, failoverAfter time.Duration) Demand {
	d := Demand{stallAfter: failoverAfter}
	for _, w := range workers {
		if !w.hasConsumer() || w.IsFrozen || w.Limit == 0 {
			continue
		}
		d.stallAfter = max(d.stallAfter, stallFactor*w.LastJob)
		if w.State == Working {
			d.working++
		}
		if free := w.FreeSlots(); free > 0 && w.Idle >= minIdle && !hasUnassigned {
			d.idleSlots += free
			d.idleRoom += w.Room()
			d.isProven = d.isProven || w.isProven()
		}
	}
	return d
}

// RecallFrom returns what a worker should give back. It takes the returned jobs off the demand.
func (d *Demand) RecallFrom(w Worker) Recall {
	hasTaker := d.working > 0
	awaitsTrial := w.State == OnTrial && w.Unread+w.Unsent == 0 // a recall would take the job for the trial too
	switch {
	case w.State == Unsure:
		return Recall{}
	case w.State == Lost && hasTaker:
		return Recall{Jobs: math.MaxInt, Reach: All}
	case w.State == Lost:
		return Recall{}
	case w.State == Abandoned && hasTaker:
		return Recall{Jobs: math.MaxInt, Reach: Begun}
	case w.IsDraining:
		return Recall{Jobs: w.Unread + w.Retrying, Reach: Retries}
	case w.State == Stopped && hasTaker:
		return Recall{Jobs: w.Unread}
	case (w.State == Failing || awaitsTrial) && hasTaker:
		return Recall{Jobs: w.Unread + w.Retrying, Reach: Retries, MayRecur: true}
	case d.isStalled(w):
		return Recall{Jobs: 1, IsStalled: true}
	case w.IsFrozen && hasTaker, w.IsSlow && d.working > 1:
		return Recall{Jobs: w.spare(), MayRecur: true}
	}
	jobs := min(w.spare(), d.idleRoom, max(d.idleSlots, w.spare()/2))
	d.idleRoom -= jobs
	d.idleSlots = max(0, d.idleSlots-jobs)
	return Recall{Jobs: jobs, MayRecur: true}
}

// isStalled reports whether the last job of a consumer other than `each` should run elsewhere. Such a consumer may have
// died, or may never have run. Only the length of the pool's other jobs distinguishes that from a long job.
func (d *Demand) isStalled(w Worker) bool {
	hasOneJobInPlace := w.Slots == 0 && w.Running == 1 && w.Unread == 0
	return hasOneJobInPlace && w.Stall >= d.stallAfter && (d.isProven || w.IsSlow)
}

// spare returns the number of unread jobs that the worker is not about to begin.
func (w Worker) spare() int {
	if w.IsFrozen && w.Stall >= longWait {
		return w.Unread
	}
	return max(0, min(w.Unread, w.Unread+w.Running-w.slots()))
}
