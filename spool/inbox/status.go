package inbox

import (
	"cmp"
	"sync/atomic"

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

	withdrawn atomic.Int64 // files that senders have withdrawn, and that have not returned
	receiving atomic.Int64 // uploads in flight
}

// addPublished counts an item that is in the inbox.
func (c *counts) addPublished(r row) {
	if r.isSuperseded {
		return
	}
	c.published.Add(1)
	isRenamed := r.publishedAs != r.path() && r.number() == 0
	if isRenamed {
		c.renamed.Add(1)
	}
	if run := r.provenance.Run; run != nil && (isRenamed || run.Name.Restore(r.name) != r.name) {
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

// Warnings returns the events since the start that may cause duplicates or unreadable files.
func (in *Inbox) Warnings() (warnings []string) {
	if in.counts.ledgerReset.Load() {
		warnings = append(warnings, warningLedgerReset)
	}
	if in.health.fellBack.Load() {
		warnings = append(warnings, warningLedgerFellBack)
	}
	if in.health.notInherited != "" {
		warnings = append(warnings, in.health.notInherited)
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
	in.restoreOverdue()
	in.runs.check()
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
