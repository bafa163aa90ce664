package ledger

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// LogName is the name of the log in its directory.
	LogName   = "log"
	logFormat = 1
	// BatchFiles is the number of files that share a transaction.
	BatchFiles = 1024
)

// Ledger is the state that the log describes. The entries stay on disk. A change applies to the memory at once, and is
// durable after Commit. After any error, the ledger must be closed and opened again.
type Ledger struct {
	setUp    setUp
	dir      disk.Dir
	log      *logFile
	records  Records
	feeds    map[FeedID]*Feed
	awaited  map[FeedID]*Feed // the feeds of LaneAwaited, which never advance and have no backlog
	dropped  []Dropped
	withheld map[string][]WithheldCopy // by name
	outbox   string
	head     uint64                 // the seq of the next entry
	staged   map[TargetSet][]string // of the last batch
	pending  transaction
	changed  map[Sum]struct{} // the keys of the records that the next commit writes
	// compacted is the number of items that the last compaction has left.
	compacted int
	// loadedUntil is the latest entry.At that the log had when it was opened.
	loadedUntil int64
	tombstones  tombstones
	// restoredAt is zero unless this run has found a restored log, and has yet to examine the files.
	restoredAt time.Time
}

func newLedger(dir disk.Dir) *Ledger {
	return &Ledger{
		dir:      dir,
		feeds:    map[FeedID]*Feed{},
		awaited:  map[FeedID]*Feed{},
		withheld: map[string][]WithheldCopy{},
		head:     1,
		changed:  map[Sum]struct{}{},
	}
}

// Open loads or creates the log. It replaces the file with a copy, because the last line may be torn, or exist only
// in the page cache after a failed sync.
func Open(dir disk.Dir) (*Ledger, error) {
	l := newLedger(dir)
	var err error
	l.log, err = replaceLog(dir, func(next *logFile) error {
		old, err := dir.Open(LogName)
		if errors.Is(err, fs.ErrNotExist) {
			return next.append(&transaction{Format: logFormat})
		}
		if err != nil {
			return err
		}
		defer func() { _ = old.Close() }() // it was only read
		return l.load(old, next)
	})
	return l, err
}

func (l *Ledger) load(old io.Reader, next *logFile) error {
	damaged, _, err := connector.ReadLines(old, func(text string) error {
		var t transaction
		err := json.Unmarshal([]byte(text), &t)
		if isOtherFormat := next.size == 0 && t.Format != logFormat; err != nil || isOtherFormat {
			return damagedLog(l.dir)
		}
		l.apply(&t)
		return next.appendText(&t, text)
	})
	if err == nil && (damaged > 0 || next.size == 0) {
		return damagedLog(l.dir)
	}
	return err
}

func (l *Ledger) apply(t *transaction) {
	l.head = max(l.head, t.Head)
	l.outbox = cmp.Or(t.Outbox, l.outbox)
	l.setUp = cmp.Or(t.SetUp, l.setUp)
	for _, e := range t.Entries {
		l.loadedUntil = max(l.loadedUntil, e.At)
	}
	for owed, records := range t.Records {
		for _, stored := range records {
			e := stored.exceptions
			e.owed = owed
			stored.setExceptions(e)
			l.records.put(stored.Record)
		}
	}
	for _, key := range t.Discarded {
		l.records.mark(l.records.find(key), flagDiscarded, 0)
	}
	for _, f := range t.Feeds {
		l.storeFeed(f)
	}
	for _, d := range t.Dropped {
		l.storeDropped(d)
	}
	for _, w := range t.Withheld {
		l.storeWithheld(w)
	}
	l.tombstones.add(t.Forgotten)
	if len(t.Staged) > 0 {
		l.staged = t.Staged
	}
}

// Records returns the records, which stay readable after Close.
func (l *Ledger) Records() *Records { return &l.records }

// Record returns the record with a key, or the zero Record.
func (l *Ledger) Record(key Sum) Record { return l.records.Get(key) }

// Head returns the seq of the next entry.
func (l *Ledger) Head() uint64 { return l.head }

// Outbox returns the id of the outbox that has the queued files, or "" for a new log.
func (l *Ledger) Outbox() string { return l.outbox }

// SetOutbox binds the log to an outbox.
func (l *Ledger) SetOutbox(id string) {
	l.outbox = id
	l.pending.Outbox = id
}

// Staged returns the names of the last batch's copies, by their targets. The caller must not change the result.
func (l *Ledger) Staged() map[TargetSet][]string { return l.staged }

// SetStaged replaces the result of Staged.
func (l *Ledger) SetStaged(names map[TargetSet][]string) {
	l.staged = names
	l.pending.Staged = names
}

// addEntry returns the seq of the new entry.
func (l *Ledger) addEntry(e Entry) uint64 {
	e.Seq = l.head
	e.At = time.Now().UnixMilli()
	l.head++
	l.pending.Entries = append(l.pending.Entries, e)
	return e.Seq
}

// RecordOf returns the record of an entry, or the zero Record if a later version has superseded the entry.
func (l *Ledger) RecordOf(e Entry) Record {
	if r := l.findVersion(e); r != nil {
		return *r
	}
	return Record{}
}

// findVersion is like RecordOf, but returns the stored record or nil.
func (l *Ledger) findVersion(e Entry) *Record {
	if r := l.records.find(SumOf(e.Name)); r != nil && r.Version == cmp.Or(e.Repeats, e.Seq) {
		return r
	}
	return nil
}

// EntriesFrom returns the next committed entries from a seq on, or none at the end of the log.
func (l *Ledger) EntriesFrom(seq uint64) ([]Entry, error) { return l.log.entriesFrom(seq) }

// EachCurrent visits the committed entries from a seq on that are not superseded. It omits entries that visit adds.
func (l *Ledger) EachCurrent(ctx context.Context, from uint64, visit func(Entry, Record) error) error {
	for end := l.head; from < end && ctx.Err() == nil; {
		entries, err := l.log.entriesFrom(from)
		if err != nil || len(entries) == 0 {
			return err
		}
		for _, e := range entries {
			if r := l.findVersion(e); r != nil && e.Seq < end {
				if err := visit(e, *r); err != nil {
					return err
				}
			}
			from = e.Seq + 1
		}
	}
	return ctx.Err()
}

// Commit appends the pending changes to the log, and syncs it. The lists Dropped and Staged are written only together
// with another change.
func (l *Ledger) Commit() error {
	t := l.pending
	for key := range l.changed {
		t.addRecord(*cmp.Or(l.records.find(key), &Record{Key: key}))
	}
	t.Head = l.head
	if t.items() == 0 && t.Outbox == "" && t.SetUp == (setUp{}) {
		return nil
	}
	l.pending = transaction{}
	clear(l.changed)
	if err := l.log.append(&t); err != nil {
		return err
	}
	return l.log.file.Sync()
}

// CommitIfLarge bounds the transactions of a long series of independent changes.
func (l *Ledger) CommitIfLarge() error {
	if max(len(l.changed), len(l.pending.Entries)) < BatchFiles {
		return nil
	}
	return l.Commit()
}

// IsBloated reports whether most of the log is obsolete. A file needs an entry and a record.
func (l *Ledger) IsBloated() bool {
	return l.log.items > 2*max(l.compacted, 2*l.records.count+len(l.feeds)+len(l.awaited))+4*BatchFiles
}

// Compact rewrites the log without its obsolete parts. Nothing may be staged or uncommitted.
func (l *Ledger) Compact(ctx context.Context) error {
	next, err := replaceLog(l.dir, func(next *logFile) error {
		t := transaction{Format: logFormat, Outbox: l.outbox, Head: l.head, SetUp: l.setUp, Dropped: l.dropped, Withheld: l.AllWithheld()}
		t.Forgotten = l.tombstones.encode()
		t.Feeds = slices.AppendSeq(slices.Collect(maps.Values(l.feeds)), maps.Values(l.awaited))
		err := l.EachCurrent(ctx, 0, func(e Entry, r Record) error {
			if e.Lane != LaneRepeat {
				t.addRecord(r)
			} else if !l.awaitsRepeat(e) {
				return nil
			}
			t.Entries = append(t.Entries, e)
			if len(t.Entries) < BatchFiles {
				return nil
			}
			defer func() { t = transaction{} }()
			return next.append(&t)
		})
		return errors.Join(err, next.append(&t), l.Close()) // Windows cannot replace an open file
	})
	if err != nil {
		return err
	}
	l.log = next
	l.compacted = next.items
	return nil
}

// awaitsRepeat reports whether an entry of LaneRepeat is due, or may become due again after a restore.
func (l *Ledger) awaitsRepeat(e Entry) bool {
	return slices.ContainsFunc(e.To, func(target string) bool {
		if main := l.MainFeed(target); main != nil && main.Inbox != "" && main.Settled <= e.Seq {
			return true
		}
		f := l.feeds[FeedID{target, LaneRepeat}]
		return f != nil && f.Cursor <= e.Seq
	})
}

// Close closes the log without a commit.
func (l *Ledger) Close() error { return l.log.file.Close() }
