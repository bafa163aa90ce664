package copydir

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

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

// Names below an outbox; see the package comment.
const (
	stateName = ".copy"
	stageName = "stage"
	logName   = "log"
	// LogPath is the path of the log in its outbox. A copy of the file is usable even if it is made during a write.
	LogPath = stateName + "/" + logName
)

const (
	logFormat = 1
	// batchFiles is the number of files that share a transaction.
	batchFiles = 1024
)

// entry says that a version of a file is due for some targets.
type entry struct {
	Seq  uint64 `json:"seq"`
	Name string `json:"name"`
	At   int64  `json:"at"` // when it was added, in Unix milliseconds
	Lane lane   `json:"lane,omitempty"`
	// To has the pools of the file's clusters. In laneRepeat, it has the targets themselves.
	To      []string `json:"to,omitempty"`
	Repeats uint64   `json:"repeats,omitempty"` // in laneRepeat, the version
	IsLater bool     `json:"later,omitempty"`   // in a tree, the name has had an earlier version
	Follows bool     `json:"follows,omitempty"` // in laneRepeat, the target has not accepted the name before
	// IsDoubted reports that an inbox may have the version, although no record shows it; see doubts.go.
	IsDoubted bool `json:"doubted,omitempty"`

	sendsBit bool // the copy that a batch makes is executable
}

// transaction is one line of the log, so it applies completely or not at all.
type transaction struct {
	Format    int                          `json:"format,omitempty"`
	Outbox    string                       `json:"outbox,omitempty"` // the id of the outbox that has the queued files
	Head      uint64                       `json:"head,omitempty"`
	SetUp     setUp                        `json:"set_up,omitzero"`
	Entries   []entry                      `json:"entries,omitempty"`
	Records   map[targetSet][]storedRecord `json:"records,omitempty"` // by record.owed
	Feeds     []*feed                      `json:"feeds,omitempty"`
	Dropped   []Dropped                    `json:"dropped,omitempty"`
	Withheld  []withheldCopy               `json:"withheld,omitempty"`
	Discarded []sum                        `json:"discarded,omitempty"` // the keys of the Records that have isDiscarded
	Staged    map[targetSet][]string       `json:"staged,omitempty"`    // the names in stage/, by their targets
	Forgotten []byte                       `json:"forgotten,omitempty"` // see tombstones
}

func (t *transaction) items() int {
	n := len(t.Entries) + len(t.Feeds) + len(t.Withheld)
	for _, records := range t.Records {
		n += len(records)
	}
	return n
}

func (t *transaction) addRecord(r record) {
	if t.Records == nil {
		t.Records = map[targetSet][]storedRecord{}
	}
	t.Records[r.owed()] = append(t.Records[r.owed()], storedRecord{r, r.exceptions()})
	if r.is(isDiscarded) {
		t.Discarded = append(t.Discarded, r.Key)
	}
}

// ledger is the state that the log describes. The entries stay on disk. A change applies to the memory at once, and is
// durable after commit. After any error, the ledger must be closed and opened again.
type ledger struct {
	setUp    setUp
	dir      disk.Dir
	log      *logFile
	records  recordSet
	feeds    map[feedID]*feed
	awaited  map[feedID]*feed // the feeds of laneAwaited, which never advance and have no backlog
	dropped  []Dropped
	withheld map[string][]withheldCopy // by name
	outbox   string
	head     uint64                 // the seq of the next entry
	staged   map[targetSet][]string // of the last batch
	pending  transaction
	changed  map[sum]struct{} // the keys of the records that the next commit writes
	// compacted is the number of items that the last compaction has left.
	compacted int
	// loadedUntil is the latest entry.At that the log had when it was opened.
	loadedUntil int64
	tombstones  tombstones
	// restoredAt is zero unless this run has found a restored log, and has yet to examine the files.
	restoredAt time.Time
}

func newLedger(dir disk.Dir) *ledger {
	return &ledger{
		dir:      dir,
		feeds:    map[feedID]*feed{},
		awaited:  map[feedID]*feed{},
		withheld: map[string][]withheldCopy{},
		head:     1,
		changed:  map[sum]struct{}{},
	}
}

// openLedger loads or creates the log. It replaces the file with a copy, because the last line may be torn, or exist only
// in the page cache after a failed sync.
func openLedger(dir disk.Dir) (*ledger, error) {
	l := newLedger(dir)
	var err error
	l.log, err = replaceLog(dir, func(next *logFile) error {
		old, err := dir.Open(logName)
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

func (l *ledger) load(old io.Reader, next *logFile) error {
	damaged, _, err := sidecar.ReadLines(old, func(text string) error {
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

func (l *ledger) apply(t *transaction) {
	l.head = max(l.head, t.Head)
	l.outbox = cmp.Or(t.Outbox, l.outbox)
	l.setUp = cmp.Or(t.SetUp, l.setUp)
	for _, e := range t.Entries {
		l.loadedUntil = max(l.loadedUntil, e.At)
	}
	for owed, records := range t.Records {
		for _, stored := range records {
			r := stored.record
			r.setExceptions(exceptions{owed: owed, Unaccepted: stored.Unaccepted, IsExecutable: stored.IsExecutable, Damage: stored.Damage})
			l.records.put(r)
			l.records.markKey(r.Key, 0, isDiscarded)
		}
	}
	for _, key := range t.Discarded {
		l.records.markKey(key, isDiscarded, 0)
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

func (l *ledger) storeFeed(f *feed) {
	feeds := l.feeds
	if f.Lane == laneAwaited {
		feeds = l.awaited
	}
	feeds[f.feedID] = f
	if f.IsEnded {
		delete(feeds, f.feedID)
	}
}

func (l *ledger) setFeed(f *feed) {
	l.storeFeed(f)
	l.pending.Feeds = append(l.pending.Feeds, f)
}

func (l *ledger) endFeed(f *feed) {
	f.IsEnded = true
	l.setFeed(f)
}

// mainFeed returns the feed of a target in laneNormal, which also stores what is known about the target. It may be nil.
func (l *ledger) mainFeed(target string) *feed { return l.feeds[feedID{target, laneNormal}] }

// permanentFeeds returns the feeds of a target that remain at the end of the log.
func (l *ledger) permanentFeeds(target string) (feeds []*feed) {
	for _, lane := range permanentLanes() {
		if f := l.feeds[feedID{target, lane}]; f != nil {
			feeds = append(feeds, f)
		}
	}
	return feeds
}

// isActive reports whether a feed has neither ended nor been replaced, and the routes have its target.
func (l *ledger) isActive(f *feed) bool { return l.feeds[f.feedID] == f && !f.isUnlisted }

// isDue reports whether any target has yet to get an entry. pools is as for feed.wants.
func (l *ledger) isDue(e entry, pools func() []string) bool {
	for _, f := range l.feeds {
		if f.Lane != laneSkipped && f.wants(e, pools) {
			return true
		}
	}
	return false
}

// rewindFeeds returns each feed to the last cursor at which its queue was empty.
func (l *ledger) rewindFeeds() {
	for _, f := range l.feeds {
		f.Cursor = f.Settled
		l.setFeed(f)
	}
}

// firstCursor returns the seq below which all feeds are done.
func (l *ledger) firstCursor() uint64 {
	first := l.head
	for _, f := range l.feeds {
		first = min(first, f.Cursor)
	}
	return first
}

func (l *ledger) setRecord(r record) {
	l.records.put(r)
	l.changed[r.Key] = struct{}{}
}

func (l *ledger) setDiscarded(key sum, is bool) {
	var set recordFlags
	if is {
		set = isDiscarded
	}
	l.records.markKey(key, set, isDiscarded)
	l.changed[key] = struct{}{}
}

func (l *ledger) setOutbox(id string) {
	l.outbox = id
	l.pending.Outbox = id
}

func (l *ledger) setStaged(names map[targetSet][]string) {
	l.staged = names
	l.pending.Staged = names
}

func (l *ledger) setWithheld(w withheldCopy) {
	l.storeWithheld(w)
	l.pending.Withheld = append(l.pending.Withheld, w)
}

// storeWithheld keeps the copies of each name in the order of their versions.
func (l *ledger) storeWithheld(w withheldCopy) {
	all := slices.DeleteFunc(slices.Clone(l.withheld[w.Name]), func(other withheldCopy) bool { return other.File == w.File })
	if !w.To.isEmpty() {
		all = append(all, w)
	}
	slices.SortStableFunc(all, byVersion)
	l.withheld[w.Name] = all
	if len(all) == 0 {
		delete(l.withheld, w.Name)
	}
}

// allWithheld returns the copies in the order of their versions.
func (l *ledger) allWithheld() []withheldCopy {
	all := slices.Concat(slices.Collect(maps.Values(l.withheld))...)
	slices.SortFunc(all, byVersion)
	return all
}

// addEntry returns the seq of the new entry.
func (l *ledger) addEntry(e entry) uint64 {
	e.Seq = l.head
	e.At = time.Now().UnixMilli()
	l.head++
	l.pending.Entries = append(l.pending.Entries, e)
	return e.Seq
}

// recordOf returns the record of an entry, or nil if a later version has superseded the entry.
func (l *ledger) recordOf(e entry) *record {
	if r := l.records.get(sumOf(e.Name)); r != nil && r.Version == cmp.Or(e.Repeats, e.Seq) {
		return r
	}
	return nil
}

// eachCurrent visits the committed entries from a seq on that are not superseded. It omits entries that visit adds.
func (l *ledger) eachCurrent(ctx context.Context, from uint64, visit func(entry, record) error) error {
	for end := l.head; from < end && ctx.Err() == nil; {
		entries, err := l.log.entriesFrom(from)
		if err != nil || len(entries) == 0 {
			return err
		}
		for _, e := range entries {
			if r := l.recordOf(e); r != nil && e.Seq < end {
				if err := visit(e, *r); err != nil {
					return err
				}
			}
			from = e.Seq + 1
		}
	}
	return ctx.Err()
}

// commit appends the pending changes to the log, and syncs it. The lists Dropped and Staged are written only together
// with another change.
func (l *ledger) commit() error {
	t := l.pending
	for key := range l.changed {
		t.addRecord(*cmp.Or(l.records.get(key), &record{Key: key}))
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

// commitIfLarge bounds the transactions of a long series of independent changes.
func (l *ledger) commitIfLarge() error {
	if max(len(l.changed), len(l.pending.Entries)) < batchFiles {
		return nil
	}
	return l.commit()
}

// isBloated reports whether most of the log is obsolete. A file needs an entry and a record.
func (l *ledger) isBloated() bool {
	return l.log.items > 2*max(l.compacted, 2*l.records.count+len(l.feeds)+len(l.awaited))+4*batchFiles
}

// compact rewrites the log without its obsolete parts. Nothing may be staged or uncommitted.
func (l *ledger) compact(ctx context.Context) error {
	next, err := replaceLog(l.dir, func(next *logFile) error {
		t := transaction{Format: logFormat, Outbox: l.outbox, Head: l.head, SetUp: l.setUp, Dropped: l.dropped, Withheld: l.allWithheld()}
		t.Forgotten = l.tombstones.encode()
		t.Feeds = slices.AppendSeq(slices.Collect(maps.Values(l.feeds)), maps.Values(l.awaited))
		err := l.eachCurrent(ctx, 0, func(e entry, r record) error {
			if e.Lane != laneRepeat {
				t.addRecord(r)
			} else if !l.awaitsRepeat(e) {
				return nil
			}
			t.Entries = append(t.Entries, e)
			if len(t.Entries) < batchFiles {
				return nil
			}
			defer func() { t = transaction{} }()
			return next.append(&t)
		})
		return errors.Join(err, next.append(&t), l.close()) // Windows cannot replace an open file
	})
	if err != nil {
		return err
	}
	l.log = next
	l.compacted = next.items
	return nil
}

// awaitsRepeat reports whether an entry of laneRepeat is due, or may become due again after a restore.
func (l *ledger) awaitsRepeat(e entry) bool {
	return slices.ContainsFunc(e.To, func(target string) bool {
		if main := l.mainFeed(target); main != nil && main.Inbox != "" && main.Settled <= e.Seq {
			return true
		}
		f := l.feeds[feedID{target, laneRepeat}]
		return f != nil && f.Cursor <= e.Seq
	})
}

func (l *ledger) close() error { return l.log.file.Close() }
