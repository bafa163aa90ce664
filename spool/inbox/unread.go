package inbox

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Unread describes how well the consumer of an inbox keeps up.
type Unread struct {
	// Files is the number of unread files, or -1 if it is unknown. It can be minutes old; see
	// unreadScanner.step. Names that begin with a dot do not count. Oldest is the arrival time of the
	// oldest file, or zero if there is none. Above 1000 files it comes from a sample.
	Files  int
	Oldest time.Time
	// Removed is a lower bound for the files that the consumer has taken since the inbox was opened.
	Removed int64
	// KeptUp is when a consumer was last seen to remove a file within ReaderTime. It is zero if
	// that never happened, as in an archive or an inbox that is read once a day.
	KeptUp time.Time
	// Last is when the last file was published. Before the first file, it is when the ledger was
	// created.
	Last time.Time
	// Withdrawing is the period in which senders have withdrawn files since the consumer last took one. It reveals a stopped
	// consumer in a pool, where no file stays long enough to become old. A restart resets it.
	Withdrawing Period
}

// Period has the times of the first and the last of some events. It is zero if there are none.
type Period struct{ First, Last time.Time }

// ReaderTime is how long files may wait for a consumer that keeps up.
const ReaderTime = time.Hour

// Behind reports whether a consumer that used to keep up has fallen behind. An inbox without such a consumer is never
// behind, because it may be an archive or be read once a day. The node does not report an inbox with [Config.Tree] at
// all, because its files are meant to stay.
func (u Unread) Behind(now time.Time) bool {
	stoppedKeepingUp := !u.KeptUp.IsZero() && now.Sub(u.KeptUp) >= ReaderTime
	hasOverdueFile := u.Files > 0 && now.Sub(u.Oldest) >= ReaderTime
	return stoppedKeepingUp && hasOverdueFile
}

const (
	// scanStepTime is the approximate time limit of one scan step. A step runs every five seconds.
	scanStepTime = 25 * time.Millisecond
	// scanBatchNames is the number of directory entries read at a time.
	scanBatchNames = 500
	// sampleFiles limits the stat calls with which a scan looks for the oldest file. The scan stats
	// each of the first 1000 files, every second file of the next 1000, every third of the next
	// 1000, and so on. A stat costs more than reading a name, and fills the kernel's caches.
	sampleFiles = 1000
	// quietTime is how long a directory must be unchanged before its modification time is trusted.
	// A second change within the same tick of the file system's clock would not change that time.
	quietTime = 2 * time.Second
)

// unread holds the results of the scans. It survives a replacement of the directory.
type unread struct {
	lastScan     atomic.Pointer[scanResult]
	keptUp, last atomic.Int64 // Unix seconds; 0: never
	removed      atomic.Int64
	withdrawing  atomic.Pointer[Period] // nil for the zero Period
}

type scanResult struct {
	files  int
	oldest oldestFile
}

type oldestFile struct {
	name    string
	arrived time.Time
}

func (o *oldestFile) update(name string, st disk.Stat) {
	if arrived := st.Changed(); o.name == "" || arrived.Before(o.arrived) {
		*o = oldestFile{name, arrived}
	}
}

// inboxScan is one complete scan of an inbox.
type inboxScan struct {
	scanResult
	names           disk.Lister // nil between two scans
	first           bool        // there is no earlier result
	changed         time.Time   // the directory's modification time at the start of the scan
	quiet           bool        // that modification time was more than quietTime old
	published       int64       // total of published files at the start of the scan
	newlyPublished  int64       // files published since the start of the previous scan
	publishedAtEnd  int64       // total of published files at the end of the scan
	expected        int64       // files that the scan must find if none was removed
	withdrawn       int64       // total of withdrawn files at the start of the scan
	withdrawnBefore int64       // the same for the previous scan
	obsoleted       int64       // total of results that the inbox had removed at the start of the scan
	hasLostOldest   bool        // the oldest file of the previous scan is gone
}

// unreadScanner counts the unread files of an inbox. Only Open, Follow and Close use its scan.
type unreadScanner struct {
	root      *disk.Tree
	recursive bool    // the inbox has directories
	counts    *counts // receives the results
	log       *slog.Logger
	scan      inboxScan // the current or last scan
}

// step counts the files in the inbox incrementally, because their number is unbounded. It
// continues the current scan, or starts one if the directory has changed. 200,000 files take about
// ten calls, which is about a minute, and a million about fifty:
//
//	go test -run '^$' -bench Unread ./spool/inbox
func (s *unreadScanner) step() {
	r := &s.scan
	var err error
	if r.names == nil {
		err = s.begin()
	}
	for begun := time.Now(); err == nil && r.names != nil && time.Since(begun) < scanStepTime; {
		err = s.readNames()
	}
	if r.first {
		s.storeResult()
	}
	if err != nil {
		s.log.Debug("cannot count the files in the inbox", "err", errors.Join(err, s.close()))
		s.counts.lastScan.Store(nil)
		s.scan = inboxScan{}
	}
}

// begin starts a scan unless the directory is unchanged. It first checks whether the oldest
// file of the previous scan still exists. If that file was removed within ReaderTime of its
// arrival, the consumer is keeping up.
func (s *unreadScanner) begin() error {
	st, err := s.root.Self()
	if err != nil {
		return err
	}
	previous := &s.scan
	if previous.quiet && previous.changed.Equal(st.MTime) && !s.recursive { // changes in subdirectories do not affect this time
		return nil
	}
	next := inboxScan{changed: st.MTime, quiet: time.Since(st.MTime) > quietTime, published: s.counts.published.Load()}
	next.withdrawn = s.counts.withdrawn.Load()
	next.withdrawnBefore = previous.withdrawn
	next.obsoleted = s.counts.obsoleted.Load()
	next.first = previous.changed.IsZero()
	if !next.first {
		next.newlyPublished = next.published - previous.published
		next.expected = int64(previous.files) + next.published - previous.publishedAtEnd
	}
	if name := previous.oldest.name; name != "" {
		st, err := s.root.Stat(name)
		mayBeOwnRemoval := s.counts.obsoleted.Load() != previous.obsoleted
		next.hasLostOldest = errors.Is(err, fs.ErrNotExist) && !mayBeOwnRemoval
		switch {
		case err == nil:
			next.oldest.update(name, st)
		case next.hasLostOldest && time.Since(previous.oldest.arrived) < ReaderTime:
			s.counts.keptUp.Store(time.Now().Unix())
		}
	}
	next.names, err = s.listFiles()
	s.scan = next
	return err
}

// listFiles lists the inbox, recursively if it has directories.
func (s *unreadScanner) listFiles() (disk.Lister, error) {
	if !s.recursive {
		return s.root.List()
	}
	w, err := s.root.Walk(nil)
	if err != nil {
		return nil, err
	}
	return w, nil
}

// readNames reads the next entries of the scan, and ends the scan after the last entry.
func (s *unreadScanner) readNames() error {
	r := &s.scan
	entries, err := r.names.Next(scanBatchNames)
	for _, e := range entries {
		if !isUnreadEntry(e) {
			continue
		}
		if r.files%(1+r.files/sampleFiles) == 0 {
			if st, err := s.root.Stat(e.Name); err == nil { // otherwise the consumer has removed it
				r.oldest.update(e.Name, st)
			}
		}
		r.files++
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	if r.files == 0 {
		r.oldest = oldestFile{}
		if r.newlyPublished > 0 { // the consumer has removed all new files
			s.counts.keptUp.Store(time.Now().Unix())
		}
	}
	r.publishedAtEnd = s.counts.published.Load()
	withdrawn := max(0, s.counts.withdrawn.Load()-r.withdrawnBefore)
	s.counts.recordRemovals(max(0, r.removedFiles()-withdrawn), withdrawn)
	s.storeResult()
	return s.close()
}

func isUnreadEntry(e disk.Entry) bool { return e.Type == 0 && !strings.HasPrefix(e.Name, ".") }

// removedFiles returns how many files have certainly left the inbox between the previous scan and this complete one.
func (r *inboxScan) removedFiles() int64 {
	missing := r.expected - int64(r.files)
	if r.hasLostOldest {
		return max(1, missing)
	}
	return max(0, missing)
}

func (s *unreadScanner) storeResult() {
	seen := s.scan.scanResult
	s.counts.lastScan.Store(&seen)
}

func (s *unreadScanner) close() error {
	names := s.scan.names
	s.scan.names = nil
	if names == nil {
		return nil
	}
	return names.Close()
}

// recordRemovals records how many files the consumer has taken, and senders have withdrawn, since the previous scan.
func (u *unread) recordRemovals(taken, withdrawn int64) {
	u.removed.Add(taken)
	switch {
	case taken > 0:
		u.withdrawing.Store(nil)
	case withdrawn > 0:
		now := time.Now()
		period := Period{First: now, Last: now}
		if earlier := u.withdrawing.Load(); earlier != nil {
			period.First = earlier.First
		}
		u.withdrawing.Store(&period)
	}
}

func (u *unread) report() Unread {
	out := Unread{Files: -1, Removed: u.removed.Load(), KeptUp: fromUnix(u.keptUp.Load()), Last: fromUnix(u.last.Load())}
	if s := u.lastScan.Load(); s != nil {
		out.Files = s.files
		out.Oldest = s.oldest.arrived
	}
	if period := u.withdrawing.Load(); period != nil {
		out.Withdrawing = *period
	}
	return out
}

// encodeTimes encodes the times for the ledger: last (8) | keptUp (8). They are stored so that,
// after a restart, the inbox still detects that its consumer has stopped taking files.
func (u *unread) encodeTimes() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(u.last.Load())), uint64(u.keptUp.Load()))
}

// loadTimes loads the times from the ledger unless they are already set. A ledger that version
// 0.2.0 wrote has none.
func (u *unread) loadTimes(l *ledger, now time.Time) error {
	if u.last.Load() != 0 {
		return nil
	}
	u.last.Store(now.Unix())
	return l.db.View(func(tx *bbolt.Tx) error {
		if v := tx.Bucket(bucketMeta).Get(metaTimes); len(v) == 16 {
			u.last.Store(int64(binary.BigEndian.Uint64(v)))
			u.keptUp.Store(int64(binary.BigEndian.Uint64(v[8:])))
		}
		return nil
	})
}

func fromUnix(s int64) time.Time {
	if s == 0 {
		return time.Time{}
	}
	return time.Unix(s, 0)
}

// VisitUnread visits the files that [Unread] counts. It reads the whole inbox now.
func (in *Inbox) VisitUnread(visit func(dir disk.Dir, name string)) error {
	if err := in.enterAvailable(); err != nil {
		return err
	}
	defer in.index.leave()
	names, err := in.scanner.listFiles()
	if err != nil {
		return err
	}
	return disk.EachOf(names, func(e disk.Entry) error {
		if isUnreadEntry(e) {
			visit(in.dirs.root, e.Name)
		}
		return nil
	})
}

// maxListedFiles is the most files that a BacklogCounter counts by itself. Senders need an exact count only from a worker
// that is about to run out.
const maxListedFiles = 2000

// Arrivals returns the number of files that have entered the inbox since the node started, minus the files that their
// senders have withdrawn. It never waits for the disk.
func (in *Inbox) Arrivals() int { return int(in.counts.published.Load() - in.counts.withdrawn.Load()) }

// BacklogCounter counts the unread files of a worker on demand. Above maxListedFiles, it extrapolates from the last
// periodic scan. It is not safe for concurrent use, and the zero value is ready.
type BacklogCounter struct {
	scan  *scanResult // the last scan that Count has seen
	taken int         // arrivals that had left the inbox at the last count or scan
}

// Count returns the number of unread files, and the matching value of [Inbox.Arrivals].
func (c *BacklogCounter) Count(in *Inbox) (unread, arrivals int, err error) {
	if err := in.enterAvailable(); err != nil {
		return 0, 0, err
	}
	defer in.index.leave()
	in.publisher.workMu.Lock() // a file that is published meanwhile would be in only one of the results
	defer in.publisher.workMu.Unlock()
	arrivals = in.Arrivals()
	unread, err = in.listUnread()
	if err != nil {
		return 0, 0, err
	}
	scan := in.counts.lastScan.Load()
	switch {
	case unread < maxListedFiles:
	case scan != nil && scan != c.scan:
		unread = max(unread, scan.files)
	default:
		unread = max(unread, arrivals-c.taken)
	}
	c.scan = scan
	c.taken = arrivals - unread
	return unread, arrivals, nil
}

// listUnread counts unread files until it has reached maxListedFiles.
func (in *Inbox) listUnread() (n int, err error) {
	names, err := in.scanner.listFiles()
	if err != nil {
		return 0, err
	}
	defer func() { _ = names.Close() }() // only read
	for n < maxListedFiles {
		entries, err := names.Next(scanBatchNames)
		for _, e := range entries {
			if isUnreadEntry(e) {
				n++
			}
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return 0, err
		}
	}
	return n, nil
}
