package balance

import (
	"cmp"
	"slices"
)

// Share is the number of new files that a worker should get. Worker is an index.
type Share struct{ Worker, Files int }

// Shares divides new files among the most suitable workers, so that these end with equally many unfinished files for each
// slot. It returns a share for each of them, starting with the worker that has the fewest. A share may be zero, and is
// rounded up.
//
// The files are delivered even if no consumer works, because they are safer on two disks.
func Shares(workers []Worker, files int) []Share {
	shares := mostSuitable(workers)
	slices.SortStableFunc(shares, func(a, b Share) int {
		first, second := workers[a.Worker], workers[b.Worker]
		return cmp.Or(cmp.Compare(first.filesPerSlot(), second.filesPerSlot()), cmp.Compare(first.remaining(), second.remaining()))
	})
	level := fill{files: files}
	for i, s := range shares {
		w := workers[s.Worker]
		if i > 0 && w.filesPerSlot() >= float64(level.files)/float64(level.slots) {
			break
		}
		level.files += w.Unfinished()
		level.slots += w.slots()
	}
	for i, s := range shares {
		w := workers[s.Worker]
		shares[i].Files = max(0, level.filesOf(w)-w.Unfinished())
		switch free := w.FreeSlots(); {
		case free == 0:
		case w.State == OnTrial:
			shares[i].Files = free
		case w.Delay != InTurn:
			shares[i].Files = min(shares[i].Files, free)
		}
	}
	return shares
}

func (w Worker) filesPerSlot() float64 { return float64(w.Unfinished()) / float64(w.slots()) }

// fill is a number of files that are spread evenly over slots.
type fill struct{ files, slots int }

// filesOf returns the files in the slots of one worker, rounded up.
func (f fill) filesOf(w Worker) int {
	return int((int64(f.files)*int64(w.slots()) + int64(f.slots) - 1) / int64(f.slots))
}

// Portion returns the most of the waiting files that a worker may get before its next receipt. Other senders may be filling
// the same gap, so no slot has more than an equal part of this sender's files on their way.
func Portion(workers []Worker, worker, files int) int {
	level := fill{files: files}
	for _, s := range mostSuitable(workers) {
		level.files += workers[s.Worker].Unsent
		level.slots += workers[s.Worker].slots()
	}
	return max(0, level.filesOf(workers[worker])-workers[worker].Unsent)
}

// mostSuitable returns an empty share for each worker of the lowest rank.
func mostSuitable(workers []Worker) (shares []Share) {
	if len(workers) == 0 {
		return nil
	}
	best := slices.MinFunc(workers, func(a, b Worker) int { return cmp.Compare(a.rank(), b.rank()) })
	for i, w := range workers {
		if w.rank() == best.rank() {
			shares = append(shares, Share{Worker: i})
		}
	}
	return shares
}

// rank orders the workers for new files. A file at a local worker would not survive the loss of the machine. A stopped
// consumer, unlike a failing one, leaves its files free to move.
func (w Worker) rank() int {
	isPrompt := w.Delay == InTurn || w.FreeSlots() > 0
	switch {
	case w.wantsFiles() && w.IsLocal:
		return 2
	case w.wantsFiles() && isPrompt:
		return 0
	case w.wantsFiles():
		return 1
	case w.IsLocal:
		return 5
	case w.State == Stopped, w.State == Abandoned:
		return 3
	}
	return 4
}
