package intake

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// ordering is the state of a Finder with Config.Ordered. Files form one line: first the files that a pass
// has found, sorted by change time, and then those with an event, in the order of their last events.
// Only the first file of the line is checked. It is taken, or holds the others back, or leaves the line
// until its next event or the next pass.
type ordering struct {
	events   orderedEvents
	pass     *orderedPass // nil between passes
	mustList bool         // files without an event may precede the queued events

	front     []candidate // the start of the line
	head      *File       // front[0] as of its last check; nil before the first
	due       time.Time   // when to check front[0] again; zero unless it holds the line
	notBefore time.Time   // when to retry a failed claim
	handedOut []candidate // the files that the last Find returned
}

// candidate is a file in the line.
type candidate struct {
	name    string
	kind    evidence
	since   time.Time   // of its event or listing
	version fileVersion // in the listing
}

// trustsEvents reports whether every new file causes an event.
func (f *Finder) trustsEvents() bool { return f.watch != nil && f.checker.fs.IsLocal() }

// findInOrder is Find for an ordered directory.
func (f *Finder) findInOrder(r *findState) (more bool, err error) {
	o := f.order
	o.handedOut = o.handedOut[:0]
	o.due = time.Time{}
	defer f.reportLine()
	f.requestOrderedPass()
	f.forgetVanished()
	if time.Now().Before(o.notBefore) {
		o.due = o.notBefore
		return false, nil
	}
	for !r.done() {
		if len(o.front) == 0 {
			if more, err := f.extendLine(r); len(o.front) == 0 {
				return more, err
			}
		}
		r.checksLeft--
		r.inPass = o.front[0].kind == listed
		file, wait := f.checkHead(r)
		if wait > 0 {
			o.due = time.Now().Add(wait)
			if o.head != nil && o.head.content != nil {
				return f.readAhead(r), nil
			}
			return false, nil
		}
		if file != nil {
			if !r.fitsBatch(file) {
				break
			}
			r.add(file)
			r.names[file.Name] = struct{}{}
			o.handedOut = append(o.handedOut, o.front[0])
		}
		o.front = o.front[1:]
		o.head = nil
	}
	return true, nil
}

// fitsBatch reports whether a file can be claimed together with the files that are ready. A claim moves
// files with one queue before files with several, so a crash could reorder a batch that has both kinds.
func (r *findState) fitsBatch(file *File) bool {
	if _, twice := r.names[file.Name]; twice {
		return false
	}
	isShared := func(f *File) bool { return len(f.To) > 1 }
	return len(r.ready) == 0 || isShared(r.ready[0]) == isShared(file)
}

// requestOrderedPass requests a pass if the schedule or unreliable events call for one.
func (f *Finder) requestOrderedPass() {
	if queued, lost := f.order.events.state(); !f.trustsEvents() && (queued > 0 || lost) {
		f.order.events.reset()
		f.wantPass.Store(true)
	}
	if f.wantScheduled.Load() || f.isRecountDue() {
		f.recountAt = time.Time{}
		f.wantPass.Store(true)
	}
}

// extendLine puts the next file into the empty front of the line. If it finds none, more reports
// whether another Find would have work.
func (f *Finder) extendLine(r *findState) (more bool, err error) {
	o := f.order
	if p := o.pass; p != nil && p.hasFiles() {
		file := p.next()
		o.front = append(o.front, candidate{name: file.name, kind: listed, since: p.endedAt, version: file.version})
		return true, nil
	}
	if p := o.pass; p != nil && p.isComplete() {
		f.endOrderedPass()
	}
	queued, lost := o.events.state()
	if f.isListingNext(queued, lost) {
		if len(r.ready) > 0 { // the listing must not see files that are about to be claimed
			return true, nil
		}
		return true, f.continueOrderedPass(r)
	}
	if !f.trustsEvents() {
		return queued > 0, nil
	}
	if e, ok := o.events.next(); ok {
		o.front = append(o.front, candidate{name: e.name, kind: e.kind, since: e.at})
	}
	return false, nil
}

// isListingNext reports whether the line continues with a listing instead of an event. The parameters are the
// state of the events.
func (f *Finder) isListingNext(queued int, lost bool) bool {
	switch o := f.order; {
	case o.pass != nil || o.mustList:
		return true
	case lost: // after an overflow, the queued events precede the files without an event
		return queued == 0
	}
	return f.wantPass.Load()
}

// continueOrderedPass begins a pass if necessary, and continues its listing.
func (f *Finder) continueOrderedPass(r *findState) error {
	o := f.order
	if _, lost := o.events.state(); lost && (o.pass == nil || o.pass.list == nil) {
		o.events.reset() // the listing orders these files too
		o.mustList = true
	}
	if o.pass == nil {
		f.wantPass.Store(false)
		scheduled := f.takeScheduled()
		o.pass = &orderedPass{scheduled: scheduled, surveying: !f.trustsEvents() && (scheduled || !f.cfg.Scheduled)}
		o.pass.readAhead = map[string]*File{}
		f.records.beginPass()
		f.checkpoints.beginPass()
	}
	p := o.pass
	if p.list == nil {
		p.required = p.required || o.mustList || p.after != nil
		o.mustList = false
	}
	if ended, err := f.continueListing(r, p); !ended {
		return err
	}
	_, lost := o.events.state()
	switch {
	case p.surveying && p.last != nil:
		p.surveying = false
	case lost && f.trustsEvents(): // the listing has files that follow the queued events, and lacks the files of those events
		p.discardListing()
		if !p.required {
			o.pass = nil
		}
	default:
		p.endedAt = time.Now()
	}
	return nil
}

func (f *Finder) endOrderedPass() {
	if f.cfg.Scheduled {
		f.recountAt = time.Now().Add(recountPause + time.Duration(f.order.pass.seen)*recountPausePerFile)
	}
	f.order.pass = nil
	f.records.endPass()
	f.checkpoints.endPass()
}

// checkHead checks the first file of the line. It returns the file if it is ready, or the time after
// which to check again if the file holds the line. If both are zero, the file leaves the line.
func (f *Finder) checkHead(r *findState) (ready *File, wait time.Duration) {
	o := f.order
	c := &o.front[0]
	hasLaterEvent := f.trustsEvents() && o.events.replaces(c.name, c.kind) // it gives the file a later position
	if hasLaterEvent || f.cfg.Excludes(c.name, false) {
		return nil, 0
	}
	st, err := f.dir.Stat(c.name)
	if errors.Is(err, fs.ErrNotExist) || f.isExcludedDir(c.name, st.Mode) {
		f.forget(c.name)
		return nil, 0
	}
	if why := f.rejectReason(c.name, st, err); why.Text != "" {
		f.leaveInPlace(r, c.name, st, why)
		mayBecomeReadable := err != nil && why != OwnEntry
		if mayBecomeReadable && spool.CheckName(c.name) == nil {
			return nil, maxCheckPause
		}
		return nil, 0
	}
	if ino, back := f.returned[c.name]; back {
		delete(f.returned, c.name)
		if ino == st.Ino && c.kind == renamedIn {
			c.kind = createdNew // the outbox has put the file back
		}
	}
	to := r.admit(File{Name: c.name, Stat: st, movedIn: c.kind == renamedIn})
	switch {
	case to.Verdict.Reason == AwaitsRename:
		f.leaveLine(r, c.name, st, AwaitsRename)
	case len(to.To) == 0:
		f.leaveInPlace(r, c.name, st, cmp.Or(to.Reason, NoRule))
		if to.Reason.awaitsCluster() {
			return nil, maxCheckPause
		}
	case f.cfg.Scheduled && (o.pass == nil || !o.pass.scheduled):
		f.leaveInPlace(r, c.name, st, Scheduled)
	case c.kind == listed && c.version != versionOf(st): // the listing no longer gives its position
		f.leaveLine(r, c.name, st, Settling)
	default:
		return f.checkHeadReady(r, st, to.To)
	}
	return nil, 0
}

// checkHeadReady is the part of checkHead that applies the readiness rule. A file that is open leaves
// the line, unless it has just been renamed in. A file that cannot be read is ready: it then blocks its queue, where an
// operator can skip it.
func (f *Finder) checkHeadReady(r *findState, st disk.Stat, to []Recipient) (ready *File, wait time.Duration) {
	o := f.order
	c := o.front[0]
	if o.head == nil {
		o.head = &File{Name: c.name, Stat: st, since: c.since, movedIn: c.kind == renamedIn}
		if c.kind == listed {
			o.head.credit = f.checker.ageOf(o.head)
			o.head.isHurried = f.mayBeRenamed(o.head, false)
		}
		if o.pass != nil {
			o.head = cmp.Or(o.pass.readAhead[c.name], o.head)
			delete(o.pass.readAhead, c.name)
		}
	}
	file := o.head
	file.To = to
	file.isHurried = file.isHurried || f.shouldHurry(file)
	if file.movedIn && f.cfg.Ready.ChecksWriters() && time.Since(c.since) < f.cfg.ShortGrace() {
		if state, _ := f.checker.writerOf(file); state == writing { // the claim reports any error
			f.leaveInPlace(r, c.name, st, HasWriter)
			return nil, f.checker.shortPause() // its writer may be about to close it
		}
	}
	why, after := f.checker.checkReady(file, st)
	if why.Text == "" || why.Rejected {
		f.observed.drop(c.name)
		return file, 0
	}
	// The kernel reports a close before it grants a lease, so a closed file first waits for the settle time.
	if why == Settling && c.kind != writerDone {
		if state, _ := f.checker.writerOf(file); state == writing { // an error is reported after the settle time
			why = HasWriter
		}
	}
	if why == HasWriter {
		f.leaveLine(r, c.name, st, HasWriter)
		return nil, 0
	}
	f.leaveInPlace(r, c.name, st, why)
	return nil, max(after, time.Millisecond)
}

// leaveLine is leaveInPlace for a file that is likely to be renamed soon. It observes the file for a
// few seconds, so that forgetVanished removes its old name from Stats.
func (f *Finder) leaveLine(r *findState, name string, st disk.Stat, why Reason) {
	f.leaveInPlace(r, name, st, why)
	f.observed.put(&File{Name: name, due: time.Now().Add(f.checker.shortPause())})
}

// forgetVanished checks whether the observed files that are due still exist.
func (f *Finder) forgetVanished() {
	for _, file := range f.observed.due(time.Now()) {
		file.checks++
		_, after := f.checker.backoff(file, Reason{})
		file.due = time.Now().Add(after)
		if _, err := f.dir.Stat(file.Name); errors.Is(err, fs.ErrNotExist) {
			f.forget(file.Name)
		} else if after == 0 {
			f.observed.drop(file.Name)
		}
	}
}

// returnToLine puts a file whose claim has failed back at the start of the line, together with the
// later files of its batch. It does nothing for a file that has already returned.
func (f *Finder) returnToLine(file *File, err error) {
	o := f.order
	i := slices.IndexFunc(o.handedOut, func(c candidate) bool { return c.name == file.Name })
	if i < 0 {
		return
	}
	o.front = slices.Concat(o.handedOut[i:], o.front)
	o.head = nil
	o.handedOut = o.handedOut[:i]
	pause := f.checker.shortPause()
	if !errors.Is(err, fs.ErrNotExist) {
		pause = min(f.cfg.Settle, maxCheckPause)
		f.record(file.Name, file.Stat, Unclaimable(err), false)
	}
	o.notBefore = time.Now().Add(pause)
	o.due = o.notBefore
	f.reportLine()
}

// reportLine records for Stats how many files are in the line, and which file holds them back.
func (f *Finder) reportLine() {
	o := f.order
	n, _ := o.events.state()
	n += len(o.front)
	if o.pass != nil {
		n += len(o.pass.files) + o.pass.omitted
	}
	if o.due.IsZero() || len(o.front) == 0 {
		f.records.setLine("", n)
		return
	}
	f.records.setLine(o.front[0].name, n-1)
}

// isIdle reports whether the line is empty and no listing is due.
func (o *ordering) isIdle() bool {
	queued, lost := o.events.state()
	isListingDue := lost || o.mustList || o.pass != nil
	return len(o.front)+queued == 0 && !isListingDue
}
