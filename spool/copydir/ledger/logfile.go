package ledger

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// logFile is an open log, with an index of the lines that have entries.
type logFile struct {
	dir   disk.Dir
	file  disk.File
	size  int64
	items int // entries, records and feeds, including obsolete ones
	index []logLine
}

type logLine struct {
	lastSeq        uint64
	offset, length int64
}

// replaceLog atomically and durably replaces the log with the lines that fill appends.
func replaceLog(dir disk.Dir, fill func(*logFile) error) (*logFile, error) {
	l := &logFile{dir: dir}
	err := disk.ReplaceFileFunc(dir, LogName, 0o640, func(f disk.File) error {
		l.file = f
		return fill(l)
	})
	if err != nil {
		return nil, err
	}
	l.file, err = dir.Append(LogName)
	return l, err
}

func (l *logFile) append(t *transaction) error {
	text, err := json.Marshal(t)
	if err != nil {
		return err
	}
	return l.appendText(t, string(text))
}

// appendText appends a transaction that is already encoded.
func (l *logFile) appendText(t *transaction, text string) error {
	line := connector.AppendLine(nil, text)
	if n := len(t.Entries); n > 0 {
		l.index = append(l.index, logLine{t.Entries[n-1].Seq, l.size, int64(len(line))})
	}
	l.size += int64(len(line))
	l.items += t.items()
	_, err := l.file.Write(line)
	return err
}

// entriesFrom returns the next entries from a seq on, or none at the end of the log.
func (l *logFile) entriesFrom(seq uint64) (entries []Entry, err error) {
	i := sort.Search(len(l.index), func(i int) bool { return l.index[i].lastSeq >= seq })
	for ; i < len(l.index) && len(entries) < BatchFiles/2; i++ {
		var t struct {
			Entries []Entry `json:"entries"`
		}
		line := io.NewSectionReader(l.file, l.index[i].offset, l.index[i].length)
		if _, _, err := connector.ReadLines(line, func(text string) error { return json.Unmarshal([]byte(text), &t) }); err != nil {
			return nil, err
		}
		if len(t.Entries) == 0 {
			return nil, damagedLog(l.dir)
		}
		entries = append(entries, slices.DeleteFunc(t.Entries, func(e Entry) bool { return e.Seq < seq })...)
	}
	return entries, nil
}

// damagedLog stops the copier, because skipping a line could lose the files that it lists as due.
func damagedLog(dir disk.Dir) error {
	return &spool.RemedyError{
		Err:    fmt.Errorf("the record of copied files %s is damaged or was written by a newer version", filepath.Join(dir.Path(), LogName)),
		Remedy: message.Of("upgrade bucket-relay, restore that file from a backup, or delete it; the node then asks whether to send all files again"),
	}
}

// Entry says that a version of a file is due for some targets.
type Entry struct {
	Seq  uint64 `json:"seq"`
	Name string `json:"name"`
	At   int64  `json:"at"` // when it was added, in Unix milliseconds
	Lane Lane   `json:"lane,omitempty"`
	// To has the unassigned queues of the file's clusters. In LaneRepeat, it has the targets themselves.
	To      []string `json:"to,omitempty"`
	Repeats uint64   `json:"repeats,omitempty"` // in LaneRepeat, the version
	IsLater bool     `json:"later,omitempty"`   // in a tree, the name has had an earlier version
	Follows bool     `json:"follows,omitempty"` // in LaneRepeat, the target has not accepted the name before
	// IsDoubted reports that an inbox may have the version, although no record shows it.
	IsDoubted bool `json:"doubted,omitempty"`

	// SendsBit reports that the copy that a batch makes is executable. It is not stored.
	SendsBit bool `json:"-"`
}

// transaction is one line of the log, so it applies completely or not at all.
type transaction struct {
	Format    int                          `json:"format,omitempty"`
	Outbox    string                       `json:"outbox,omitempty"` // the id of the outbox that has the queued files
	Head      uint64                       `json:"head,omitempty"`
	SetUp     setUp                        `json:"set_up,omitzero"`
	Entries   []Entry                      `json:"entries,omitempty"`
	Records   map[TargetSet][]storedRecord `json:"records,omitempty"` // by Record.Owed
	Feeds     []*Feed                      `json:"feeds,omitempty"`
	Dropped   []Dropped                    `json:"dropped,omitempty"`
	Withheld  []WithheldCopy               `json:"withheld,omitempty"`
	Discarded []Sum                        `json:"discarded,omitempty"` // the keys of the Records that are discarded
	Staged    map[TargetSet][]string       `json:"staged,omitempty"`    // the names in stage/, by their targets
	Forgotten []byte                       `json:"forgotten,omitempty"` // see tombstones
}

// storedRecord is the form of a record in the log.
type storedRecord struct {
	Record
	exceptions
}

func (t *transaction) items() int {
	n := len(t.Entries) + len(t.Feeds) + len(t.Withheld)
	for _, records := range t.Records {
		n += len(records)
	}
	return n
}

func (t *transaction) addRecord(r Record) {
	if t.Records == nil {
		t.Records = map[TargetSet][]storedRecord{}
	}
	t.Records[r.Owed()] = append(t.Records[r.Owed()], storedRecord{r, r.exceptions()})
	if r.IsDiscarded() {
		t.Discarded = append(t.Discarded, r.Key)
	}
}

// The functions below read and write logs that no copier has open.

// WriteEmpty writes a log without records.
func WriteEmpty(w io.Writer) error { return writeLine(w, &transaction{Format: logFormat}) }

// SkipWriter writes a new log whose files are all skipped. Its memory does not grow with their number.
type SkipWriter struct {
	w       io.Writer
	pending transaction
}

// NewSkipWriter returns a writer whose log is complete after Flush.
func NewSkipWriter(w io.Writer) *SkipWriter {
	reader := &Feed{FeedID: FeedID{Lane: LaneSkipped}}
	return &SkipWriter{w: w, pending: transaction{Format: logFormat, Head: 1, Feeds: []*Feed{reader}}}
}

// Skip adds a file. Its ETag must be the result of [Stamp.String].
func (s *SkipWriter) Skip(v remote.Version) error {
	etag, err := strconv.ParseUint(v.ETag, 16, 64)
	if err != nil {
		return err
	}
	t := &s.pending
	t.Entries = append(t.Entries, Entry{Seq: t.Head, Name: v.Name, At: time.Now().UnixMilli(), Lane: LaneSkipped})
	t.addRecord(Record{
		Key:       SumOf(v.Name),
		Digest:    ProvisionalDigest(v),
		Stamp:     Stamp(etag),
		Size:      v.Size,
		Version:   t.Head,
		IsSkipped: true,
	})
	t.Head++
	if len(t.Entries) < BatchFiles {
		return nil
	}
	return s.Flush()
}

// Flush writes the files that Skip has buffered.
func (s *SkipWriter) Flush() error {
	err := writeLine(s.w, &s.pending)
	s.pending = transaction{Head: s.pending.Head}
	return err
}

// ReadRecords returns the records of a log, and ignores lines with a wrong checksum. With stopsAtFirst, it reads only up
// to the first line that has a record.
func ReadRecords(log io.Reader, stopsAtFirst bool) (*Records, error) {
	l := newLedger(nil)
	err := eachTransaction(log, func(t *transaction) error {
		l.apply(t)
		if stopsAtFirst && l.records.count > 0 {
			return fs.SkipAll
		}
		return nil
	})
	if err != nil && !errors.Is(err, fs.SkipAll) {
		return nil, err
	}
	return &l.records, nil
}

// ReadBackup returns the records of a saved log, and the names that are due after [Ledger.RewindFeeds].
func ReadBackup(log []byte) (_ *Records, due map[string]bool, _ error) {
	l := newLedger(nil)
	err := eachTransaction(bytes.NewReader(log), func(t *transaction) error {
		l.apply(t)
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	l.RewindFeeds()
	due = map[string]bool{}
	err = eachTransaction(bytes.NewReader(log), func(t *transaction) error {
		for _, e := range t.Entries {
			if l.RecordOf(e).Exists() && l.IsDue(e, func() []string { return e.To }) {
				due[e.Name] = true
			}
		}
		return nil
	})
	return &l.records, due, err
}

func eachTransaction(log io.Reader, visit func(*transaction) error) error {
	_, _, err := connector.ReadLines(log, func(text string) error {
		var t transaction
		if err := json.Unmarshal([]byte(text), &t); err != nil {
			return err
		}
		return visit(&t)
	})
	return err
}

func writeLine(w io.Writer, t *transaction) error {
	text, err := json.Marshal(t)
	if err != nil {
		return err
	}
	_, err = w.Write(connector.AppendLine(nil, string(text)))
	return err
}
