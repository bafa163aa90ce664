package inbox

import (
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Stats is a look at an inbox. Counts are since the start, but for Dead.
type Stats struct {
	// Reason says why nothing can be published right now; "" while all is well.
	Reason string
	// Full says that the disk has less room than the reserve, so that files are refused; ""
	// while there is enough. It is what Open or Follow saw last, as are the next two.
	Full string
	// FreeBytes and SizeBytes are those of the disk, and ReserveBytes is what stays free of it; all
	// 0 where that is not known.
	FreeBytes, SizeBytes, ReserveBytes int64
	// Barred says that the inbox may not be written to, so that nothing can be published; "" while
	// it may.
	Barred string
	// Forgot says that the inbox found its ledger gone when it was opened, and what that
	// means; else "".
	Forgot string
	// UnderWay counts the items being received.
	UnderWay int
	// Partials counts the cut uploads that are kept for a resume.
	Partials int
	// Dead counts the entries of .relay/dead.
	Dead int

	Unread
	// Published counts the files made visible, Renamed those among them that got another
	// name because theirs was taken.
	Published int64
	Renamed   int64
	// Duplicates counts arrivals of items that had been published before.
	Duplicates int64
	// SyncFailures counts failed fsyncs; most have cost one item or group its bytes.
	SyncFailures int64
}

// counts are what is behind Stats and outlives a change of the directory.
type counts struct {
	forgot atomic.Bool
	looked atomic.Pointer[look]
	unread

	dead, published, renamed, duplicates, syncFailures atomic.Int64
}

// look is what lookAtDisk saw; see Stats.
type look struct {
	full, barred        string
	free, size, reserve int64
}

// Stats returns what the inbox is doing. It does not wait and may be called at
// any time, also after Close.
func (in *Inbox) Stats() Stats {
	c := in.counts
	s := Stats{
		Dead: int(c.dead.Load()), Published: c.published.Load(), Renamed: c.renamed.Load(),
		Duplicates: c.duplicates.Load(), SyncFailures: c.syncFailures.Load(), Unread: c.report(),
	}
	s.Reason, s.UnderWay, s.Partials = in.index.count()
	if l := c.looked.Load(); l != nil {
		s.Full, s.Barred = l.full, l.barred
		s.FreeBytes, s.SizeBytes, s.ReserveBytes = l.free, l.size, l.reserve
	}
	if c.forgot.Load() {
		s.Forgot = forgot
	}
	return s
}

// lookAtDisk finds out whether the disk is full or may not be written to, which nobody
// would notice while no files come.
func (in *Inbox) lookAtDisk() {
	var l look
	if sp, err := in.dirs.stage.Space(); err == nil {
		l.free, l.size, l.reserve = sp.FreeBytes, sp.TotalBytes, reserveOf(sp, in.cfg.ReserveBytes)
		if why := sp.Lack(l.reserve, 0); why != "" {
			l.full = "the disk is full: " + why
		}
	}
	for _, d := range []disk.Dir{in.dirs.root, in.dirs.stage} {
		if err := disk.MayWrite(d); err != nil {
			l.barred = err.Error()
		}
	}
	in.counts.looked.Store(&l)
}
