package fetch

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	ledgerMagic = "bucket-relay fetch 1 "
	// maxObsoleteLines is the number of obsolete lines at which a ledger with few records is rewritten.
	maxObsoleteLines = 4096
)

// ledger holds the records of one source, in memory and in an append-only file. After any error it must
// be closed and loaded again, because the file may then differ from the memory. It is not safe for concurrent use.
type ledger struct {
	dir         disk.Dir
	source      string
	grantAccess func(name string) // gives a new file the outbox's permissions
	records     map[string]*record

	exists  bool      // the file exists
	lines   int       // the records in the file, including obsolete ones
	damaged int       // the lines that load has skipped, except at the end
	isSound bool      // the file is intact and durable as it was read
	file    disk.File // open for appending; nil until the first commit
	pending []byte    // lines that the next commit writes
}

// loadLedger reads the ledger in a directory and changes nothing. The ledger is empty if the file is missing.
func loadLedger(dir disk.Dir, source string) (*ledger, error) {
	l := &ledger{dir: dir, source: source, records: map[string]*record{}}
	f, err := dir.Open(ledgerName)
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // opened for reading
	var isTorn bool
	l.damaged, isTorn, err = connector.ReadLines(f, l.apply)
	if _, isDiskError := errors.AsType[*fs.PathError](err); isDiskError {
		return nil, err
	}
	if err != nil {
		return nil, unusableLedgerError(dir, err.Error())
	}
	if !l.exists {
		return nil, unusableLedgerError(dir, "its first line is missing")
	}
	_, err = dir.Stat(writingName)
	l.isSound = errors.Is(err, fs.ErrNotExist) && l.damaged == 0 && !isTorn
	return l, nil
}

func unusableLedgerError(dir disk.Dir, cause string) error {
	return &remote.Failure{
		Reason: fmt.Sprintf("%s is damaged or was written by a newer version of bucket-relay: %s", filepath.Join(dir.Path(), ledgerName), cause),
		Remedy: "upgrade bucket-relay, restore the file, or delete it; all files on the server are then fetched again, unless you first run --skip-existing",
	}
}

// apply applies a line of the file.
func (l *ledger) apply(text string) error {
	if !l.exists {
		l.exists = true
		if !strings.HasPrefix(text, ledgerMagic) {
			return fmt.Errorf("it begins with %.40q", text)
		}
		return nil
	}
	r, err := parseRecord(text)
	if err != nil {
		return err
	}
	l.store(r)
	return nil
}

func (l *ledger) store(r *record) {
	l.lines++
	if r.state == forgotten {
		delete(l.records, r.Name)
	} else {
		l.records[r.Name] = r
	}
}

// makeDurable ensures that the loaded records survive a power cut. If a process did not close the file in
// order, its last lines may exist only in the page cache. A sync could miss them after an earlier failed sync,
// so the file is rewritten.
func (l *ledger) makeDurable() error {
	if !l.exists || l.isSound {
		return nil
	}
	return l.rewrite()
}

// set adds or replaces the record of a name. It is durable after the next commit.
func (l *ledger) set(r *record) {
	l.store(r)
	l.pending = r.appendTo(l.pending)
}

// forget removes the record of a name, like set.
func (l *ledger) forget(name string) {
	l.set(&record{Version: remote.Version{Name: name, ModTime: time.Unix(0, 0)}, state: forgotten})
}

// commit makes all changes durable, and creates the file if necessary.
func (l *ledger) commit() (err error) {
	switch {
	case !l.exists, len(l.pending) > 0 && l.lines > 2*len(l.records)+maxObsoleteLines:
		return l.rewrite()
	case len(l.pending) == 0:
		return nil
	}
	l.isSound = false
	if l.file == nil {
		if err := l.createWritingFlag(); err != nil {
			return err
		}
		l.file, err = l.dir.Append(ledgerName)
		if err != nil {
			return err
		}
	}
	if _, err := l.file.Write(l.pending); err != nil {
		return err
	}
	if err := l.file.Sync(); err != nil {
		return err
	}
	l.pending = nil
	l.isSound = true
	return nil
}

// createWritingFlag creates the flag file that warns the next process that the page cache may hold lines which are not
// durable. It needs no sync, because a power cut also empties the page cache.
func (l *ledger) createWritingFlag() error {
	f, err := l.dir.Create(writingName, 0o640)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return f.Close()
}

// rewrite atomically and durably replaces the file with the current records.
func (l *ledger) rewrite() error {
	l.isSound = false
	if err := l.closeFile(); err != nil {
		return err
	}
	err := disk.ReplaceFileFunc(l.dir, ledgerName, 0o640, func(f disk.File) error {
		l.grantAccess(disk.NewPrefix + ledgerName)
		return l.writeAll(f)
	})
	if err != nil {
		return err
	}
	l.exists = true
	l.isSound = true
	l.lines = len(l.records)
	l.pending = nil
	return nil
}

func (l *ledger) writeAll(f disk.File) error {
	out := bufio.NewWriterSize(f, 64<<10)
	_, _ = out.Write(connector.AppendLine(nil, ledgerMagic+strconv.Quote(l.source))) // Flush returns the error
	for _, r := range l.records {
		_, _ = out.Write(r.appendTo(out.AvailableBuffer()))
	}
	return out.Flush()
}

func (l *ledger) closeFile() error {
	if l.file == nil {
		return nil
	}
	err := l.file.Close()
	l.file = nil
	return err
}

// close closes the file, and removes the flag file "writing" if everything that was written is durable.
func (l *ledger) close() error {
	if err := l.closeFile(); err != nil || !l.isSound {
		return err
	}
	return disk.RemoveIfExists(l.dir, writingName)
}
