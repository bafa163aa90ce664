package intake

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// File is a regular file of the directory: how it was found, where it is to go, and why it is
// still there.
type File struct {
	Name string
	Stat disk.Stat // at the last look that saw a change
	// Old says that version 1 had claimed the file. It keeps its id, so its recipients must be
	// final. Only are the collectors that still lack it, when some have it or it was bound to one.
	Old  bool
	Only []string

	// To are the queues that the file is for, each once; it is taken as soon as it
	// is ready. If there are none it stays, for Reason in words.
	To     []Recipient
	Reason string
	// Final says that the name is the file's own, though it looks like that of an
	// unfinished upload.
	Final bool
	// InTempDir says that a directory in the file's path has a temporary name.
	InTempDir bool

	movedIn bool      // it was renamed into the directory, and nothing happened to it since
	since   time.Time // since when it has not changed, on our monotonic clock
	due     time.Time // for another look
	// credit is how long the file had been unchanged before since, according to its ctime.
	credit  time.Duration
	wasOpen bool // the last check found a writer
	retried bool // its note is kept until the claim succeeds
	looks   int  // since the last event
}

// Recipient is a queue that a file is for. Plans on disk have it as it is here.
type Recipient struct {
	Queue string `json:"queue"`           // its name, see outbox.QueueName
	Fixed bool   `json:"fixed,omitempty"` // nobody else may take the file: it is this collector's copy
}

// Finder finds the finished files of one directory. One goroutine at a time calls Find, Arm,
// Quiet, Rests, PutBack and NotTaken; the other methods are safe for concurrent use.
type Finder struct {
	cfg      Config
	dir      *disk.Tree
	log      *slog.Logger
	wake     chan struct{}
	wantPass atomic.Bool
	wantTake atomic.Bool // the next pass is a scheduled one
	events   eventQueue
	notes    notes
	watch    *watcher // nil without events
	fs       disk.FileSystem
	opens    *openFiles // nil where leases work for every file, and without events
	clock    fileClock

	pass      *pass     // nil between passes
	recountAt time.Time // of a Scheduled directory; zero when no count is planned
	observed  observedSet
	timer     *time.Timer // wakes when the first observed file is due; nil until needed
	// returned are the inodes of files that were put back: the event of that is no news.
	returned map[string]uint64
}

// New returns a Finder for an open directory, which the caller continues to own. The config must
// have its defaults applied.
func New(cfg Config, dir disk.Dir, log *slog.Logger) *Finder {
	on, err := disk.FileSystemOf(dir.Path())
	if err != nil { // the directory was moved a moment ago
		on = disk.FileSystem{Kind: disk.OtherRemote, Name: "an unknown file system"}
	}
	return &Finder{
		cfg: cfg, fs: on, dir: disk.NewTree(disk.GuardLeases(dir, on)), log: log, wake: make(chan struct{}, 1),
		events: eventQueue{max: cfg.Bounds.Events, moved: map[string]bool{}}, notes: newNotes(cfg.Bounds.Notes),
		observed: observedSet{max: cfg.Bounds.Observe, files: map[string]*File{}}, returned: map[string]uint64{},
	}
}

// Close stops watching. Nothing else is called afterwards.
func (f *Finder) Close() error {
	if f.timer != nil {
		f.timer.Stop()
	}
	if f.watch != nil {
		return f.watch.close()
	}
	return nil
}

// Wake returns a channel of capacity one. A value says that something may have
// become ready: call Find. Nothing is sent while nothing happens; there are no
// timers in an idle outbox.
func (f *Finder) Wake() <-chan struct{} { return f.wake }

// Signal leaves a value in Wake.
func (f *Finder) Signal() {
	select {
	case f.wake <- struct{}{}:
	default: // a signal is waiting already, and covers this one
	}
}

// Rescan makes the next Find begin a pass over the whole directory, and wakes.
// During a pass it asks for one more after it.
func (f *Finder) Rescan() {
	f.wantPass.Store(true)
	f.Signal()
}

// Stats tells what waits in the directory, and why. It never waits for the disk.
func (f *Finder) Stats() Stats { return f.notes.stats(time.Now()) }

// Why tells why a file is not taken, in words as [Remedy] knows them, and since when it has been like
// that; "" when it was taken, or when nobody has looked at it yet. Among very many files it may not be known.
func (f *Finder) Why(name string) (words string, rejected bool, since time.Time) {
	if filepath.IsLocal(name) && f.ignores(name, false) {
		if _, err := os.Lstat(filepath.Join(f.dir.Path(), name)); err == nil {
			return Ignored, false, time.Time{}
		}
	}
	why, since := f.notes.of(name)
	return why.words, why.rejected, since
}

// Quiet reports whether every file in the directory was looked at since it changed.
func (f *Finder) Quiet() bool { return f.pass == nil && !f.wantPass.Load() && f.events.len() == 0 }

// Rests reports whether a pass over very many directories waits for the next Rescan.
func (f *Finder) Rests() bool { return f.pass != nil && f.pass.rests }

// round is one Find.
type round struct {
	ctx    context.Context
	admit  func(File) File
	room   int // files it may still find
	looks  int // entries it may still look at
	ready  []*File
	names  map[string]struct{} // of ready: an event and the pass may tell of one file
	inPass bool                // the entry looked at came from the pass
}

func (r *round) over() bool { return len(r.ready) >= r.room || r.looks <= 0 || r.ctx.Err() != nil }

// Find returns up to max files that are ready. It looks first at names from events, then
// goes on with the pass over the directory, at a bounded number of entries, and returns early
// rather than wait for a file. admit is asked about every file that could be taken, more than
// once if it is not ready at first, and sets To, or Reason, and Final; it must not block.
//
// More says that a Find right now would have work; when it is false, wait for Wake. An error is
// that of reading the directory, and may come with files. A file that can't be taken is never an
// error: it is counted, with the reason, in Stats.
func (f *Finder) Find(ctx context.Context, max int, admit func(File) File) (ready []*File, more bool, err error) {
	r := &round{ctx: ctx, admit: admit, room: max, looks: f.cfg.Bounds.Looks, names: map[string]struct{}{}}
	if f.watch != nil {
		f.watch.drain()
	}
	if f.events.takeLost() {
		f.wantPass.Store(true)
		f.observed.distrust()
	}
	f.followSchedule()
	// A quarter is kept for the pass, so that a busy producer does not starve
	// what lies there from before.
	if f.pass != nil || f.wantPass.Load() {
		r.room -= r.room / 4
	}
	f.lookAtDue(r)
	f.lookAtEvents(r)
	r.room = max
	err = f.lookAtPass(r)
	f.lookAtDue(r) // what the pass left of its quarter: each claim costs a sync
	f.lookAtEvents(r)
	return r.ready, f.more(), err
}

// more reports whether a Find right now would have work.
func (f *Finder) more() bool {
	if at := f.observed.next(); !at.IsZero() && !at.After(time.Now()) {
		return true
	}
	return f.events.len() > 0 || ((f.pass != nil && !f.pass.rests || f.wantPass.Load()) && !f.observed.full())
}

// Arm has Wake signal when the first observed file is due, or at another time if that is sooner
// and not zero. With nothing to wait for no timer runs.
func (f *Finder) Arm(other time.Time) {
	due := earlier(earlier(f.observed.next(), f.recountAt), other)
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

// lookAtDue looks at the observed files whose time has come.
func (f *Finder) lookAtDue(r *round) {
	for _, ob := range f.observed.due(time.Now()) {
		if r.over() {
			return
		}
		r.looks--
		ob.looks++
		f.look(r, ob.Name, ob.movedIn)
	}
}

// lookAtEvents looks at the names that events told of.
func (f *Finder) lookAtEvents(r *round) {
	for !r.over() {
		told, movedIn, ok := f.events.next()
		if !ok {
			return
		}
		if dir, is := strings.CutSuffix(told, "/"); is {
			f.lookInto(r, dir)
			continue
		}
		name, _ := f.subject(told)
		if ob := f.observed.files[name]; ob != nil {
			ob.looks, ob.wasOpen = 0, false
			ob.restart(time.Now()) // the settle time counts from the close, not from the last write
		}
		r.looks--
		f.look(r, name, movedIn)
	}
}

// subject returns the file an entry is about, in DoneFile the one that a .done file
// belongs to.
func (f *Finder) subject(name string) (subject string, isDone bool) {
	if f.cfg.Ready != DoneFile {
		return name, false
	}
	return strings.CutSuffix(name, DoneSuffix)
}

// look decides about one name: it becomes ready, or is observed, or stays.
func (f *Finder) look(r *round, name string, movedIn bool) {
	if _, twice := r.names[name]; twice || silentName(name) || f.ignores(name, false) {
		return
	}
	st, err := f.dir.Stat(name)
	if errors.Is(err, fs.ErrNotExist) || st.Mode.IsDir() && f.ignores(name, true) {
		f.forget(name)
		return
	}
	if why := f.refuse(name, st, err); why.words != "" {
		f.leave(r, name, st, why)
		return
	}
	if ino, back := f.returned[name]; back && movedIn {
		delete(f.returned, name)
		if ino == st.Ino {
			return
		}
		movedIn = false // on some file systems a rename changes the inode number
	}
	to := r.admit(File{Name: name, Stat: st})
	awaitsRename := !movedIn && !to.Final && f.cfg.Ready != DoneFile && spool.UnfinishedEnding(name) != ""
	switch {
	case to.InTempDir && f.cfg.Ready != DoneFile:
		f.leave(r, name, st, reason{words: AwaitsDirRename})
		return
	case awaitsRename && r.inPass:
		f.leave(r, name, st, reason{words: AwaitsRename})
		return
	case len(to.To) == 0 && !awaitsRename:
		f.leave(r, name, st, reason{words: cmp.Or(to.Reason, Unwanted)})
		return
	case f.awaitsSchedule(r, name):
		f.leave(r, name, st, reason{words: Scheduled})
		return
	}
	file := f.observed.files[name]
	if file == nil {
		file = &File{Name: name, Stat: st, since: time.Now()}
		if r.inPass {
			file.credit = f.clock.age(st, f.fs, file.since)
		}
	}
	file.To, file.movedIn = to.To, movedIn
	if awaitsRename {
		// Looked at for some seconds, so that its name is not counted for long once it is gone.
		why, after := f.later(file, reason{words: AwaitsRename})
		f.wait(r, file, st, why, after)
		return
	}
	if why, after := f.isReady(file, st); why.words != "" {
		f.wait(r, file, st, why, after)
		return
	}
	r.names[name] = struct{}{}
	r.ready = append(r.ready, file)
	f.observed.drop(name)
}

// refuse returns the reason why an entry cannot be sent, if there is one. It checks the name
// before the error of Stat, because Stat fails below a directory whose name is not UTF-8.
func (f *Finder) refuse(name string, st disk.Stat, err error) reason {
	check := spool.CheckName
	if f.cfg.Subdirectories {
		check = spool.CheckPath
	}
	if err := check(name); err != nil {
		return reason{err.Error(), true}
	}
	if err != nil {
		return unreadable(err)
	}
	return reason{disk.TypeWords(st.Mode), true}
}

// wait puts a file that is not ready among the observed ones if it is to be
// looked at again.
func (f *Finder) wait(r *round, file *File, now disk.Stat, why reason, after time.Duration) {
	if after == 0 || file.looks >= maxLooks && f.observed.full() { // files that never come to rest must not hold up the pass
		f.leave(r, file.Name, now, why)
		return
	}
	file.due, file.Reason = time.Now().Add(after), why.words
	if !f.observed.put(file) {
		f.wantPass.Store(true) // no room: a later pass finds it again
	}
	f.notes.put(file.Name, reason{words: why.words}, now.Changed(), r.inPass)
}

// leave notes why a file stays where it is. The next event or pass looks again.
func (f *Finder) leave(r *round, name string, st disk.Stat, why reason) {
	f.observed.drop(name)
	f.notes.put(name, why, st.Changed(), r.inPass)
}

func (f *Finder) forget(name string) {
	f.observed.drop(name)
	f.notes.forget(name)
}

// Taken has a file that was renamed away no longer count.
func (f *Finder) Taken(file *File) { f.notes.forget(file.Name) }

// Claiming is Taken for a claim that may still be undone. It is followed by Kept, PutBack or
// NotTaken. A file whose last claim failed keeps its reason meanwhile, so its status does not flap.
func (f *Finder) Claiming(file *File) { file.retried = f.notes.forgetUnlessFailed(file.Name) }

// Kept records that a claim succeeded.
func (f *Finder) Kept(file *File) {
	if file.retried {
		f.notes.forget(file.Name)
	}
}

// NotTaken notes why a ready file can't be claimed. What time may heal, such as a
// full disk, is tried again by itself; the rest with the next event or pass.
func (f *Finder) NotTaken(file *File, err error) {
	if errors.Is(err, fs.ErrNotExist) {
		f.notes.forget(file.Name)
		return
	}
	why, after := reason{words: Unclaimed + disk.ErrWords(err)}, f.cfg.Settle
	if disk.IsNotPermitted(err) || disk.IsCrossDevice(err) {
		why.rejected, after = true, 0
	}
	file.looks = 0
	f.wait(&round{}, file, file.Stat, why, after)
}

// PutBack observes a file again that was taken too early and is back under its name. Seen is
// what it was then; why is HasWriter or Settling, or err says why it can't be read.
func (f *Finder) PutBack(file *File, seen disk.Stat, why string, err error) {
	// At most as many are kept as are observed; an event that is not recognised costs one
	// more claim.
	if len(f.returned) >= f.observed.max {
		clear(f.returned)
	}
	f.returned[file.Name] = file.Stat.Ino // as it was found: it may not be readable
	because, after, now := reason{words: why}, f.shortPause(), file.Stat
	if err != nil {
		because, after = unreadable(err), 0
		if st, err := f.dir.Stat(file.Name); err == nil {
			now = st // the way there and back has changed its time
		}
	}
	file.Stat, file.movedIn, file.looks = seen, false, 0
	file.restart(time.Now())
	f.wait(&round{}, file, now, because, after)
	if err == nil && f.notes.putBack(file.Name) >= maxPutBacks {
		file.due = time.Now().Add(reclaimPause * f.cfg.Grace)
	}
}
