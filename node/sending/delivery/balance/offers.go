package balance

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	// MaxMove is the most files in one move.
	MaxMove = 256
	// margin is how many times longer a file must wait at a working donor than at its taker.
	margin = 2
	// toleratedFiles is how many paces of the taker a file may wait at a working donor, up to longWait.
	toleratedFiles = 3
	// longJobHorizons is the pace, in horizons, from which a worker gets no file before it has a free slot.
	longJobHorizons = 30
	// stallFactor is how many paces pass before a donor's last file counts as stalled.
	stallFactor = 10
)

// Reach says which files of a donor a move may take.
type Reach uint8

// The reaches. From Retries on, each includes the ones before it.
const (
	Unread  Reach = iota // files that the donor has not begun
	Stalled              // a file that is still in the inbox, although the donor's consumer may be working on it
	Retries              // files that await a retry
	Begun                // files that were running when the consumer stopped
	All                  // files whose output may still be on the donor's machine
)

// Offer is the number of files that a taker may get from a donor. Donor is an index.
type Offer struct {
	Donor, Files int
	Reach        Reach
}

// Takers returns the indexes of the workers that may get files, in the order in which they choose. A worker that would
// begin a file sooner comes first, and then a worker that is known to have a consumer.
func Takers(workers []Worker) (takers []int) {
	for i, w := range workers {
		if w.wantsFiles() {
			takers = append(takers, i)
		}
	}
	slices.SortStableFunc(takers, func(a, b int) int {
		first, second := workers[a], workers[b]
		return cmp.Or(cmp.Compare(first.wait(1), second.wait(1)), trueFirst(first.HasConsumer(), second.HasConsumer()))
	})
	return takers
}

// HasConsumer reports whether the worker is known to have had a consumer.
func (w Worker) HasConsumer() bool { return w.Slots > 0 || w.Pace > 0 }

// Offers returns the moves that would help a taker, best first. The sender starts the first one for which it has files
// at the donor.
func Offers(workers []Worker, taker int, failoverAfter time.Duration) (offers []Offer) {
	if !workers[taker].wantsFiles() {
		return nil
	}
	for donor, d := range workers {
		if donor == taker || d.State == Unsure {
			continue
		}
		p := pair{workers: workers, taker: taker, d: d, t: workers[taker]}
		files, reach := p.offer(failoverAfter)
		if p.t.IsLimited() {
			files = min(files, p.t.Room())
		}
		if files > 0 {
			offers = append(offers, Offer{Donor: donor, Files: min(files, MaxMove), Reach: reach})
		}
	}
	slices.SortStableFunc(offers, func(a, b Offer) int {
		first, second := workers[a.Donor], workers[b.Donor]
		return cmp.Or(
			trueFirst(first.GivesUp(), second.GivesUp()),
			cmp.Compare(second.State, first.State),
			cmp.Compare(second.wait(0), first.wait(0)),
		)
	})
	return offers
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// GivesUp reports whether the worker's files move even if no other worker is about to run out.
func (w Worker) GivesUp() bool { return w.State == Failing || w.IsDraining || w.Delay == Overdue }

// need returns how many files a worker lacks to fill its slots, and to have work for one horizon.
func (w Worker) need() int {
	horizon := w.Horizon.Seconds()
	hasLongJobs := w.secondsPerFile() > longJobHorizons*horizon
	wouldReturnThem := w.Delay == Overdue // it gives up every file that has no slot
	if w.State == OnTrial || hasLongJobs || wouldReturnThem || w.wait(0) > horizon/2 {
		return w.FreeSlots()
	}
	return max(w.FreeSlots(), int(min(MaxMove, math.Ceil((horizon-w.wait(0))/w.secondsPerFile()))))
}

// pair is a donor d and a taker t among the workers of a pool.
type pair struct {
	workers []Worker
	taker   int // the index of t
	d, t    Worker
}

// offer returns the files that may move from the donor to the taker.
func (p pair) offer(failoverAfter time.Duration) (files int, reach Reach) {
	d := p.d
	switch {
	case d.State == Lost:
		return p.accepted(d.Unfinished()), All
	case d.State == Abandoned:
		return p.accepted(d.Unfinished()), Begun
	case p.movesRetries():
		files := d.Unread + d.Retrying
		return min(files, p.share(files)), Retries
	}
	if files := p.unreadFiles(); files > 0 {
		return files, Unread
	}
	if p.isStalled(failoverAfter) {
		return 1, Stalled
	}
	return 0, Unread
}

// movesRetries reports whether the donor gives up files that await a retry. Such a file is a poor trial for a taker.
func (p pair) movesRetries() bool {
	awaitsTrial := p.d.State == OnTrial && p.d.Unread+p.d.Unsent == 0 // the move would take the file for the trial too
	isRetiring := p.d.State == Failing || awaitsTrial || p.d.IsDraining
	return isRetiring && p.d.Retrying > 0 && p.t.State == Working
}

// accepted returns the most files that the taker gets from a donor that has this many to give.
func (p pair) accepted(files int) int {
	if p.t.IsLimited() && (p.d.GivesUp() || p.d.State > OnTrial) { // new files would otherwise fill the room
		return min(files, p.t.Room())
	}
	if p.d.GivesUp() {
		return p.share(files)
	}
	return p.t.need()
}

// share returns how many of the files the taker would get if they were new, or its need if that is more.
func (p pair) share(files int) int {
	for _, s := range Shares(p.workers, files) {
		if s.Worker == p.taker {
			return max(s.Files, p.t.need())
		}
	}
	return p.t.need()
}

// unreadFiles returns how many unread files the taker gets.
func (p pair) unreadFiles() (files int) {
	d, t := p.d, p.t
	if d.State > OnTrial || d.IsDraining {
		return min(d.Unread, p.accepted(d.Unread))
	}
	spare := min(d.Unread, d.Unread+d.Running-d.slots()) // the donor is about to begin the others
	if spare <= 0 || d.wait(0) <= p.toleratedWait() {
		return 0
	}
	limit := min(spare, p.accepted(spare), MaxMove)
	if p.isOverdue() {
		return limit
	}
	for files < limit {
		atDonor := d.wait(-files)
		if atDonor < margin*t.wait(files+1) || atDonor <= p.toleratedWait() {
			break
		}
		files++
	}
	return files
}

// isOverdue reports whether the donor's files have missed their turn, and would not miss it again at the taker.
func (p pair) isOverdue() bool { return p.d.Delay == Overdue && p.t.Delay == InTurn }

// toleratedWait returns the seconds that a file may wait at a working donor. Equal workers differ by a few files by chance,
// and within one horizon the donor may begin a file before the sender knows.
func (p pair) toleratedWait() float64 {
	return max(p.d.Horizon.Seconds(), min(toleratedFiles*p.t.secondsPerFile(), longWait.Seconds()))
}

// isStalled reports whether the taker should get the file at which the donor seems to hang. The donor's consumer may have
// died without taking the file out of the inbox. Only the pace of the workers distinguishes that from a long job.
func (p pair) isStalled(failoverAfter time.Duration) bool {
	d, t := p.d, p.t
	isWanted := t.FreeSlots() > 0 || p.isOverdue()
	if !isWanted || t.HasStalled || d.Stall < failoverAfter {
		return false
	}
	if d.Running == 0 {
		return d.Unread > 0
	}
	mayReadInPlace := d.Slots == 0
	return mayReadInPlace && d.Unread == 0 && d.Stall >= stallFactor*cmp.Or(t.Pace, p.slowestPace())
}

func (p pair) slowestPace() time.Duration {
	return slices.MaxFunc(p.workers, func(a, b Worker) int { return cmp.Compare(a.Pace, b.Pace) }).Pace
}
