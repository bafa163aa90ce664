package intake

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Kept is the record of a directory that keeps its files after they are taken. Find calls its methods.
type Kept interface {
	// Has reports whether this version of a file has been taken. Only a pass asks, because an event can reveal a
	// change that the metadata does not show.
	Has(name string, st disk.Stat) bool
	// Listed is called for each entry of a pass that is neither hidden nor ignored. That includes the files that Match,
	// Exclude and ExcludeFrom leave out.
	Listed(e disk.Entry)
	// EndPass is called when a pass has listed the whole directory.
	EndPass()
	// DemandFor is called for a file that changes again before it has settled.
	DemandFor(file *File) Demand
}

// OutdatedDoneFile is the reason of a kept file whose .done file may belong to an earlier version.
var OutdatedDoneFile = Reason{Code: "outdated-done-file", Text: "not ready: its .done file is older than the file"}

// Reading is the reason of a kept file that is ready, while it is compared with its last version or copied.
var Reading = Reason{Code: "reading", Text: "is being read"}

// BeginReading keeps a ready file in Stats until Claimed, Leave or Recheck is called for it. A file whose last attempt
// failed keeps its reason, so its status does not flap. So does a file that is Unsettled.
func (f *Finder) BeginReading(file *File) {
	why, _ := f.records.lookup(file.Name)
	if hasFailed := why.Remedy != "" || why.Kind == failedClaim; !hasFailed && why != Unsettled {
		f.records.put(file.Name, reasonRecord{Reason: Reading, version: versionOf(file.Stat)}, false)
	}
}

// Recheck checks a name again soon. It must not be called during Find, and ScheduleWake must follow.
func (f *Finder) Recheck(name string) {
	now := time.Now()
	file := &File{Name: name, since: now, run: changeRun{isRetry: true}}
	f.observe(&findState{}, file, disk.Stat{MTime: now}, Settling, min(f.cfg.Grace, maxCheckPause))
}

// Reasons returns why the matching files are not taken, for up to limit files.
func (f *Finder) Reasons(matches func(name string) bool, limit int) map[string]Reason {
	f.records.mu.Lock()
	defer f.records.mu.Unlock()
	found := map[string]Reason{}
	for name, n := range f.records.files {
		if len(found) < limit && matches(name) {
			found[name] = n.asOf(time.Now())
		}
	}
	return found
}

// Leave records why a file is not taken. The next event or pass checks it again.
func (f *Finder) Leave(name string, why Reason, since time.Time) {
	f.records.put(name, reasonRecord{Reason: why, at: since}, false)
}

// Reject is Leave for a cause that the caller has found by itself. The reason stays through later checks of the unchanged
// file. It must not be called during Find.
func (f *Finder) Reject(name string, why Reason) {
	st, _ := f.dir.Stat(name) // after an error, the next check replaces the reason
	f.record(name, st, why, false)
}

// IsListing reports whether a pass has open directories. It must not be called during Find.
func (f *Finder) IsListing() bool { return f.pass != nil }

// IsLocal reports whether a file is on a disk of this host. It must not be called during Find.
func (f *Finder) IsLocal(file *File) bool { return f.checker.volumeOf(file.Name, file.Stat).IsLocal() }

// HasChangeTime reports whether every write to a file changes its ctime. It must not be called during Find.
func (f *Finder) HasChangeTime(name string, st disk.Stat) bool {
	on := f.checker.volumeOf(name, st)
	return !st.CTime.IsZero() && on.HasChangeTimes() && !on.IsInMemory()
}

// HasLostWatch reports whether events have ended because the directory was removed or unmounted.
func (f *Finder) HasLostWatch() bool { return f.lostWatch.Load() }

// Busy returns the files that checks have found open or changing for at least the given time, each with the first check.
func (f *Finder) Busy(atLeast time.Duration) map[string]time.Time {
	f.records.mu.Lock()
	defer f.records.mu.Unlock()
	busy := map[string]time.Time{}
	for name, n := range f.records.files {
		if n.busyFor >= atLeast {
			busy[name] = n.busySince
		}
	}
	return busy
}

// keepRecord reports a file that Match, Exclude or ExcludeFrom leaves out as present. Its record would otherwise expire, and a later
// change of the patterns would send a file that was skipped or delivered.
func (f *Finder) keepRecord(e disk.Entry) {
	if f.cfg.Kept == nil || !e.Type.IsRegular() || f.cfg.Hides(e.Name) {
		return
	}
	if why := f.cfg.lastPathReason(strings.CutSuffix(e.Name, "/")); why == Excluded || why == ExcludedByFile || why == Unmatched {
		f.cfg.Kept.Listed(e)
	}
}

func (f *Finder) isTaken(r *findState, name string, st disk.Stat) bool {
	return f.cfg.Kept != nil && r.inPass && f.cfg.Kept.Has(name, st)
}

// mayBeKeptOpen replaces the lease that a claim requests after its rename. On Windows the check itself would obstruct a
// producer that opens the file again, so a renamed file must settle like any other.
func (ck *checker) mayBeKeptOpen(file *File) bool {
	if ck.cfg.Kept == nil {
		return false
	}
	if disk.HasWindowsRules(ck.dir) {
		return true
	}
	busy, _ := IsOpenForWriting(ck.dir, file.Name) // without a lease, the rename is the evidence
	return busy
}

func (ck *checker) hasOutdatedDoneFile(file *File) bool {
	if ck.cfg.Kept == nil {
		return false
	}
	done, err := ck.dir.Stat(file.Name + DoneSuffix)
	return err != nil || done.MTime.Before(file.Stat.MTime)
}

// EachPending calls visit for the entries that have failed, are to go or have an event. It reports whether it knows all
// of them. visit must not call the Finder.
func (f *Finder) EachPending(visit func(name string)) (isComplete bool) {
	f.events.mu.Lock()
	names := slices.Clone(f.events.order)
	isLost := f.events.lost
	f.events.mu.Unlock()
	for _, name := range names {
		if !f.cfg.Excludes(name, false) {
			visit(name)
		}
	}
	f.records.mu.Lock()
	defer f.records.mu.Unlock()
	for name, n := range f.records.files {
		if n.Outcome() != LeftOut {
			visit(name)
		}
	}
	for why := range f.records.extra {
		isLost = isLost || why.Outcome() != LeftOut
	}
	return f.records.isCounted && !isLost
}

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
	// minInterval is the shortest result of Interval.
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

// mayTakeUnsettled reports whether a file may be taken while it keeps changing. With Quiet or a long ShortSettle, the
// operator has stated that such a file is unfinished. On Windows, the checks would obstruct the file's program.
func (ck *checker) mayTakeUnsettled(file *File) bool {
	hasDefaultRule := ck.cfg.Ready == Auto && ck.cfg.ShortGrace() <= defaultSettle
	if ck.cfg.Kept == nil || !hasDefaultRule || ck.lacksCloseEvents {
		return false
	}
	return ck.volumeOf(file.Name, file.Stat).IsLocal()
}
