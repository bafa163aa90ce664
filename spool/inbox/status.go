package inbox

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Stats is a snapshot of an inbox's state. Counters start at zero with the process, except Dead.
type Stats struct {
	// Reason explains why the inbox rejects all files. It is "" if the inbox accepts files.
	Reason string
	// Full is a message if the free space is below the reserve, so that files are rejected, and ""
	// otherwise. Full and the sizes are as of the last Open or Follow.
	Full string
	// FreeBytes and SizeBytes describe the file system, and ReserveBytes is the space kept free.
	// All are 0 if unknown.
	FreeBytes, SizeBytes, ReserveBytes int64
	// InFlight counts the items being received.
	InFlight int
	// Partials counts the interrupted uploads that are kept for a resume.
	Partials int
	// Dead counts the entries of .relay/dead.
	Dead int

	Unread
	// Published counts the published files. Renamed counts the files that got another name because
	// of a conflict.
	Published int64
	Renamed   int64
	// RenamedResults counts the published results that lack the name that their command has chosen. LastRenamed is the latest.
	RenamedResults int64
	LastRenamed    RenamedResult
	// Incomplete describes the runs whose results are held back, as of the last Open or Follow.
	Incomplete IncompleteRuns
	// Duplicates counts arrivals of items that had been published before.
	Duplicates int64
	// SyncFailures counts failed syncs. Most of them drop the content of one item or group.
	SyncFailures int64
	// StagedBytes counts content as it is written, so it grows during an upload.
	StagedBytes int64
}

// RenamedResult is a result whose name was in use.
type RenamedResult struct {
	Input       string // the path of its job's file
	PublishedAs string
}

// counts holds the values behind Stats. It survives a replacement of the directory.
type counts struct {
	ledgerReset atomic.Bool
	diskStatus  atomic.Pointer[diskStatus]
	unread

	dead, published, renamed, duplicates, syncFailures, stagedBytes atomic.Int64

	renamedResults atomic.Int64
	lastRenamed    atomic.Pointer[RenamedResult]

	firstBeside atomic.Pointer[[2]string] // the two paths of the first update that has met another file

	withdrawn atomic.Int64 // unread files that senders have recalled
	obsoleted atomic.Int64 // results that the inbox itself has removed
	receiving atomic.Int64 // uploads in flight
}

// addPublished counts an item that is in the inbox.
func (c *counts) addPublished(r row) {
	if r.isSuperseded {
		return
	}
	c.published.Add(1)
	isRenamed := r.publishedAs != r.path() && r.number() == 0
	if isRenamed || r.beside != "" {
		c.renamed.Add(1)
	}
	if r.beside != "" {
		c.firstBeside.CompareAndSwap(nil, &[2]string{r.path(), r.beside})
	}
	if run := r.provenance.Run; run != nil && isRenamed {
		c.lastRenamed.Store(&RenamedResult{Input: run.JobPath(), PublishedAs: r.publishedAs})
		c.renamedResults.Add(1)
	}
}

// diskStatus is the result of updateDiskStatus; see Stats.
type diskStatus struct {
	full                string
	free, size, reserve int64
}

// Stats returns the inbox's current state. It does not block and may be called at any time, even
// after Close.
func (in *Inbox) Stats() Stats {
	c := in.counts
	s := Stats{
		Dead:         int(c.dead.Load()),
		Published:    c.published.Load(),
		Renamed:      c.renamed.Load(),
		Duplicates:   c.duplicates.Load(),
		SyncFailures: c.syncFailures.Load(),
		Unread:       c.report(),
		StagedBytes:  c.stagedBytes.Load(),
	}
	s.Reason, s.InFlight, s.Partials = in.index.count()
	s.RenamedResults = c.renamedResults.Load()
	if last := c.lastRenamed.Load(); last != nil {
		s.LastRenamed = *last
	}
	if incomplete := in.runs.status.Load(); incomplete != nil {
		s.Incomplete = *incomplete
	}
	if l := c.diskStatus.Load(); l != nil {
		s.Full = l.full
		s.FreeBytes = l.free
		s.SizeBytes = l.size
		s.ReserveBytes = l.reserve
	}
	return s
}

// Err returns the error behind Stats.Reason, or nil if the inbox accepts files.
func (in *Inbox) Err() error {
	if cause := in.health.cause.Load(); cause != nil && in.index.unavailableErr() != nil {
		return *cause
	}
	return nil
}

// UploadErr returns the disk error with which uploads fail repeatedly, or nil. It reveals causes
// that the inbox's own tests miss, such as a quota.
func (in *Inbox) UploadErr() error {
	if f := in.health.uploads.current(); f != nil && f.repeated {
		return f.err
	}
	return nil
}

// AccessErr returns why the inbox was not writable at the last Open or Follow, or nil.
func (in *Inbox) AccessErr() error {
	if err := in.health.access.Load(); err != nil {
		return *err
	}
	return nil
}

// InUse returns the sorted paths of the files that another program has open while a sender retries their new versions.
func (in *Inbox) InUse() []string { return in.health.inUse.paths(in.cfg.seams.now()) }

// Shortage says why the inbox has rejected all files for minutes although its reserve is free. It returns "" otherwise.
// [Stats] reports a disk that is full.
func (in *Inbox) Shortage() string {
	f := in.health.shortages.current()
	if f == nil || f.at.Sub(f.since) < shortageTime {
		return ""
	}
	st := in.Stats()
	shortage := disk.Space{FreeBytes: st.FreeBytes, TotalBytes: st.SizeBytes}.Shortage(st.ReserveBytes, f.size)
	if shortage == "" || st.Full != "" {
		return ""
	}
	return fmt.Sprintf("the disk has no space for a file that needs %d bytes: %s", f.size, shortage)
}

// Warnings returns the events since the start that may cause duplicates, unreadable files or unexpected names.
func (in *Inbox) Warnings() (warnings []string) {
	if in.counts.ledgerReset.Load() {
		warnings = append(warnings, warningLedgerReset)
	}
	if in.health.fellBack.Load() {
		warnings = append(warnings, warningLedgerFellBack)
	}
	if at := in.health.removedAt.Load(); at != nil && in.cfg.seams.now().Sub(*at) < removedWarningTime {
		warnings = append(warnings, warningRemoved)
	}
	if in.health.notInherited != "" {
		warnings = append(warnings, in.health.notInherited)
	}
	if paths := in.counts.firstBeside.Load(); paths != nil {
		warnings = append(warnings, fmt.Sprintf("copied files have met other files under their names, and both are kept (example: %q and %q); "+
			"a file may have been edited in the inbox; compare them, and remove the file that you do not need; "+
			"if several machines copy to this inbox, give it the option by-sender", paths[0], paths[1]))
	}
	return warnings
}

// setCause makes the inbox reject files. It reports whether the cause has changed.
func (in *Inbox) setCause(cause error) bool {
	in.health.cause.Store(&cause)
	return in.index.setReason(cause.Error())
}

func (in *Inbox) warnLedgerReset() {
	in.counts.ledgerReset.Store(true)
	in.log.Warn(warningLedgerReset)
}

// checkDisk updates the free space, the permissions, the obstacles and the number of unread files.
func (in *Inbox) checkDisk() {
	in.updateDiskStatus()
	denied := cmp.Or(disk.MayWrite(in.dirs.root), disk.MayWrite(in.dirs.stage))
	in.health.access.Store(&denied)
	in.obstacles.recheck()
	in.reserved.expire()
	if in.counts.diskStatus.Load().full != "" { // the senders may have stopped offering files
		in.runs.evict()
	}
	in.runs.check()
	in.replacements.check()
	in.scanner.step()
}

// updateDiskStatus checks whether the disk is full. Otherwise that would not be noticed until a
// file arrives.
func (in *Inbox) updateDiskStatus() {
	var l diskStatus
	if sp, err := in.dirs.stage.Space(); err == nil {
		l.free = sp.FreeBytes
		l.size = sp.TotalBytes
		l.reserve = reserveOf(sp, in.cfg.ReserveBytes)
		if shortage := sp.Shortage(l.reserve, 0); shortage != "" {
			l.full = "the disk is full: " + shortage
		}
	}
	in.counts.diskStatus.Store(&l)
}

// failureAge is how long repeated upload failures are reported after the last one. Senders retry
// more often, so the report is steady while the cause lasts.
const failureAge = 5 * time.Minute

// warningLedgerReset is the warning for an inbox that had to replace its ledger with an empty one.
const warningLedgerReset = "the ledger was missing or replaced, and a new one was started: files that were delivered before are published again if their senders retry them"

// warningLedgerFellBack is the warning for a ledger with a damaged meta page.
const warningLedgerFellBack = "a meta page of the ledger was damaged, so its last transaction may be lost: " +
	"the files that were published last are published again if their senders retry them; check the disk"

// health holds the causes of an inbox's failures. Safe for concurrent use.
type health struct {
	cause     atomic.Pointer[error] // why the inbox stopped accepting files most recently
	access    atomic.Pointer[error] // see AccessErr
	uploads   uploadFailures
	shortages uploadFailures // of uploads that would use the reserve
	fellBack  atomic.Bool
	inUse     filesInUse
	removedAt atomic.Pointer[time.Time] // see warnOfRemoved

	notInherited string // the warning of inherit, if any; constant after Open
}

// uploadFailures detects that uploads fail repeatedly, with disk errors or for lack of space. Safe for concurrent use.
type uploadFailures struct {
	now       func() time.Time
	published *atomic.Int64 // the inbox's number of published files
	last      atomic.Pointer[uploadFailure]
}

// uploadFailure is an upload that failed with a disk error, or for lack of space.
type uploadFailure struct {
	err       error
	key       itemKey
	at        time.Time
	published int64 // the number of published files at that time
	repeated  bool  // uploadFailures.current returned an earlier failure at that time

	since time.Time // when the first of the repeated failures occurred
	size  int64     // the bytes that the upload needed; set only for a shortage
}

// current returns the last upload failure, or nil if it is outdated. A failure is outdated
// after failureAge, or once another file has been published, which proves that the disk works. The
// second rule does not apply to a permission error, which may affect only the files at the inbox's top.
func (u *uploadFailures) current() *uploadFailure {
	f := u.last.Load()
	if f == nil || u.now().Sub(f.at) > failureAge {
		return nil
	}
	if f.published != u.published.Load() && !errors.Is(f.err, fs.ErrPermission) {
		return nil
	}
	return f
}

// record records how an upload ended. Only a disk failure counts as a failure.
func (u *uploadFailures) record(k itemKey, err error) {
	if isDiskFailure(err) {
		u.add(uploadFailure{err: err, key: k})
	} else if f := u.last.Load(); f != nil && f.key == k && err == nil {
		u.last.CompareAndSwap(f, nil)
	}
}

// add records a failure that has just occurred.
func (u *uploadFailures) add(f uploadFailure) {
	f.at = u.now()
	f.since = f.at
	f.published = u.published.Load()
	if earlier := u.current(); earlier != nil {
		f.repeated = true
		f.since = earlier.since
	}
	u.last.Store(&f)
}

// isDiskFailure reports whether an upload has failed at the disk, with an error of the operating system.
func isDiskFailure(err error) bool {
	if _, isSystem := errors.AsType[syscall.Errno](err); !isSystem {
		return false
	}
	return errors.Is(err, spool.ErrIO) || errors.Is(err, spool.ErrFull) || errors.Is(err, spool.ErrInDoubt)
}

// maxFilesInUse limits the names that an inbox remembers for InUse.
const maxFilesInUse = 1024

// filesInUse remembers the files whose new versions were rejected with spool.ErrInUse. Safe for concurrent use.
type filesInUse struct {
	mu       sync.Mutex
	rejected map[string]time.Time // the last rejection, by path
}

// record records how an upload to a path has ended.
func (u *filesInUse) record(path string, err error, now func() time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.rejected, path)
	if !errors.Is(err, spool.ErrInUse) || len(u.rejected) >= maxFilesInUse {
		return
	}
	if u.rejected == nil {
		u.rejected = map[string]time.Time{}
	}
	u.rejected[path] = now()
}

// paths returns the sorted paths that were rejected within failureAge, and forgets the others.
func (u *filesInUse) paths(now time.Time) []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.rejected, func(_ string, at time.Time) bool { return now.Sub(at) > failureAge })
	return slices.Sorted(maps.Keys(u.rejected))
}
