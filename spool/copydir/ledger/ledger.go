package ledger

import (
	"cmp"
	"context"
	"encoding/binary"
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

// setUp is the end of the first pass with some settings. The files that are older existed at set-up.
type setUp struct {
	At    time.Time `json:"at"` // by the node's clock, or by a file's if that is ahead
	Scope string    `json:"scope,omitempty"`
}

// SetUp returns the time and the scope of the set-up, which are zero before the first pass.
func (l *Ledger) SetUp() (at time.Time, scope string) { return l.setUp.At, l.setUp.Scope }

// RecordSetUp is called after each pass, and stores its end if the scope is new. The scope stands for the settings that
// select the files. The caller commits the change.
func (l *Ledger) RecordSetUp(scope string, end time.Time) {
	if l.setUp.Scope == scope {
		return
	}
	l.setUp = setUp{At: end.UTC(), Scope: scope}
	l.pending.SetUp = l.setUp
}

// RecoverSetUp prepares a loaded log for the present settings. The next commit stores the changes.
func (l *Ledger) RecoverSetUp(scope string) {
	if l.setUp == (setUp{}) && l.predatesTakeover() { // its set-up has ended by its last entry
		l.setUp = setUp{At: time.UnixMilli(l.loadedUntil).UTC(), Scope: scope}
		l.pending.SetUp = l.setUp
	}
	for _, f := range l.feeds {
		if f.IsFresh && l.setUp.Scope != scope {
			f.ForgetProbe()
			l.SetFeed(f)
		}
	}
}

// predatesTakeover reports whether a release without the lanes for existing files has used the log.
func (l *Ledger) predatesTakeover() bool {
	for id := range l.feeds {
		if id.Lane == LaneNormal && l.feeds[FeedID{id.Target, LaneNormal.ForExisting()}] == nil {
			return true
		}
	}
	return false
}

const (
	// maxTombstones is the size of one generation of tombstones.
	maxTombstones = 50_000
	// tombstoneBytes is the size of a tombstone in the log: four bytes of the name's hash, and four of the file's size.
	tombstoneBytes = 8
)

// tombstones remembers the last files that a tree has forgotten, in bounded space. Without them, every new file would
// have to wait for a comparison. A false match costs a query, and a file without a tombstone is sent like a new file.
type tombstones struct {
	recent, older map[uint32]uint32 // the sizes by name
}

// AddTombstone adds a tombstone to the next commit.
func (l *Ledger) AddTombstone(r Record) {
	encoded := binary.BigEndian.AppendUint32(slices.Clone(r.Key[:4]), uint32(r.Size))
	l.tombstones.add(encoded)
	l.pending.Forgotten = append(l.pending.Forgotten, encoded...)
}

// add takes tombstones in the form of the log.
func (t *tombstones) add(encoded []byte) {
	for ; len(encoded) >= tombstoneBytes; encoded = encoded[tombstoneBytes:] {
		if t.recent == nil || len(t.recent) >= maxTombstones {
			t.older = t.recent
			t.recent = map[uint32]uint32{}
		}
		t.recent[binary.BigEndian.Uint32(encoded)] = binary.BigEndian.Uint32(encoded[4:])
	}
}

// Tombstone returns the lower half of the size that a name had when it was last forgotten.
func (l *Ledger) Tombstone(key Sum) (size uint32, found bool) {
	name := binary.BigEndian.Uint32(key[:])
	if size, found = l.tombstones.recent[name]; found {
		return size, true
	}
	size, found = l.tombstones.older[name]
	return size, found
}

func (t *tombstones) encode() (encoded []byte) {
	for _, generation := range []map[uint32]uint32{t.older, t.recent} {
		for name, size := range generation {
			encoded = binary.BigEndian.AppendUint32(encoded, name)
			encoded = binary.BigEndian.AppendUint32(encoded, size)
		}
	}
	return encoded
}
