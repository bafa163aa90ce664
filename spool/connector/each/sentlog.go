package each

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	sentLogFile   = "log"
	recordVersion = 1
	// maxObsoleteLines is the number of obsolete lines at which a log with few records is rewritten.
	// They take about 1 MiB.
	maxObsoleteLines = 4096
)

// sentRecord is a line of sent/log. It replaces the earlier lines with its fingerprint, and a zero
// Progress removes them.
type sentRecord struct {
	Version     int    `json:"version"`
	Fingerprint string `json:"fingerprint"`
	Input       string `json:"input,omitempty"` // the path in the inbox
	remote.Progress
}

// sentLog stores the Progress of deliveries in an append-only file, so that parallel deliveries share
// one sync. It is safe for concurrent use, except that the calls for one fingerprint must not overlap.
type sentLog struct {
	dir   disk.Dir // sent/; nil without a destination
	group disk.SyncGroup

	mu      sync.Mutex            // guards what follows
	records map[string]sentRecord // by fingerprint
	file    disk.File             // nil unless this process has written the log; only flush replaces it
	lines   int                   // in file
	// isSuspect is set if the durable log may differ from records: after an error, and at the start,
	// because a killed process may not have synced it. Nothing is appended before it is rewritten.
	isSuspect bool
}

// open reads the log in a directory, which the sentLog then owns.
func (l *sentLog) open(dir disk.Dir) error {
	l.dir = dir
	l.records = map[string]sentRecord{}
	l.isSuspect = true
	f, err := dir.Open(sentLogFile)
	if err != nil {
		return ignoreMissing(err)
	}
	defer func() { _ = f.Close() }() // opened for reading
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, math.MaxInt) // a power cut can leave a long run of zeros
	for lines.Scan() {
		var rec sentRecord
		if !json.Valid(lines.Bytes()) { // the line was never synced, so nothing relies on it
			continue
		}
		if json.Unmarshal(lines.Bytes(), &rec) != nil || rec.Version != recordVersion {
			return fmt.Errorf("%s/%s has a format that this version of bucket-relay does not support: %.60q", dir.Path(), sentLogFile, lines.Bytes())
		}
		l.applyLocked(rec)
	}
	return lines.Err()
}

// close closes the file and the directory. No other call may be running.
func (l *sentLog) close() (err error) {
	if l.file != nil {
		err = l.file.Close()
	}
	if l.dir != nil {
		err = errors.Join(err, l.dir.Close())
	}
	return err
}

// all returns the records in no particular order.
func (l *sentLog) all() []sentRecord {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.records))
}

// load returns the durable Progress, or zero.
func (l *sentLog) load(fingerprint string) (remote.Progress, error) {
	err := l.repair()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.records[fingerprint].Progress, err
}

// save durably writes a record, or removes it if p is zero.
func (l *sentLog) save(fingerprint, input string, p remote.Progress) error {
	l.append(sentRecord{Version: recordVersion, Fingerprint: fingerprint, Input: input, Progress: p})
	return l.group.Sync(l.flush)
}

// remove removes a record. If a power cut undoes that, the next start removes it as an orphan.
func (l *sentLog) remove(fingerprint string) error {
	l.append(sentRecord{Version: recordVersion, Fingerprint: fingerprint})
	return l.repair()
}

// append changes a record and writes its line. After an error, flush rewrites the log instead.
func (l *sentLog) append(rec sentRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.records[rec.Fingerprint].Progress == rec.Progress {
		return
	}
	l.applyLocked(rec)
	l.lines++
	if l.isSuspect || l.file == nil {
		l.isSuspect = true
		return
	}
	if err := json.NewEncoder(l.file).Encode(rec); err != nil {
		l.isSuspect = true
	}
}

func (l *sentLog) applyLocked(rec sentRecord) {
	if rec.Progress == (remote.Progress{}) {
		delete(l.records, rec.Fingerprint)
	} else {
		l.records[rec.Fingerprint] = rec
	}
}

// repair rewrites the log if it is suspect.
func (l *sentLog) repair() error {
	l.mu.Lock()
	isSuspect := l.isSuspect
	l.mu.Unlock()
	if !isSuspect {
		return nil
	}
	return l.group.Sync(l.flush)
}

// flush makes all records durable. Only group calls it.
func (l *sentLog) flush() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isSuspect || l.lines > 2*len(l.records)+maxObsoleteLines {
		err := l.rewriteLocked()
		l.isSuspect = err != nil
		return err
	}
	f := l.file
	if f == nil {
		return nil
	}
	l.mu.Unlock() // other deliveries append during the sync
	err := f.Sync()
	l.mu.Lock()
	l.isSuspect = l.isSuspect || err != nil
	return err
}

// rewriteLocked replaces the log with the current records. Without records it needs no free space, so
// uploads that save no Progress can empty a full disk.
func (l *sentLog) rewriteLocked() (err error) {
	if l.file != nil {
		_ = l.file.Close() // its content is being replaced
	}
	l.file = nil
	l.lines = len(l.records)
	if len(l.records) == 0 {
		return errors.Join(disk.RemoveIfExists(l.dir, sentLogFile), l.dir.Sync())
	}
	var text bytes.Buffer
	for _, rec := range l.records {
		if err := json.NewEncoder(&text).Encode(rec); err != nil {
			return err
		}
	}
	if err := disk.ReplaceFile(l.dir, sentLogFile, text.Bytes(), 0o640); err != nil {
		return err
	}
	f, err := l.dir.Append(sentLogFile)
	if err != nil {
		return err
	}
	l.file = f
	return nil
}
