package intake

import (
	"errors"
	"io"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// pass is one scan of the directory, spread over as many Find calls as necessary. It holds one
// chunk of names and two open listings, regardless of the directory's size.
type pass struct {
	list  disk.Lister
	chunk []disk.Entry
	// seen is the number of files examined so far. A second lister, counter, counts the total.
	seen    int
	counter disk.Lister // nil until countAhead starts, and after it ends
	counted int
	ended   bool // the counter has reached the end
	// These fields apply to a tree. walk is list as a disk.Walk, dirs is the number of directories
	// read when the pass last resumed, and paused reports that the pass waits for the next Rescan.
	walk      *disk.Walk
	dirs      int
	paused    bool
	scheduled bool // a scheduled scan; see Config.Scheduled
}

// continuePass continues the pass or starts a requested one. It makes no progress while the observed
// set is full.
func (f *Finder) continuePass(r *findState) error {
	r.inPass = true
	defer func() { r.inPass = false }()
	switch {
	case f.isPassRunning():
	case !f.wantPass.Load() || r.done():
		return nil
	case f.pass != nil:
		f.wantPass.Store(f.checkpoints.isActive()) // a checkpoint needs a pass from the beginning
		f.pass.paused = false
		f.pass.dirs = f.pass.walk.Dirs
	default:
		if err := f.beginPass(); err != nil {
			return err
		}
	}
	for !r.done() && !f.observed.full() {
		reads := len(f.pass.chunk) == 0
		e, err := f.pass.next(f.cfg.Bounds.Chunk)
		if reads && f.watch != nil {
			f.watch.drain() // gets the events of all files that were renamed in before this read
		}
		if errors.Is(err, io.EOF) {
			f.planRecount()
			f.endPass()
			f.records.endPass()
			f.checkpoints.endPass()
			if f.cfg.Kept != nil {
				f.cfg.Kept.EndPass()
			}
			return nil
		}
		if err != nil {
			f.wantScheduled.CompareAndSwap(false, f.pass.scheduled)
			f.endPass()
			f.wantPass.Store(true)
			return err
		}
		f.checkEntry(r, e)
		mayPause := f.pass.walk != nil && len(f.pass.chunk) == 0
		if mayPause && f.pass.walk.Dirs-f.pass.dirs >= f.cfg.Bounds.Dirs && !f.checkpoints.isActive() {
			f.planRecount()
			f.pass.paused = true
			return nil
		}
	}
	if f.observed.full() {
		f.records.markUncounted()
	}
	return f.countAhead()
}

func (f *Finder) beginPass() error {
	list, walk, err := f.list(f.watchSubdir, f.leaveOut)
	if err != nil {
		return err
	}
	p := &pass{list: list, walk: walk}
	f.wantPass.Store(false)
	p.scheduled = f.takeScheduled()
	if p.walk != nil {
		p.walk.Omitted = f.countOmitted
	}
	f.pass = p
	f.records.beginPass()
	f.checkpoints.beginPass()
	return nil
}

// list starts listing the directory or the tree. See disk.Tree.Walk for enter.
func (f *Finder) list(enter func(dir string), skip func(name string, isDir bool) bool) (disk.Lister, *disk.Walk, error) {
	if !f.cfg.Subdirectories {
		l, err := f.dir.List()
		return l, nil, err
	}
	w, err := f.dir.Walk(enter)
	if err != nil {
		return nil, nil, err
	}
	w.Skip = func(dir string) bool { return skip(dir, true) }
	if f.cfg.Tree {
		w.Fills = f.cfg.Fills
	}
	return w, w, nil
}

func (f *Finder) endPass() {
	p := f.pass
	f.pass = nil
	_ = p.list.Close() // nothing was written
	if p.counter != nil {
		_ = p.counter.Close()
	}
}

// next returns the next entry or io.EOF. An entry without a name means that a step of the walk
// found nothing.
func (p *pass) next(chunk int) (disk.Entry, error) {
	if len(p.chunk) == 0 {
		es, err := p.list.Next(chunk)
		if err != nil || len(es) == 0 {
			return disk.Entry{}, err
		}
		p.chunk = es
	}
	e := p.chunk[0]
	p.chunk = p.chunk[1:]
	if countedEntry(e) {
		p.seen++
	}
	return e, nil
}

// countedEntry reports whether an entry counts as a waiting file.
func countedEntry(e disk.Entry) bool { return e.Type.IsRegular() && !isHidden(e.Name) }

// checkEntry checks one directory entry.
func (f *Finder) checkEntry(r *findState, e disk.Entry) {
	r.checksLeft--
	if isLeftOut := f.leaveOut(e.Name, e.Type.IsDir()); isLeftOut {
		f.keepRecord(e)
		return
	}
	f.records.markSeen(e.Name)
	name, isDone := f.fileFor(e.Name)
	if !isDone {
		f.checkpoints.markListed(name)
	}
	if e.Type.IsDir() && f.isOwn(e.Name) {
		f.leaveInPlace(r, e.Name, disk.Stat{}, OwnEntry)
		return
	}
	if f.cfg.Kept != nil {
		f.cfg.Kept.Listed(e)
	}
	if _, back := f.returned[e.Name]; !back && f.events.has(e.Name) { // the event shows how the file arrived, and causes its own check
		return
	}
	if f.cfg.Subdirectories && e.Type.IsDir() {
		f.leaveInPlace(r, e.Name, disk.Stat{}, Unentered(e.Name))
		return
	}
	if why := checkType(e.Type); why.Text != "" {
		f.leaveInPlace(r, e.Name, disk.Stat{}, why)
		return
	}
	if isDone { // the file is checked under its own entry, if it exists
		if _, err := f.dir.Stat(name); err != nil {
			f.leaveInPlace(r, e.Name, disk.Stat{}, OrphanedDoneFile)
		} else if f.cfg.Kept != nil { // an outbox removes it with its file
			f.records.countLeftOut(e.Name, DoneFlag)
		}
		return
	}
	if file := f.observed.files[name]; file != nil {
		f.record(name, file.Stat, file.Reason, true)
		return
	}
	f.checkName(r, name, false)
}

func (f *Finder) isOwn(name string) bool {
	_, err := f.dir.Stat(name)
	return disk.IsOwn(err)
}

// countAhead counts more of the entries that the pass has not reached, so that Stats shows the
// backlog long before the pass ends.
func (f *Finder) countAhead() error {
	p := f.pass
	if p.counter == nil && !p.ended {
		l, _, err := f.list(nil, f.cfg.Excludes)
		if err != nil {
			return err
		}
		p.counter = l
	}
	for left := f.cfg.Bounds.Count; left > 0 && !p.ended; left -= f.cfg.Bounds.Chunk {
		es, err := p.counter.Next(f.cfg.Bounds.Chunk)
		for _, e := range es {
			if countedEntry(e) {
				p.counted++
			}
		}
		if errors.Is(err, io.EOF) {
			p.ended = true
			err = p.counter.Close()
			p.counter = nil
		}
		if err != nil {
			return err
		}
	}
	f.records.setAhead(max(0, p.counted-p.seen))
	return nil
}

// The pause between two passes that count the files of a Scheduled directory.
const (
	recountPause        = 2 * time.Second
	recountPausePerFile = 100 * time.Microsecond // keeps counting cheap in a large directory
)

// ScanOnSchedule is Rescan at a scheduled time. Only this pass takes files from a Scheduled
// directory. A file that the pass finds still settling is taken when it is ready.
func (f *Finder) ScanOnSchedule() {
	f.wantScheduled.Store(f.cfg.Scheduled)
	f.Rescan()
}

// takeScheduled reports whether the pass that begins now takes files from a Scheduled directory.
func (f *Finder) takeScheduled() bool {
	isRequested := f.wantScheduled.Swap(false)
	return isRequested || (f.cfg.Scheduled && f.checkpoints.isActive())
}

// followSchedule requests a scheduled pass or a counting pass when either is due.
func (f *Finder) followSchedule() {
	if !f.cfg.Scheduled {
		return
	}
	if f.wantScheduled.Load() && f.pass != nil && !f.pass.scheduled {
		f.endPass() // it has already skipped files
	}
	if f.isRecountDue() || f.isScheduledPassDue() {
		f.recountAt = time.Time{}
		f.wantPass.Store(true)
	}
}

// isRecountDue reports whether the time for a counting pass has come.
func (f *Finder) isRecountDue() bool { return !f.recountAt.IsZero() && !time.Now().Before(f.recountAt) }

// isScheduledPassDue reports whether a scheduled pass is requested and can begin.
func (f *Finder) isScheduledPassDue() bool { return f.wantScheduled.Load() && f.pass == nil }

// planRecount is called when the current pass ends or pauses.
func (f *Finder) planRecount() {
	if f.cfg.Scheduled {
		f.recountAt = time.Now().Add(recountPause + time.Duration(f.pass.seen)*recountPausePerFile)
	}
}

// awaitsSchedule reports whether a file must stay until the next scheduled scan.
func (f *Finder) awaitsSchedule(r *findState, name string) bool {
	if !f.cfg.Scheduled || f.observed.files[name] != nil { // an observed file is taken when it is ready
		return false
	}
	inScheduledPass := r.inPass && f.pass.scheduled
	return !inScheduledPass
}
