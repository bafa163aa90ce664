package intake

import (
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
