package ledger

import (
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sort"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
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
