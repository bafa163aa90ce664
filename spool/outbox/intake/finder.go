package intake

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// File is a regular file in the directory, with its recipients or the reason why it is not taken.
type File struct {
	Name string
	Stat disk.Stat // as of the last check that found a change

	// To lists the file's queues, without duplicates. The file is taken as soon as it is ready. If
	// To is empty, the file stays, and Reason explains why.
	To     []Recipient
	Reason Reason
	// Verdict is the result of [Selection.JudgeName] under the newest filter. If it is zero, Config.Selection decides.
	Verdict Verdict
	// IsChanging reports that a kept file is ready although it has not settled. It was closed a moment ago.
	IsChanging bool
	// Demand is valid if IsChanging is set.
	Demand Demand

	movedIn bool      // the file was renamed in and has had no event since
	since   time.Time // when the settle time began, on the monotonic clock
	due     time.Time // when the next check is due
	// credit is how long the file had been unchanged before since, according to its ctime.
	credit time.Duration
	// isHurried makes Config.ShortSettle apply. A checkpoint has awaited the file, or it was probably renamed in.
	isHurried bool
	wasOpen   bool          // the last check found a writer
	retried   bool          // its reason is kept until the claim succeeds
	checks    int           // checks since the last event
	content   *contentCheck // nil unless only the content can show a writer
	run       changeRun
}

// WasMovedIn reports whether the file's last event was a rename into the directory.
func (file *File) WasMovedIn() bool { return file.movedIn }

// Recipient is a destination queue of a file. Copy plans store this struct on disk.
type Recipient struct {
	Queue string `json:"queue"`           // the queue's name; see outbox.QueueName
	Fixed bool   `json:"fixed,omitempty"` // no other collector may take over the file
}

// Finder finds the complete files in one directory. Find, ScheduleWake, IsUpToDate, PassHasWork, HasSettlingSince,
// PassPaused, PutBack and ClaimFailed must be called by one goroutine at a time. The other methods are safe for
// concurrent use.
type Finder struct {
	cfg           Config
	dir           *disk.Tree
	log           *slog.Logger
	wake          chan struct{}
	wantPass      atomic.Bool
	wantScheduled atomic.Bool // the next pass is a scheduled one
	lostWatch     atomic.Bool
	events        eventQueue
	records       reasonRecords
	checker       checker
	watch         *watcher // nil without events
	flush         flushState
	checkpoints   checkpoints
	guesses       guessCheck
	order         *ordering // nil unless Config.Ordered is set; it then replaces events and pass

	pass      *pass     // nil between passes
	recountAt time.Time // of a Scheduled directory; zero when no count is planned
	observed  observedSet
	timer     *time.Timer // wakes when the first observed file is due; nil until needed
	// returned holds the inodes of files that were put back, so that those rename events are
	// ignored.
	returned map[string]uint64
	// inNewDir has the entries whose pending events come from the listing of a new directory. The value reports that the
	// directory was renamed in.
	inNewDir map[string]bool
}

// New returns a Finder for an open directory, which the caller continues to own. The config must
// have its defaults applied.
func New(cfg Config, dir disk.Dir, log *slog.Logger) *Finder {
	on, err := dir.FileSystem()
	if err != nil { // the directory was moved a moment ago
		on = unknownFileSystem
	}
	if !on.IsLocal() { // every file of a backlog is observed for SettleUnseen
		cfg.Bounds.Observe = max(cfg.Bounds.Observe, cfg.Bounds.Reasons)
	}
	cfg.IsCopied = true
	if cfg.Kept == nil {
		cfg.Selection = cfg.OfOutbox()
	}
	f := &Finder{
		cfg:      cfg,
		dir:      disk.NewTree(dir),
		log:      log,
		wake:     make(chan struct{}, 1),
		events:   eventQueue{max: cfg.Bounds.Events, selection: cfg.Selection, moved: map[string]bool{}},
		records:  newReasonRecords(cfg.Bounds.Reasons),
		observed: observedSet{max: cfg.Bounds.Observe, files: map[string]*File{}},
		returned: map[string]uint64{},
		inNewDir: map[string]bool{},
	}
	f.checker = checker{
		cfg:              &f.cfg,
		dir:              f.dir,
		fs:               on,
		lacksCloseEvents: disk.HasWindowsRules(dir),
		reportFallback:   f.ReportFallback,
		volumes:          map[uint64]*volume{},
	}
	if cfg.Ordered {
		f.order = &ordering{events: orderedEvents{max: cfg.Bounds.Sorted}, mustList: true}
	}
	f.checkpoints = checkpoints{maxNames: cfg.Bounds.Reasons, scan: f.ScanOnSchedule}
	f.guesses = guessCheck{cfg: &f.cfg, dir: f.dir, checker: &f.checker, checkpoints: &f.checkpoints, drafts: map[string]draft{}}
	return f
}

// Close stops watching. The Finder must not be used afterwards.
func (f *Finder) Close() error {
	if f.timer != nil {
		f.timer.Stop()
	}
	if f.pass != nil {
		f.endPass()
	}
	if f.order != nil && f.order.pass != nil {
		f.order.pass.closeListing()
	}
	if f.watch != nil {
		return f.watch.close()
	}
	return nil
}

// Wake returns a channel of capacity one that receives a value when a file may have become ready.
// The caller should then call Find. An idle Finder sends nothing and runs no timers.
func (f *Finder) Wake() <-chan struct{} { return f.wake }

// Signal sends a value on the Wake channel without blocking.
func (f *Finder) Signal() { await.Signal(f.wake) }

// Rescan makes the next Find start a pass over the whole directory, and signals Wake. During a
// pass, it requests another pass after the current one.
func (f *Finder) Rescan() {
	f.wantPass.Store(true)
	f.Signal()
}

// Stats returns the numbers of waiting files and their reasons. It never waits for the disk.
func (f *Finder) Stats() Stats { return f.records.stats(time.Now()) }

// WaitReason returns the reason why a file is not taken, and the time
// since which it applies. The reason is zero if the file was taken, has not been checked yet, or
// exceeds Bounds.Reasons. [Selection.Judge] explains the entries that have no record.
func (f *Finder) WaitReason(name string) (why Reason, since time.Time) {
	why, since = f.records.lookup(name)
	if front, cause := f.records.front(); why.Text == "" && front != "" && filepath.IsLocal(name) {
		if _, err := f.dir.Stat(name); err == nil {
			return Reason{Text: fmt.Sprintf("%s: %s (%s)", Behind.Text, front, cause.Text)}, time.Time{}
		}
	}
	return why, since
}

// IsUpToDate reports whether every file in the directory has been checked since its last change.
func (f *Finder) IsUpToDate() bool {
	if f.isPassPending() || f.events.len() > 0 {
		return false
	}
	return f.order == nil || f.order.isIdle()
}

// PassPaused reports whether a pass has reached Bounds.Dirs and is paused until the next Rescan.
func (f *Finder) PassPaused() bool { return f.pass != nil && f.pass.paused }

// PassHasWork reports whether a pass is running or requested.
func (f *Finder) PassHasWork() bool { return f.isPassRunning() || f.wantPass.Load() }

// HasSettlingSince reports whether a file has been unchanged since t, and only has to stay so to become ready.
func (f *Finder) HasSettlingSince(t time.Time) bool {
	for _, file := range f.observed.files {
		isSettling := file.Reason == Settling || file.Reason == Resting || file.Reason == Unconfirmed
		if isSettling && !file.since.After(t) {
			return true
		}
	}
	return false
}

// isPassRunning reports whether a pass has begun and is not paused.
func (f *Finder) isPassRunning() bool { return f.pass != nil && !f.pass.paused }

// isPassPending reports whether a pass is running, paused or requested.
func (f *Finder) isPassPending() bool { return f.pass != nil || f.wantPass.Load() }

// findState is the state of one Find call.
type findState struct {
	ctx          context.Context
	admit        func(File) File
	maxReady     int // maximum number of ready files
	checksLeft   int // entries that may still be examined
	ready        []*File
	contentBytes *int64              // of the checker
	recipients   int                 // of all files in ready
	names        map[string]struct{} // the names in ready; an event and the pass may find the same file
	inPass       bool                // the current entry comes from the pass
}

// maxRecipients ends a Find whose files have that many recipients together. A claim needs memory for each
// recipient of each file.
const maxRecipients = 1 << 16

func (r *findState) add(file *File) {
	r.ready = append(r.ready, file)
	r.recipients += len(file.To)
}

func (r *findState) done() bool {
	isBatchFull := len(r.ready) >= r.maxReady || r.recipients >= maxRecipients
	isExhausted := r.checksLeft <= 0 || *r.contentBytes >= contentStep
	return isBatchFull || isExhausted || r.ctx.Err() != nil
}

// Find returns up to max files that are ready. It processes events first and then continues the
// pass over the directory. It examines a bounded number of entries and does not wait for files to
// become ready.
//
// admit is called for every candidate, repeatedly if the file is not ready at first. It sets To or
// Reason, and may set Verdict; see [Selection.Route]. It must not block.
//
// more reports that another Find would have work now. If it is false, wait for Wake. An error comes
// from reading the directory and may be returned together with files. A file that cannot be taken
// causes no error. It is counted in Stats with its reason.
func (f *Finder) Find(ctx context.Context, max int, admit func(File) File) (ready []*File, more bool, err error) {
	if f.cfg.Subdirectories && f.cfg.Kept == nil { // a copier keeps its directories open itself
		defer f.dir.Hold()()
	}
	f.checker.contentBytes = 0
	r := &findState{
		ctx:          ctx,
		maxReady:     max,
		checksLeft:   f.cfg.Bounds.Checks,
		names:        map[string]struct{}{},
		contentBytes: &f.checker.contentBytes,
		admit:        func(file File) File { return f.cfg.enforce(file, admit(file)) },
	}
	if f.watch != nil {
		f.watch.drain()
	}
	f.guesses.checkDue()
	if f.order != nil {
		more, err = f.findInOrder(r)
		return r.ready, more, err
	}
	if f.events.takeLost() {
		f.wantPass.Store(true)
		f.observed.clearMovedIn()
	}
	f.followSchedule()
	f.followFlush()
	f.followCheckpoints()
	// Reserve a quarter for the pass, so that a busy producer does not starve older files.
	if f.isPassPending() {
		r.maxReady -= r.maxReady / 4
	}
	f.checkDue(r)
	f.checkEvents(r)
	r.maxReady = max
	err = f.continuePass(r)
	f.checkDue(r) // use any capacity that the pass left, because each batch costs a sync
	f.checkEvents(r)
	return r.ready, f.more(), err
}

// more reports whether another Find would have work now.
func (f *Finder) more() bool {
	if at := f.observed.next(); !at.IsZero() && !at.After(time.Now()) {
		return true
	}
	if f.events.len() > 0 {
		return true
	}
	return f.PassHasWork() && !f.observed.full()
}

// ScheduleWake schedules a signal on Wake for the next due check, or for other if that is earlier and not
// zero. If nothing is due, it stops the timer.
func (f *Finder) ScheduleWake(other time.Time) {
	due := earlier(earlier(f.observed.next(), f.recountAt), earlier(f.guesses.next(), other))
	if f.order != nil {
		// Only Find renews the time. A caller that fails before Find would otherwise be woken without pause.
		due = earlier(due, f.order.due)
		f.order.due = time.Time{}
	}
	switch {
	case due.IsZero() && f.timer != nil:
		f.timer.Stop()
	case due.IsZero():
	case f.timer == nil:
		f.timer = time.AfterFunc(time.Until(due), f.Signal)
	default:
		f.timer.Reset(time.Until(due))
	}
}

// checkDue checks the observed files that are due.
func (f *Finder) checkDue(r *findState) {
	if r.done() {
		return // listing the due files would sort all of them
	}
	for _, file := range f.observed.due(time.Now()) {
		if r.done() {
			return
		}
		r.checksLeft--
		file.checks++
		f.checkName(r, file.Name, file.movedIn)
	}
}

// checkEvents checks the names that have pending events.
func (f *Finder) checkEvents(r *findState) {
	for !r.done() {
		eventName, movedIn, ok := f.events.next()
		if !ok {
			clear(f.inNewDir)
			return
		}
		if dir, is := strings.CutSuffix(eventName, "/"); is {
			f.addNewDir(r, dir, movedIn || f.inNewDir[eventName])
			continue
		}
		name, _ := f.fileFor(eventName)
		if file := f.observed.files[name]; file != nil {
			file.checks = 0
			file.wasOpen = false
			file.restart(time.Now()) // the settle time counts from the close, not from the last write
		}
		r.checksLeft--
		f.checkName(r, name, movedIn)
		delete(f.inNewDir, eventName)
	}
}

// fileFor returns the name of the file that an entry refers to. In DoneFile mode, a .done file
// refers to the file that it declares complete.
func (f *Finder) fileFor(name string) (subject string, isDone bool) {
	if f.cfg.Ready != DoneFile {
		return name, false
	}
	return strings.CutSuffix(name, DoneSuffix)
}

// followCheckpoints checks the settling files again when a checkpoint has begun. Its pass cannot do that while the
// observed set is full.
func (f *Finder) followCheckpoints() {
	if hasBegun := f.checkpoints.hasBegun.Swap(false); !hasBegun || f.cfg.ShortSettle >= f.cfg.Settle {
		return
	}
	for _, file := range f.observed.files {
		if !file.isHurried && !spool.IsDirectory(file.Name) {
			file.isHurried = true
			file.due = time.Now()
		}
	}
}
