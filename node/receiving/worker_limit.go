package receiving

import (
	"math/bits"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// refillTime is how long the spare files of an automatic limit last. It covers a count, two round trips and a batch.
	refillTime = time.Second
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
}

// observe records a count, and returns the limit from now on. It returns 0 if there is none.
func (l *unfinishedLimit) observe(load spool.Load, now time.Time) int {
	if l.setting != config.UnfinishedAuto {
		return int(l.setting)
	}
	l.measure(load, now)
	slots := max(1, load.Slots)
	return slots + max(slots, l.filesPerRefill())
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

// filesPerRefill returns the files that the consumer finishes in refillTime. It rounds up to a power of two, because
// every change of the limit ends the polls that senders are holding.
func (l *unfinishedLimit) filesPerRefill() int {
	if l.busy <= 0 {
		return 0
	}
	files := uint(min(maxSpareFiles, refillTime.Seconds()*l.finished/l.busy))
	if files == 0 {
		return 0
	}
	return 1 << bits.Len(files-1)
}

// admits implements inbox.Config.Admits. If the count fails, the inbox rejects the file with the real cause.
func (r *role) admits(receiving int) bool {
	if r.isLeaving.Load() {
		return false
	}
	load, ok := r.worker.Load()
	return !ok || load.Unread+load.Running+receiving+r.countHeld() < load.Limit
}
