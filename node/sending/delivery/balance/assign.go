package balance

import (
	"cmp"
	"slices"
	"time"
)

// These values define [Worker.wouldDelayEnd].
const (
	longJob      = time.Second
	fasterFactor = 4
)

// Share is the number of unassigned jobs that a worker should get. Worker is an index.
type Share struct{ Worker, Jobs int }

// Assign returns the workers that may get some of the unassigned jobs, the best first. No share exceeds the worker's room,
// or what would give all slots equally many jobs.
//
// A worker without a running consumer gets jobs only if no worker has one. They are then safer on two disks, and the
// worker can raise an alarm.
func Assign(workers []Worker, jobs int) (shares []Share) {
	needsConsumer := slices.ContainsFunc(workers, Worker.hasConsumer)
	total, slots := jobs, 0
	for i, w := range workers {
		mayGet := w.roomAmong(workers, jobs) > 0 && (w.hasConsumer() || !needsConsumer)
		awaitsBatch := w.isWellStocked() && jobs > len(workers)*w.Limit // batches would divide the last jobs unevenly
		if mayGet && !awaitsBatch && !w.wouldDelayEnd(workers, jobs) {
			shares = append(shares, Share{Worker: i})
			total += w.Unfinished()
			slots += w.slots()
		}
	}
	slices.SortStableFunc(shares, func(a, b Share) int {
		first, second := workers[a.Worker], workers[b.Worker]
		return cmp.Or(cmp.Compare(first.rank(), second.rank()), cmp.Compare(first.jobsPerSlot(), second.jobsPerSlot()))
	})
	for i, s := range shares {
		w := workers[s.Worker]
		even := int((int64(total)*int64(w.slots())+int64(slots)-1)/int64(slots)) - w.Unfinished()
		if w.IsLocal && len(shares) > 1 {
			even = w.FreeSlots()
		}
		shares[i].Jobs = min(w.roomAmong(workers, jobs), max(1, even))
	}
	return shares
}

// roomAmong is like [Worker.Room], but leaves a worker with short jobs no more than its part of the pool's work. Its limit
// is high, so it could take the end of a backlog while the others are full for a moment.
func (w Worker) roomAmong(workers []Worker, jobs int) int {
	if !w.isFast() {
		return w.Room()
	}
	total, slots := jobs, 0
	for _, other := range workers {
		if other.hasConsumer() {
			total += other.Unfinished()
			slots += other.slots()
		}
	}
	part := max(w.slots()+minStock, total*w.slots()/max(1, slots)+1)
	return max(0, min(w.Room(), part-w.Unfinished()))
}

// wouldDelayEnd reports whether a much faster worker would finish all jobs before w has finished a further spare one. A
// recall would come too late for that job, because it needs a free slot.
func (w Worker) wouldDelayEnd(workers []Worker, jobs int) bool {
	if w.FreeSlots() > 0 || w.LastJob < longJob {
		return false
	}
	return slices.ContainsFunc(workers, func(fast Worker) bool {
		works := fast.State == Working && !fast.IsDraining && fast.LastJob > 0
		perJob := max(fast.LastJob, fast.Stall).Seconds()
		forAll := perJob * float64(fast.Unfinished()+jobs) / float64(fast.slots())
		return works && fasterFactor*perJob < w.LastJob.Seconds() && forAll < 2*w.LastJob.Seconds()
	})
}

func (w Worker) jobsPerSlot() float64 { return float64(w.Unfinished()) / float64(w.slots()) }

// rank orders the workers that have room. A job at a local worker would not survive the loss of the machine.
func (w Worker) rank() int {
	isFree := w.FreeSlots() > 0
	switch {
	case w.State == Unsure:
		return 6
	case !isFree && w.IsLocal:
		return 5
	case !isFree:
		return 4
	case w.IsFrozen:
		return 3
	case w.IsLocal:
		return 2
	case !w.isProven():
		return 1
	}
	return 0
}
