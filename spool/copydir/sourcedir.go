package copydir

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"math"
	"path"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// scanPausePerFile is the shortest pause between scheduled passes, for each entry. It keeps an idle tree below 1 % of a core.
const scanPausePerFile = 2 * time.Millisecond

// SourceError is an error of the copied directory as a whole.
type SourceError struct{ Err error }

func (e SourceError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e SourceError) Unwrap() error { return e.Err }

// sourceDir is the copied directory with its finder. It implements intake.Kept.
type sourceDir struct {
	Source
	cfg        *Config
	handle     *handle
	identity   disk.Stat
	mounts     submounts
	records    *ledger.Records
	unfinished map[string]bool         // the files with temporary names; only with Config.SendLast
	compared   map[string]*intake.File // the large files that wait for a comparison with their records

	isBlocked func(owed ledger.TargetSet, name string) bool // see unwritableDirs.blocksAll
	demandFor func(*intake.File) intake.Demand

	directories directorySet // only in a tree

	pass        passResult  // of the running pass
	ended       *passResult // until the ledger has it
	last        passResult
	nextScan    time.Time
	isAtOrigin  bool // it is stored where it was when it last had files
	isEmpty     bool // the last pass found nothing, although there are records
	awaitsRoute bool // a file had no recipient under the current routes
}

type passResult struct {
	entries               int
	newest                time.Time // the latest change of a file
	hasUnreadDir          bool      // a subdirectory was unreadable, or subdirectories are off
	skipped, discarded    string    // examples for the account
	unaccepted, ownResult string    // likewise
}

// newSourceDir takes ownership of opened.
func newSourceDir(cfg *Config, opened disk.Dir, identity disk.Stat, mounts submounts, records *ledger.Records) *sourceDir {
	h := &handle{Dir: opened, path: cfg.Dir}
	return &sourceDir{
		Source:     Source{Tree: disk.NewTree(h), ChecksWriters: cfg.Intake.Ready.ChecksWriters(), IsTree: cfg.Intake.Tree},
		cfg:        cfg,
		handle:     h,
		identity:   identity,
		mounts:     mounts,
		records:    records,
		unfinished: map[string]bool{},
		compared:   map[string]*intake.File{},
	}
}

// startFinder begins to watch the directory, and requests the first pass. The arguments are as in intake.Config.
func (d *sourceDir) startFinder(route func(intake.File) intake.File, moved func()) {
	cfg := d.cfg.Intake
	cfg.Kept = d
	cfg.Moved = moved
	cfg.Route = route
	cfg.Bounds.Count = 0          // the entries ahead of a pass are no backlog
	cfg.Bounds.Dirs = math.MaxInt // nextScan limits the cost of a pass
	d.finder = intake.New(cfg, d.handle, d.cfg.Logger)
	d.finder.Watch()
	d.finder.Rescan()
}

func (d *sourceDir) close() {
	_ = d.finder.Close() // it has only read
	d.release()
}

// isWatching reports whether the finder still covers a directory that has just been opened.
func (d *sourceDir) isWatching(st disk.Stat, mounts submounts) bool {
	isSame := st.Dev == d.identity.Dev && st.Ino == d.identity.Ino
	return isSame && !d.finder.HasLostWatch() && d.mounts.equals(mounts)
}

// release closes the directory unless a pass is reading it, so that its file system can be unmounted.
func (d *sourceDir) release() {
	d.handle.forget()
	if d.handle.Dir != nil && !d.finder.IsListing() {
		_ = d.handle.Close() // it was only read
	}
}

// resume undoes release. It takes ownership of opened.
func (d *sourceDir) resume(opened disk.Dir) error {
	if d.handle.Dir != nil {
		return opened.Close()
	}
	d.handle.Dir = opened
	return nil
}

// schedule starts a pass if one is due.
func (d *sourceDir) schedule(asked requests, hasNewRoutes bool) {
	hasPaused := !d.finder.IsListing() && !time.Now().Before(d.nextScan)
	if isDue := asked.scan && (hasPaused || d.cfg.Intake.Scheduled); isDue || asked.forceScan {
		d.finder.ScanOnSchedule()
	}
	if hasNewRoutes && d.awaitsRoute {
		d.awaitsRoute = false
		d.finder.Rescan()
	}
}

// find returns the next complete files that may have changed. The finder counts them until they are claimed or handed back.
func (d *sourceDir) find(ctx context.Context, route func(intake.File) intake.File) (ready []*intake.File, more bool, err error) {
	ready, more, err = d.finder.Find(ctx, ledger.BatchFiles, func(f intake.File) intake.File {
		if d.mounts.isUnmounted(f.Name) {
			d.records.Unmount(ledger.SumOf(f.Name))
			return intake.File{Verdict: intake.VerdictOf(reasonUnmounted)}
		}
		routed := route(f)
		d.recordRouted(f.Name, routed)
		return routed
	})
	if err != nil || ctx.Err() != nil {
		return nil, false, cmp.Or(ctx.Err(), error(SourceError{err}))
	}
	for _, f := range ready {
		d.finder.BeginReading(f)
	}
	return ready, more, nil
}

// recordRouted is called for each file that the finder examines. Its record no longer counts as current.
func (d *sourceDir) recordRouted(name string, routed intake.File) {
	if len(d.cfg.SendLast) > 0 {
		d.recordUnfinished(name, routed)
	}
	d.isEmpty = false
	if isLeftOut := routed.Reason.Kind == intake.Intended; isLeftOut {
		d.records.LeaveOut(ledger.SumOf(name))
		return
	}
	if len(routed.To) == 0 {
		d.awaitsRoute = true
	}
	d.records.Examine(ledger.SumOf(name))
}

// Has implements intake.Kept.
func (d *sourceDir) Has(name string, st disk.Stat) bool {
	r := d.records.Get(ledger.SumOf(name))
	d.pass.newest = latest(d.pass.newest, st.Changed())
	if !r.Exists() || r.Stamp != ledger.StampOf(st) || !d.isBlocked(r.Owed(), name) || d.isForgotten(r) {
		return false
	}
	if d.compared[name] != nil || r.IsDamaged() {
		return false
	}
	if r.IsExecutable() != d.isExecutable(st) && !r.IsSkipped { // the setting tree may have changed
		return false
	}
	if !r.State().IsCurrent() { // saves a search for each file of an idle directory
		d.records.Recognize(r.Key)
	}
	switch {
	case r.IsDiscarded():
		d.pass.discarded = firstName(d.pass.discarded, name)
	case !r.Unaccepted().IsEmpty():
		d.pass.unaccepted = firstName(d.pass.unaccepted, name)
	case !r.ResultOf().IsEmpty():
		d.pass.ownResult = firstName(d.pass.ownResult, name)
	case r.IsSkipped:
		d.pass.skipped = firstName(d.pass.skipped, name)
	}
	return true
}

// Listed implements intake.Kept.
func (d *sourceDir) Listed(e disk.Entry) {
	d.pass.entries++
	if d.IsTree {
		d.directories.addParents(e.Name)
	}
	if e.Type.IsRegular() {
		d.records.List(ledger.SumOf(e.Name))
	}
	d.pass.hasUnreadDir = d.pass.hasUnreadDir || e.Type.IsDir()
}

// EndPass implements intake.Kept.
func (d *sourceDir) EndPass() {
	d.isEmpty = d.pass.entries == 0 && d.records.Len() > 0
	d.nextScan = time.Now().Add(time.Duration(d.pass.entries) * scanPausePerFile)
	d.directories.endPass()
	d.last = d.pass
	d.ended = new(d.pass)
	d.pass = passResult{}
}

// DemandFor implements intake.Kept.
func (d *sourceDir) DemandFor(f *intake.File) intake.Demand { return d.demandFor(f) }

// isInPass reports whether a pass is running, or has ended without being applied to the records.
func (d *sourceDir) isInPass() bool { return d.finder.IsListing() || d.ended != nil }

// takeEndedPass returns the result of a pass once, and otherwise nil.
func (d *sourceDir) takeEndedPass() *passResult {
	pass := d.ended
	d.ended = nil
	return pass
}

// provesDeletions reports whether the files that a pass has not listed are gone. A directory that is empty, or partly
// unreadable or unmounted, proves no deletion.
func (d *sourceDir) provesDeletions(pass passResult) bool {
	isPartial := (pass.hasUnreadDir && d.cfg.Intake.Subdirectories) || len(d.mounts.missing) > 0
	return pass.entries > 0 && !isPartial
}

// updateOrigin is called after each pass.
func (d *sourceDir) updateOrigin(guard mountGuard, pass passResult) (err error) {
	if !d.isAtOrigin {
		d.isAtOrigin, err = guard.checkOrigin(pass)
	}
	return err
}

// sampleUnaccepted offers an example for the account before a pass finds one.
func (d *sourceDir) sampleUnaccepted(name string) {
	d.pass.unaccepted = cmp.Or(d.pass.unaccepted, name)
	d.last.unaccepted = cmp.Or(d.last.unaccepted, name)
}

// sampleOwnResult is like sampleUnaccepted.
func (d *sourceDir) sampleOwnResult(name string) {
	d.pass.ownResult = cmp.Or(d.pass.ownResult, name)
	d.last.ownResult = cmp.Or(d.last.ownResult, name)
}

// awaitComparison keeps a large ready file until largeReads has read it.
func (d *sourceDir) awaitComparison(f *intake.File) {
	if waiting := d.compared[f.Name]; waiting == nil || !waiting.Stat.Same(f.Stat) {
		d.compared[f.Name] = f
	}
}

func (d *sourceDir) endComparison(name string) { delete(d.compared, name) }

// recordUnfinished remembers a file that is expected to be renamed. The finder keeps no record of it.
func (d *sourceDir) recordUnfinished(name string, routed intake.File) {
	ending := spool.IncompleteSuffix(name)
	isTemporary := ending != "" && ending != "~" // an editor's backup keeps its name
	why := routed.Verdict.Reason
	isHeldBack := why == intake.AwaitsRename || why == intake.WorkingFile
	awaitsRename := why == intake.AwaitsDirRename || (isTemporary && isHeldBack)
	if awaitsRename && len(d.unfinished) < intake.DefaultBounds.Reasons {
		d.unfinished[name] = true
	}
}

// forgetFinished drops the temporary names that have vanished, or have been taken after all.
func (d *sourceDir) forgetFinished() {
	maps.DeleteFunc(d.unfinished, func(name string, _ bool) bool {
		_, err := d.Tree.Stat(name)
		r := d.records.Get(ledger.SumOf(name))
		return errors.Is(err, fs.ErrNotExist) || r.State().IsCurrent()
	})
}

// listPending returns the files and directories that are unfinished, have failed or are not mounted, and whether the finder
// knows all of them.
func (d *sourceDir) listPending() (pending map[string]bool, isComplete bool) {
	d.forgetFinished()
	pending = maps.Clone(d.unfinished)
	isComplete = d.finder.EachPending(func(name string) { pending[name] = true })
	for _, point := range d.mounts.missing {
		pending[point] = true
	}
	return pending, isComplete
}

func (d *sourceDir) excludes(name string) bool { return d.cfg.excludes(name) }

// isLeftOut reports whether a recorded file must not be read now.
func (d *sourceDir) isLeftOut(name string) bool {
	return d.excludes(name) || d.mounts.isUnmounted(name)
}

// isForgotten reports whether a record no longer describes its name. In a tree, a name that returns is compared again.
func (d *sourceDir) isForgotten(r ledger.Record) bool { return r.AbsentAt != 0 && d.mayForget(r) }

// mayForget excludes the files that must not be sent if they return.
func (d *sourceDir) mayForget(r ledger.Record) bool {
	return d.IsTree && !r.IsSkipped && !r.IsDamaged()
}

// isExecutable returns the value of [ledger.Record.IsExecutable] for a file.
func (d *sourceDir) isExecutable(st disk.Stat) bool { return d.IsTree && spool.IsExecutable(st.Mode) }

// createdAt returns the modification time where the file system does not record the creation.
func (d *sourceDir) createdAt(f *intake.File) time.Time {
	parent, err := d.Tree.OpenDir(path.Dir(f.Name))
	if err != nil {
		return f.Stat.MTime
	}
	defer func() { _ = parent.Close() }() // it was only read
	id, err := disk.IdentityOf(parent, path.Base(f.Name))
	if err != nil || id.Born == 0 {
		return f.Stat.MTime
	}
	return time.Unix(0, id.Born)
}

// readInto reads one version of a file, and returns its digests.
func (d *sourceDir) readInto(ctx context.Context, v remote.Version, w *stagedWriter) (content, error) {
	source := d.Source
	source.held = w.original
	err := source.Read(ctx, v, nil, w)
	return w.hasher.finish(), cmp.Or(ctx.Err(), err)
}

// firstName chooses an example that does not depend on the order of a listing. example may be "".
func firstName(example, name string) string {
	if example == "" || name < example {
		return name
	}
	return example
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
