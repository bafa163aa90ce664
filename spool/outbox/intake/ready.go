package intake

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// maxChecks limits the checks of an unready file without an event. After that, only the next
	// event or pass checks the file again.
	maxChecks = 8
	// maxCheckPause is the longest pause between two such checks.
	maxCheckPause = time.Second
	// maxPutBacks is the number of consecutive put-backs after which a file is stuck.
	maxPutBacks = 3
	// reclaimPause is the pause before such a file is claimed again, as a multiple of Config.ShortGrace.
	reclaimPause = 10
	// renameTimeout is how long a file may wait unchanged to be renamed before it is stuck.
	renameTimeout = 10 * time.Minute
	// dirRenameTimeout is renameTimeout for a directory. A batch job may fill one for hours.
	dirRenameTimeout = 24 * time.Hour
	// minCheckPause is the shortest pause between two checks of a file. A file is observed for at
	// least this long, whatever its ctime says, so that a pending close event can arrive.
	minCheckPause = 50 * time.Millisecond
)

// isHidden reports whether a name is skipped without being reported. That applies if any
// component of its path begins with a dot.
func isHidden(name string) bool {
	return name == "" || spool.IsHidden(name)
}

// observedSet holds at most max files, by name. When it is full, the pass waits and names
// from events are left to the next pass.
type observedSet struct {
	max   int
	files map[string]*File
}

func (s *observedSet) full() bool { return len(s.files) >= s.max }

// put adds a file unless it is already present. It returns false if the set is full.
func (s *observedSet) put(file *File) bool {
	if s.files[file.Name] != file && s.full() {
		return false
	}
	s.files[file.Name] = file
	return true
}

func (s *observedSet) drop(name string) { delete(s.files, name) }

// due returns the files whose check is due, earliest first.
func (s *observedSet) due(now time.Time) []*File {
	var due []*File
	for _, file := range s.files {
		if !file.due.After(now) {
			due = append(due, file)
		}
	}
	slices.SortFunc(due, func(a, b *File) int { return a.due.Compare(b.due) })
	return due
}

// next returns the time of the earliest check, or zero if the set is empty.
func (s *observedSet) next() (at time.Time) {
	for _, file := range s.files {
		if at.IsZero() || file.due.Before(at) {
			at = file.due
		}
	}
	return at
}

// clearMovedIn clears movedIn after events were lost, because a file may have been modified since it
// was renamed in.
func (s *observedSet) clearMovedIn() {
	for _, file := range s.files {
		file.movedIn = false
	}
}

// checker decides whether one file is complete, from its metadata, from leases and from events. It does not know
// how the Finder learned of the file. Only reportNoLease and unseenWait are safe for concurrent use.
type checker struct {
	cfg              *Config
	dir              *disk.Tree
	fs               disk.FileSystem // of the top directory
	lacksCloseEvents bool            // as on Windows
	reportFallback   func(feature, text string)

	volumes      map[uint64]*volume // by device, because a share may be mounted below the directory
	opens        *openFiles         // nil where leases work for every file, and without events
	flushWait    atomic.Int64       // replaces Config.SettleUnseen unless it is 0; see Finder.BeginFlush
	contentBytes int64              // that checkContent has read in the current Find
}

// checkReady applies the readiness rule. An empty reason means that the file is ready. Otherwise the
// file is checked again after the returned time or, if that is 0, with the next event or pass.
func (ck *checker) checkReady(file *File, st disk.Stat) (why Reason, after time.Duration) {
	now := time.Now()
	if !file.Stat.Same(st) {
		file.Stat = st
		file.restart(now)
	}
	switch ck.cfg.Ready {
	case Rename:
		return ck.checkReadable(file)
	case DoneFile:
		if why := ck.checkDoneFile(file.Name); why.Text != "" {
			return why, 0
		}
		if ck.hasOutdatedDoneFile(file) {
			return OutdatedDoneFile, 0
		}
		return ck.checkReadable(file)
	case Quiet:
		return ck.checkSettled(file, ck.cfg.Settle, now)
	}
	if file.movedIn && ck.opens.state(file.Name) != writing && !ck.mayBeKeptOpen(file) {
		return Reason{}, 0 // the claim asks for a lease after its rename
	}
	return ck.checkSettled(file, ck.cfg.Grace, now)
}

// checkReadable is checkReady for a file that its producer has declared complete. The file only has to open.
func (ck *checker) checkReadable(file *File) (why Reason, after time.Duration) {
	switch err := tryOpen(ck.dir, file.Name); {
	case errors.Is(err, spool.ErrInUse):
		return ck.backoff(file, InUse)
	case err != nil:
		return Unreadable(err), 0
	}
	return Reason{}, 0
}

// tryOpen opens a file and closes it again.
func tryOpen(d disk.Dir, name string) error {
	file, err := d.Open(name)
	if err != nil {
		return err
	}
	return file.Close()
}

// checkDoneFile applies the readiness rule of DoneFile mode.
func (ck *checker) checkDoneFile(name string) Reason {
	st, err := ck.dir.Stat(name + DoneSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return AwaitsDoneFile
	}
	if err != nil {
		return Unreadable(err)
	}
	if text := disk.DescribeType(st.Mode); text != "" {
		return rejected("not-regular", "its .done file "+text, remedyInvalidEntry)
	}
	return Reason{}
}

// backoff returns the delay until the next check, which grows each time. After maxChecks checks it
// returns 0, which leaves the file to the next event or pass. On Windows the checks of an open file continue,
// because its close causes no event.
func (ck *checker) backoff(file *File, why Reason) (Reason, time.Duration) {
	awaitsSilentClose := (why == HasWriter || why == InUse) && ck.lacksCloseEvents
	if file.checks >= maxChecks && !awaitsSilentClose {
		return why, 0
	}
	pause := min(retry.Control.Delay(file.checks, nil), maxCheckPause)
	if why == HasWriter {
		pause = ck.reopenPause(pause)
	}
	return why, pause
}

// reopenPause lengthens the pause after a check has found a writer of a copied file on Windows. Frequent checks would open
// the file just after its close, when its program is most likely to open it again.
func (ck *checker) reopenPause(usual time.Duration) time.Duration {
	if ck.cfg.Kept != nil && disk.HasWindowsRules(ck.dir) {
		return max(usual, ck.cfg.Settle)
	}
	return usual
}

// IsOpenForWriting reports whether some process has a file open for writing. A process that denies reading counts as
// a writer.
func IsOpenForWriting(d disk.Dir, name string) (bool, error) {
	file, err := d.Open(name)
	if errors.Is(err, spool.ErrInUse) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	busy, err := file.Writer()
	return busy, errors.Join(err, file.Close())
}

// ReportFallback reports in Stats that a feature is unavailable and what the outbox does instead.
// It logs a warning when the report changes.
func (f *Finder) ReportFallback(feature, text string) {
	if f.records.setFallback(feature, text) {
		f.log.Warn("outbox uses a fallback because a feature is unavailable", "dir", f.dir.Path(), "reason", text, "remedy", fallbackRemedy(feature))
	}
}

// fallbackRemedy returns the remedy for a feature that was passed to ReportFallback.
func fallbackRemedy(feature string) string {
	switch feature {
	case "lease":
		return "to avoid the wait, rename complete files into the outbox and set `ready: rename`" +
			message.BySystem("; on a local Linux file system, CAP_LEASE also avoids it", "")
	case "content":
		return "to avoid that, turn on leases on the server and the mount, and give the node CAP_LEASE or mount the share with its uid; " +
			"or rename complete files into the directory and set `ready: rename`"
	case "links":
		return message.BySystem("to avoid the copies, move the outbox to a file system that supports links", "leave free space for the copies")
	}
	return message.BySystem("on Linux, check the limits in fs.inotify and remove unused directories; otherwise ", "") + "set `cron_time` to scan often enough"
}

// checkSettled is checkReady for a file that must be closed and unchanged for settle. If there is no
// evidence about its writers, the file must be unchanged for SettleUnseen instead.
func (ck *checker) checkSettled(file *File, settle time.Duration, now time.Time) (why Reason, after time.Duration) {
	if on := ck.volumeOf(file.Name, file.Stat); on.Kind == disk.SMB && !file.movedIn {
		return ck.checkOnSMB(file, on, now)
	}
	if file.isHurried { // a file with unknown writers still waits for SettleUnseen
		settle = min(settle, ck.cfg.ShortSettle)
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
