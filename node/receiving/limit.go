package receiving

import (
	"math/bits"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// refillTime is how long the spare files of an automatic limit last at first. It covers a count, two round trips and
	// a batch. It doubles, up to maxDoublings times, whenever a slot has found no file although the inbox was full before.
	refillTime   = time.Second
	maxDoublings = 3
	// doublingAge is how long a doubling lasts after the last such event.
	doublingAge = time.Minute
	// maxSpareFiles bounds the spare files of an automatic limit, unless the consumer has more slots.
	maxSpareFiles = 1024
	// paceDecay is the weight of the earlier measurements, each time the consumer finishes files.
	paceDecay = 0.5
)

// unfinishedLimit turns the setting max_unfinished into a number of files. It is not safe for concurrent use.
type unfinishedLimit struct {
	setting config.UnfinishedLimit

	last           spool.Load
	at             time.Time // of last; zero before the first count
	mostFinished   int       // the highest recent Load.Finished
	busy, finished float64   // decaying sums of seconds and files

	limit     int  // the last result
	wasFull   bool // the inbox has reached its limit since a slot last found no file
	doublings int  // of refillTime
	doubledAt time.Time
}

// observe records a count, and returns the limit from now on. Its Receiving counts only the jobs whose results wait.
func (l *unfinishedLimit) observe(load spool.Load, now time.Time) int {
	if l.setting > 0 {
		return int(l.setting)
	}
	l.measure(load, now)
	slots := max(1, load.Slots)
	if holdsResults := load.Receiving > 0; holdsResults { // an idle slot then says nothing about the senders
		l.wasFull = false
	}
	l.adaptRefillTime(load.Unread+load.Running, slots, now)
	l.limit = slots + max(slots, l.filesPerRefill())
	return l.limit
}

// adaptRefillTime lengthens the refill time if the senders need longer. The measured pace would otherwise be theirs, and
// the limit could never outgrow it. A count seldom meets the moment at which a fast consumer's inbox is quite full.
func (l *unfinishedLimit) adaptRefillTime(unfinished, slots int, now time.Time) {
	switch {
	case unfinished > max(slots, l.limit/2):
		l.wasFull = true
	case unfinished < slots && l.wasFull:
		l.wasFull = false
		l.doublings = min(maxDoublings, l.doublings+1)
		l.doubledAt = now
	}
	if l.doublings > 0 && now.Sub(l.doubledAt) >= doublingAge {
		l.doublings--
		l.doubledAt = now
	}
}

func (l *unfinishedLimit) measure(load spool.Load, now time.Time) {
	// A file that is just starting may count as both unread and running. Finished then dips, which is no progress.
	if l.at.IsZero() || l.mostFinished > load.Finished+max(1, load.Slots) {
		l.mostFinished = load.Finished
	}
	finished := max(0, load.Finished-l.mostFinished)
	l.mostFinished += finished
	if finished > 0 {
		l.busy *= paceDecay
		l.finished *= paceDecay
	}
	wasBusy := finished > 0 || l.last.Unread+l.last.Running > 0
	if wasBusy && !l.at.IsZero() {
		l.busy += now.Sub(l.at).Seconds()
		l.finished += float64(finished)
	}
	l.last = load
	l.at = now
}

// filesPerRefill returns the files that the consumer finishes in the refill time. It rounds up to a power of two, because
// every change of the limit ends the requests that senders are holding.
func (l *unfinishedLimit) filesPerRefill() int {
	if l.busy <= 0 {
		return 0
	}
	files := uint(min(maxSpareFiles, (refillTime<<l.doublings).Seconds()*l.finished/l.busy))
	if files == 0 {
		return 0
	}
	return 1 << bits.Len(files-1)
}

// admits implements inbox.Config.Admits. If the count fails, the inbox rejects the file with the real cause.
//
// Only an outbox can wait for room, and choose another worker. The default limit therefore spares other senders, such as curl.
func (r *role) admits(receiving int, isFromOutbox bool) bool {
	if r.isLeaving.Load() {
		return false
	}
	if !isFromOutbox && r.cfg.MaxUnfinished == 0 {
		return true
	}
	load, ok := r.worker.Load()
	return !ok || load.Unread+load.Running+receiving+r.countHeld() < load.Limit
}
