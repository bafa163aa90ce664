package balance

import (
	"cmp"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// assumedLimit is the limit of a worker that states none.
	assumedLimit = 1024
	// minOvertakenStall keeps the pause of a busy machine from making a worker with very short jobs slow.
	minOvertakenStall = 10 * time.Second
)

// Gauge follows the loads of one worker. The zero value knows nothing.
type Gauge struct {
	load      spool.Load
	at        time.Time // when load was observed; zero if it is outdated
	stall     time.Duration
	idleSince time.Time // zero unless the load has a free slot

	untaken   int // see TakeFinished
	overtaken int // the jobs that the pool has finished during the stall
	lastJob   time.Duration

	isOvertaken, wasOvertaken bool // during the present stall, and the last stall that a job has ended
	isFrozen                  bool
}

// Observe records a load.
func (g *Gauge) Observe(load spool.Load, now time.Time) {
	last := g.load
	isActive := last.State == spool.ConsumerWorking || last.State == spool.ConsumerOnTrial
	if isActive && last.Unread+last.Running > 0 {
		g.stall += max(0, now.Sub(g.at))
	}
	if finished := load.Finished - last.Finished; g.IsCurrent() && finished > 0 {
		g.untaken += finished
		g.lastJob = cmp.Or(g.stall, g.lastJob)
		g.wasOvertaken = g.isOvertaken
		g.isFrozen = false
		g.endStall()
	}
	if load.Unread+load.Running == 0 {
		g.endStall()
	}
	if g.stall >= longWait && canBegin(last) && canBegin(load) {
		g.isFrozen = true
	}
	g.idleSince = cmp.Or(g.idleSince, now)
	if load.Unread+load.Running >= max(1, load.Slots) {
		g.idleSince = time.Time{}
	}
	g.load = load
	g.at = now
}

func (g *Gauge) endStall() {
	g.stall = 0
	g.overtaken = 0
	g.isOvertaken = false
}

// Freeze records that a job was recalled for which the worker's consumer may have hung.
func (g *Gauge) Freeze() { g.isFrozen = true }

// canBegin reports whether a worker has an unread job and a free slot.
func canBegin(load spool.Load) bool { return load.Unread > 0 && load.Running < load.Slots }

// TakeFinished returns the number of jobs that the worker has finished since the last call.
func (g *Gauge) TakeFinished() int {
	n := g.untaken
	g.untaken = 0
	return n
}

// Overtake records that the pool has finished some jobs, and how many are unfinished at its workers. A worker is slow
// once the pool has finished twice that number during its stall. Equal workers differ by less.
func (g *Gauge) Overtake(finished, unfinished int) {
	if g.stall == 0 {
		return
	}
	g.overtaken += finished
	if g.stall >= minOvertakenStall && g.overtaken > 2*unfinished {
		g.isOvertaken = true
	}
}

// Expire forgets the counts, because the sender stops following them. It keeps what it knows of the consumer.
func (g *Gauge) Expire() {
	load := spool.Load{Slots: g.load.Slots, State: g.load.State, Limit: g.load.Limit, Tries: g.load.Tries}
	*g = Gauge{load: load, lastJob: g.lastJob, isFrozen: g.isFrozen}
}

// Load returns the last load, without the counts that have expired.
func (g *Gauge) Load() spool.Load { return g.load }

// IsCurrent reports whether the gauge has a load that has not expired.
func (g *Gauge) IsCurrent() bool { return !g.at.IsZero() }

// Worker returns the fields of a Worker that follow from its loads. The worker is [Abandoned] after its consumer has been
// stopped for failoverAfter. A worker without a load accepts one job.
func (g *Gauge) Worker(now time.Time, failoverAfter time.Duration) Worker {
	w := Worker{
		Unread:    g.load.Unread,
		Running:   g.load.Running,
		Retrying:  g.load.Retrying,
		Slots:     g.load.Slots,
		Limit:     cmp.Or(g.load.Limit, assumedLimit),
		Receiving: g.load.Receiving,
		Stall:     g.stall,
		LastJob:   g.lastJob,
		IsSlow:    g.isOvertaken || g.wasOvertaken,
		IsFrozen:  g.isFrozen,
	}
	if !g.idleSince.IsZero() {
		w.Idle = now.Sub(g.idleSince)
	}
	switch g.load.State {
	case "":
		w.Limit = 1
	case spool.ConsumerOnTrial:
		w.State = OnTrial
	case spool.ConsumerFailing:
		w.State = Failing
	case spool.ConsumerStopped:
		w.State = Stopped
		if g.load.StoppedFor >= failoverAfter {
			w.State = Abandoned
		}
	}
	return w
}
