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

// This file decides about one entry that an event or a pass has found, and records why it is not taken.

// checkName checks one name. The file becomes ready, is observed for another check, or is left with a
// reason.
func (f *Finder) checkName(r *findState, name string, movedIn bool) {
	if _, twice := r.names[name]; twice || f.cfg.Hides(name) || f.cfg.Excludes(name, false) {
		return
	}
	if f.cfg.Tree && spool.IsDirectory(name) {
		f.checkDirectory(r, name)
		return
	}
	st, err := f.dir.Stat(name)
	if errors.Is(err, fs.ErrNotExist) || f.isExcludedDir(name, st.Mode) {
		f.forget(name)
		return
	}
	if why := f.rejectReason(name, st, err); why.Text != "" {
		f.leaveInPlace(r, name, st, why)
		return
	}
	if f.isTaken(r, name, st) {
		f.checker.probeVolume(name, st)
		f.checkpoints.markDone(name)
		f.forget(name)
		return
	}
	if ino, back := f.returned[name]; back && movedIn {
		delete(f.returned, name)
		if ino == st.Ino {
			return
		}
		movedIn = false // on some file systems a rename changes the inode number
	}
	to := r.admit(File{Name: name, Stat: st, movedIn: movedIn})
	awaitsRename := to.Verdict.Reason == AwaitsRename
	switch {
	case to.Verdict.Reason == AwaitsDirRename:
		f.leaveInPlace(r, name, st, AwaitsDirRename)
		return
	case awaitsRename && r.inPass:
		f.leaveInPlace(r, name, st, AwaitsRename)
		return
	case len(to.To) == 0 && !awaitsRename:
		f.leaveInPlace(r, name, st, cmp.Or(to.Reason, NoRule))
		return
	case f.awaitsSchedule(r, name):
		f.leaveInPlace(r, name, st, Scheduled)
		return
	}
	file := f.observed.files[name]
	if file == nil {
		file = &File{Name: name, Stat: st, since: time.Now()}
		if r.inPass {
			file.credit = f.checker.ageOf(file)
		}
		hasRenamedDir, isInNewDir := f.inNewDir[name]
		if r.inPass || isInNewDir {
			file.isHurried = f.mayBeRenamed(file, hasRenamedDir)
		}
	}
	file.To = to.To
	file.movedIn = movedIn
	file.isHurried = file.isHurried || f.shouldHurry(file)
	if awaitsRename {
		// Observe the file for a few seconds, so that its old name soon leaves Stats after the
		// rename.
		why, after := f.checker.backoff(file, AwaitsRename)
		f.observe(r, file, st, why, after)
		return
	}
	hasChanged := !file.Stat.Same(st)
	why, after := f.checker.checkReady(file, st)
	if why.Rejected && f.isGone(name) { // it was moved away during the check
		f.forget(name)
		return
	}
	file.IsChanging = f.isVersionDue(file, why, hasChanged)
	if why.Text != "" && !file.IsChanging {
		f.observe(r, file, st, file.run.explain(why), after)
		return
	}
	r.names[name] = struct{}{}
	r.add(file)
	f.observed.drop(name)
}

// shouldHurry reports whether Config.ShortSettle applies to a file. A checkpoint follows a copy that is read again by
// its record, and no longer by its name.
func (f *Finder) shouldHurry(file *File) bool {
	if file.movedIn && f.cfg.Ready == Auto {
		return true
	}
	return f.checkpoints.mayAwait(file.Name) || (file.run.isRetry && f.checkpoints.isAnyOpen())
}

// mayBeRenamed guesses how a file has arrived if no event shows that. A write sets both times, and a rename only the ctime.
func (f *Finder) mayBeRenamed(file *File, hasRenamedDir bool) bool {
	return f.cfg.Ready == Auto && (hasRenamedDir || file.Stat.CTime.After(file.Stat.MTime))
}

func (f *Finder) isGone(name string) bool {
	_, err := f.dir.Stat(name)
	return errors.Is(err, fs.ErrNotExist)
}

// rejectReason returns the reason why an entry cannot be sent, if there is one. It checks the name
// before the error of Stat, because Stat fails below a directory whose name is not UTF-8.
func (f *Finder) rejectReason(name string, st disk.Stat, err error) Reason {
	if err := f.cfg.checkName(name); err != nil {
		return invalidName(err)
	}
	if err != nil {
		return Unreadable(err)
	}
	return checkType(st.Mode)
}

// observe records why a file is not ready, and observes the file if it needs another check.
func (f *Finder) observe(r *findState, file *File, now disk.Stat, why Reason, after time.Duration) {
	blocksPass := file.checks >= maxChecks && f.observed.full() // the file may never settle
	if after == 0 || blocksPass {
		f.leaveInPlace(r, file.Name, now, why)
		return
	}
	file.due = time.Now().Add(after)
	file.Reason = why
	if !f.observed.put(file) {
		f.wantPass.Store(true) // the set is full; a later pass finds the file again
	}
	f.record(file.Name, now, why, r.inPass)
}

// leaveInPlace records why a file stays in place. The next event or pass checks it again.
func (f *Finder) leaveInPlace(r *findState, name string, st disk.Stat, why Reason) {
	f.observed.drop(name)
	f.record(name, st, why, r.inPass)
}

// record records why a file is not taken. Without change times, the wait counts from the first check that saw this version.
func (f *Finder) record(name string, st disk.Stat, why Reason, inPass bool) {
	mayBeRenamed := why.AsLeftOut() == Temporary && time.Since(st.Changed()) < renameTimeout
	if f.cfg.Kept != nil {
		why = keptReason(why)
	}
	if why.Outcome() == LeftOut {
		f.guesses.check(name, why)
	}
	if f.cfg.Kept != nil && slices.Contains([]Reason{Link, Special, Temporary, DoneFlag}, why) {
		f.records.forget(name)
		if mayBeRenamed {
			why = AwaitsRename // a flush waits for it
		}
		if inPass {
			f.records.countLeftOut(name, why)
		}
		return
	}
	n := reasonRecord{Reason: why, at: st.Changed(), version: versionOf(st)}
	if !n.at.IsZero() && !f.checker.volumeOf(name, st).HasChangeTimes() {
		n.at = f.records.firstSeen(name, n.version)
	}
	f.records.put(name, n, inPass)
}

func (f *Finder) forget(name string) {
	f.checkpoints.markVanished(name)
	f.observed.drop(name)
	f.records.forget(name)
}
