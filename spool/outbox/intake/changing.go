package intake

import (
	"errors"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A program that opens, changes and closes a file several times a second never lets the file settle. In a kept directory,
// such a file is ready once in each Interval, at a moment at which a lease shows that it is closed. That version may be
// unfinished, so the Demand of the recipients decides whether it is taken.

// Demand says which recipients take a version of a kept file that has not settled.
type Demand uint8

// The demands.
const (
	DemandNone Demand = iota
	DemandSome
	DemandAll
	DemandNow // all recipients take it, and a command waits for it
)

// Unsettled is the reason of a kept file that keeps changing, while some recipient takes only its settled version.
var Unsettled = Reason{Code: "unsettled", Text: "not ready: it keeps changing, and an inbox that does not replace files gets it when the changes stop"}

const (
	minInterval = 10 * time.Second
	// MaxInterval is the longest result of Interval.
	MaxInterval = 5 * time.Minute
	// minChanging is how long a file must be closed and changed repeatedly before even a checkpoint takes it. A program that
	// only opens a finished file again, for example to correct its header, needs less.
	minChanging = 3 * time.Second
	// maxOpen is how long checks may find a changing file open before it counts as a file that is still being written.
	maxOpen = 2 * time.Second
	// leasePause separates the leases of a changing file that is not due.
	leasePause = 500 * time.Millisecond
	// retryShare divides the interval after a version that could not be read.
	retryShare = 4
)

// Interval returns the time between two versions of a kept file that keeps changing: one minute for each MiB, within limits.
func Interval(size int64) time.Duration {
	minutes := min(float64(size)/(1<<20), MaxInterval.Minutes())
	return max(minInterval, time.Duration(minutes*float64(time.Minute)))
}

// changeRun follows a file that changes again before it has settled.
type changeRun struct {
	changes     int
	firstClosed time.Time // zero until a lease shows that the file is closed
	lastClosed  time.Time
	hasNoLease  bool
	isRetry     bool // the caller could not read the previous version
	isDeclined  bool // a version was due, and some recipient has not taken it
}

// explain replaces the reason Settling once a recipient has declined a version.
func (c *changeRun) explain(why Reason) Reason {
	if why == Settling && c.isDeclined {
		return Unsettled
	}
	return why
}

// isClosedAfter reports whether the file is closed now, and has been closed repeatedly for the given time.
func (c *changeRun) isClosedAfter(interval time.Duration, isOpen func() (bool, error)) bool {
	now := time.Now()
	isDue := !c.firstClosed.IsZero() && now.Sub(c.firstClosed) >= interval
	if c.hasNoLease || (!isDue && now.Sub(c.lastClosed) < leasePause) {
		return false
	}
	busy, err := isOpen()
	c.hasNoLease = errors.Is(err, disk.ErrNoLease)
	if busy || err != nil {
		c.recordOpen()
		return false
	}
	c.firstClosed = earlier(c.firstClosed, now)
	c.lastClosed = now
	return isDue
}

// recordOpen is called when a check has found a writer.
func (c *changeRun) recordOpen() {
	if time.Since(c.lastClosed) > maxOpen {
		c.firstClosed = time.Time{}
	}
}

// isVersionDue reports whether a file that has not settled is ready nevertheless. why is the result of the present check.
func (f *Finder) isVersionDue(file *File, why Reason, hasChanged bool) bool {
	if why == HasWriter {
		file.run.recordOpen()
	}
	if why != Settling || !hasChanged || !f.checker.mayTakeUnsettled(file) {
		return false
	}
	file.run.changes++
	if file.run.changes == 1 { // an ordinary file changes once after its creation, and needs no further lease
		return false
	}
	file.Demand = f.cfg.Kept.DemandFor(file)
	if file.Demand == DemandNone && file.run.isDeclined { // a lease would only delay the file's program
		return false
	}
	isDue := file.run.isClosedAfter(f.intervalOf(file), func() (bool, error) { return IsOpenForWriting(f.dir, file.Name) })
	if isDue {
		file.run.isDeclined = file.Demand < DemandAll
	}
	return isDue && file.Demand != DemandNone
}

// intervalOf shortens the interval of a file for which a checkpoint waits, or whose previous version was not sent.
func (f *Finder) intervalOf(file *File) time.Duration {
	switch {
	case file.Demand == DemandNone: // the interval delays only the report
		return minInterval
	case file.Demand == DemandNow, f.checkpoints.awaits(file.Name), file.run.isRetry && f.checkpoints.isAnyOpen():
		return minChanging
	case file.run.isRetry:
		return max(minChanging, Interval(file.Stat.Size)/retryShare)
	}
	return Interval(file.Stat.Size)
}

// mayTakeUnsettled reports whether a file may be taken while it keeps changing. With Quiet or a longer settle time, the
// operator has stated that such a file is unfinished. On Windows, the checks would obstruct the file's program.
func (ck *checker) mayTakeUnsettled(file *File) bool {
	hasDefaultRule := ck.cfg.Ready == Auto && ck.cfg.Grace <= defaultSettle
	if ck.cfg.Kept == nil || !hasDefaultRule || ck.lacksCloseEvents {
		return false
	}
	return ck.volumeOf(file.Name, file.Stat).IsLocal()
}
