package ledger

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// This file reads and writes logs that no copier has open.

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
