package intake

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// checkSettled is checkReady for a file that must be closed and unchanged for settle. If there is no
// evidence about its writers, the file must be unchanged for SettleUnseen instead.
func (ck *checker) checkSettled(file *File, settle time.Duration, now time.Time) (why Reason, after time.Duration) {
	if on := ck.volumeOf(file.Name, file.Stat); on.Kind == disk.SMB && !file.movedIn {
		return ck.checkOnSMB(file, on, now)
	}
	if left := file.remaining(settle, now); left > 0 {
		if ck.opens.state(file.Name) == writing {
			return HasWriter, left
		}
		return Settling, left
	}
	state, err := ck.writerOf(file)
	switch {
	case err != nil:
		return Unreadable(err), 0
	case state == writing:
		file.wasOpen = true
		return ck.backoff(file, HasWriter)
	case file.wasOpen: // closed since the last check, and no event said when
		file.wasOpen = false
		file.restart(now)
		return Settling, settle
	case state == closed:
		return Reason{}, 0
	}
	left := file.remaining(ck.unseenWait(state), now)
	if left <= 0 {
		return Reason{}, 0
	}
	if state == uncertain { // a reader may have the file open, and its close does not wake the Finder
		left = min(left, maxCheckPause)
	}
	return Unconfirmed, left
}

// writerOf asks for a lease, and falls back to events where a lease is unavailable or meaningless.
// Events can show that a file is open, but only a lease or a rename shows that it is closed.
func (ck *checker) writerOf(file *File) (writerState, error) {
	byEvents := ck.opens.state(file.Name) // before the open below adds events of its own
	busy, err := IsOpenForWriting(ck.dir, file.Name)
	switch {
	case busy:
		return writing, nil
	case !errors.Is(err, disk.ErrNoLease):
		return closed, err
	}
	ck.reportNoLease(err)
	switch {
	case byEvents == writing:
		return writing, nil
	case file.movedIn && byEvents != uncertain:
		return closed, nil
	case byEvents == closed: // a writer may remain: after a merged open event, under another link, or on another host
		return untracked, nil
	}
	return byEvents, nil
}

// ReportNoLease reports in Stats, and once in the log, that a lease did not show the writers of a
// file and which rule applies instead. err wraps disk.ErrNoLease.
func (f *Finder) ReportNoLease(err error) { f.checker.reportNoLease(err) }

func (ck *checker) reportNoLease(err error) {
	cause := disk.ErrNoLease.Error()
	files := "a file"
	pathErr := (*fs.PathError)(nil)
	switch {
	case !ck.fs.IsLocal():
		cause = ck.fs.Name + " does not report all writers on other hosts"
	case errors.Is(err, fs.ErrPermission):
		cause += " (files belong to another user, and the process lacks CAP_LEASE)"
	case errors.As(err, &pathErr):
		cause += fmt.Sprintf(" (%v)", pathErr.Err)
	}
	if ck.cfg.Watch {
		files = "a file that was not renamed into the directory on this host"
	}
	ck.reportFallback("lease", fmt.Sprintf("%s: %s counts as complete after it has been unchanged for %v", cause, files, ck.cfg.SettleUnseen))
}

// shortPause is the first pause before a file that is not ready is checked again.
func (ck *checker) shortPause() time.Duration { return min(ck.cfg.Grace, minCheckPause) }

// restart begins the file's settle time again.
func (file *File) restart(now time.Time) {
	file.since = now
	file.credit = 0
	file.content = nil
}

// remaining returns how much longer the file must stay unchanged to reach settle.
func (file *File) remaining(settle time.Duration, now time.Time) time.Duration {
	return max(settle-file.credit, min(settle, minCheckPause)) - now.Sub(file.since)
}

// ageOf returns how long a file had been unchanged when a pass found it. Without that credit, a backlog leaves at only
// Bounds.Observe files per settle time.
func (ck *checker) ageOf(file *File) time.Duration {
	if file.Stat.CTime.IsZero() || !ck.volumeOf(file.Name, file.Stat).HasChangeTimes() {
		return 0
	}
	return max(0, file.since.Sub(file.Stat.CTime))
}

// fileVersion has the metadata that a write changes. It needs the size, because Samba freezes the time of an open file.
type fileVersion struct{ size, modified int64 }

func versionOf(st disk.Stat) fileVersion { return fileVersion{st.Size, st.MTime.UnixNano()} }
