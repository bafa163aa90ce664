package intake

import (
	"errors"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// This file has the methods with which the caller reports the outcome of a claim.

// Claimed removes a file from Stats after the caller has renamed it away. A changing file is observed again, because its
// last change may cause neither an event nor other metadata.
func (f *Finder) Claimed(file *File) {
	f.records.forget(file.Name)
	f.checkpoints.markDone(file.Name)
	if file.IsChanging {
		next := &File{Name: file.Name, Stat: file.Stat, since: time.Now(), run: changeRun{isDeclined: file.run.isDeclined}}
		f.observe(&findState{}, next, file.Stat, next.run.explain(Settling), f.cfg.ShortGrace())
	}
}

// ClaimStarted is Claimed for a claim that may still be undone. It is followed by ClaimSucceeded, PutBack or
// ClaimFailed. A file whose last claim failed keeps its reason meanwhile, so its status does not flap.
func (f *Finder) ClaimStarted(file *File) { file.retried = f.records.forgetUnlessFailed(file.Name) }

// ClaimSucceeded records that a claim succeeded.
func (f *Finder) ClaimSucceeded(file *File) {
	f.checkpoints.markDone(file.Name)
	if file.retried {
		f.records.forget(file.Name)
	}
}

// ClaimFailed records why a ready file could not be claimed. After a transient error, such as a full
// disk, the file is retried automatically. Otherwise the next event or pass retries it.
//
// In an ordered directory, the caller must not claim the later files of the last Find. They are all
// found again.
func (f *Finder) ClaimFailed(file *File, err error) {
	if f.order != nil {
		f.returnToLine(file, err)
		return
	}
	if errors.Is(err, fs.ErrNotExist) {
		f.forget(file.Name)
		return
	}
	why := Unclaimable(err)
	after := f.cfg.ShortSettle
	if why.Rejected {
		after = 0
	}
	file.checks = 0
	f.observe(&findState{}, file, file.Stat, why, after)
}

// PutBack resumes observing a file that was claimed too early and has been returned to its name.
// seen is its metadata during the claim. Either why is HasWriter or Settling, or err is the error
// from reading the file.
func (f *Finder) PutBack(file *File, seen disk.Stat, why Reason, err error) {
	// Bound the map like the observed set. An unrecognized event only costs one more claim.
	if len(f.returned) >= f.observed.max {
		clear(f.returned)
	}
	f.returned[file.Name] = file.Stat.Ino // from before the claim, because the file may be unreadable
	cause := why
	after := f.checker.shortPause()
	now := file.Stat
	if err != nil {
		cause = Unreadable(err)
		after = 0
		if st, err := f.dir.Stat(file.Name); err == nil {
			now = st // the two renames have changed the ctime
		}
	}
	file.Stat = seen
	file.movedIn = false
	file.checks = 0
	file.restart(time.Now())
	f.observe(&findState{}, file, now, cause, after)
	if err != nil {
		return
	}
	if putBacks := f.records.countPutBack(file.Name); putBacks >= maxPutBacks {
		file.due = time.Now().Add(reclaimPause * f.cfg.ShortGrace())
	}
}
