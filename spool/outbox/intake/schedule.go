package intake

import "time"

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
