package balance

import (
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// decay is the weight of the earlier measurements of a pace, each time the worker finishes files.
const decay = 0.75

// Gauge follows the loads of one worker. The zero value knows nothing.
type Gauge struct {
	load     spool.Load
	at       time.Time // when load was observed; zero if it is outdated
	stall    time.Duration
	skipping time.Duration // how long the worker has begun no file, although it has had unread files and a free slot
	untaken  int           // see TakeFinished

	hasStalled bool // see Worker.HasStalled

	busySeconds, finished float64 // decaying sums, whose quotient is the pace
}

// Observe records a load, and reports whether it differs from the last one.
func (g *Gauge) Observe(load spool.Load, now time.Time) (isNews bool) {
	last := g.load
	elapsed := max(0, now.Sub(g.at))
	finished := 0
	if g.IsCurrent() {
		finished = max(0, load.Finished-last.Finished)
	}
	g.untaken += finished
	g.hasStalled = g.hasStalled && finished == 0
	isActive := last.State == spool.ConsumerWorking || last.State == spool.ConsumerOnTrial
	if isActive && last.Unread+last.Running > 0 {
		g.stall += elapsed
	}
	if finished > 0 && g.stall > 0 {
		g.busySeconds = decay*g.busySeconds + g.stall.Seconds()
		g.finished = decay*g.finished + float64(finished)
		g.stall = 0
	}
	if load.Unread+load.Running == 0 {
		g.stall = 0
	}
	hasBegunNone := finished == 0 && load.Running <= last.Running
	if isActive && hasBegunNone && canBegin(last) && canBegin(load) {
		g.skipping += elapsed
	} else {
		g.skipping = 0
	}
	g.load = load
	g.at = now
	last.StoppedFor = load.StoppedFor
	return load != last
}

// RecordStall records that the worker has given up a stalled file.
func (g *Gauge) RecordStall() { g.hasStalled = true }

// canBegin reports whether a worker has an unread file and a free slot.
func canBegin(load spool.Load) bool { return load.Unread > 0 && load.Running < load.Slots }

// TakeFinished returns the number of files that the worker has finished since the last call.
func (g *Gauge) TakeFinished() int {
	n := g.untaken
	g.untaken = 0
	return n
}

// Expire forgets the counts, because the sender stops following them. It keeps the pace, the slots and the consumer's state.
func (g *Gauge) Expire() {
	g.load = spool.Load{Slots: g.load.Slots, State: g.load.State, Limit: g.load.Limit, Tries: g.load.Tries}
	g.at = time.Time{}
	g.stall = 0
	g.skipping = 0
}

// Load returns the last load, without the counts that have expired.
func (g *Gauge) Load() spool.Load { return g.load }

// IsCurrent reports whether the gauge has a load that has not expired.
func (g *Gauge) IsCurrent() bool { return !g.at.IsZero() }

// Worker returns the fields of a Worker that follow from its loads. The worker is [Abandoned] after its consumer has been
// stopped for failoverAfter.
func (g *Gauge) Worker(failoverAfter time.Duration) Worker {
	w := Worker{
		Unread:     g.load.Unread,
		Running:    g.load.Running,
		Retrying:   g.load.Retrying,
		Slots:      g.load.Slots,
		Limit:      g.load.Limit,
		Receiving:  g.load.Receiving,
		Stall:      g.stall,
		HasStalled: g.hasStalled,
	}
	if g.skipping >= longWait { // the consumer is frozen, or cannot take these files
		w.Slots = w.Running
	}
	if g.finished > 0 {
		w.Pace = time.Duration(g.busySeconds / g.finished * float64(time.Second))
	}
	switch g.load.State {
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
