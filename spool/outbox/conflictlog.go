package outbox

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"math"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

// conflictsName is the file in .relay that stores the Conflicts, with one conflictLine in JSON on each line. It exists
// only after the first conflict. Versions up to 0.8.0 ignore it.
const conflictsName = "conflicts"

// minConflictLines is the number of lines that may be appended to the file before it is rewritten.
const minConflictLines = 4096

// conflictLine replaces the earlier line with its name, its queue and its value of Wins.
type conflictLine struct {
	Loss
	Wins    bool `json:"wins,omitempty"` // the line is a request to win, and no loss
	IsEnded bool `json:"ended,omitempty"`
}

// conflictLog appends lines to the file. It rewrites the file at the first write of a run and after an error, because
// the last line may be torn. It is safe for concurrent use.
type conflictLog struct {
	relay    disk.Dir
	calls    *callGate
	logger   *slog.Logger
	snapshot func() []conflictLine // includes all lines that were added

	writeMu longlock.Mutex // guards the next two fields; acquired before Conflicts.mu
	room    int            // the lines that may be appended before the next rewrite
	isFull  bool           // the last write has failed for lack of space

	mu       sync.Mutex
	unsynced []conflictLine
}

func (l *conflictLog) load(apply func(conflictLine)) error {
	text, err := disk.ReadSmall(l.relay, conflictsName, math.MaxInt32)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for raw := range bytes.Lines(text) {
		var line conflictLine
		if json.Unmarshal(raw, &line) == nil { // the file of a torn line is still in its queue
			apply(line)
		}
	}
	return nil
}

func (l *conflictLog) add(line conflictLine) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unsynced = append(l.unsynced, line)
}

func (l *conflictLog) listUnsynced() []conflictLine {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.unsynced
}

func (l *conflictLog) sync() error {
	if len(l.listUnsynced()) == 0 {
		return nil
	}
	if err := l.calls.enter(); err != nil {
		return err
	}
	defer l.calls.leave()
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	lines := l.listUnsynced()
	err := l.write(lines)
	wasFull := l.isFull
	l.isFull = disk.IsFull(err)
	if l.isFull && !wasFull {
		l.logger.Warn("cannot record which files an inbox has not stored, because the disk is full",
			"remedy", "free space; if the node stops before its next delivery, these files count as delivered")
	}
	if l.isFull { // the removal of delivered files may be the only way to free space
		return nil
	}
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unsynced = slices.Clone(l.unsynced[len(lines):])
	return nil
}

// write makes lines durable. The caller holds writeMu.
func (l *conflictLog) write(lines []conflictLine) error {
	if len(lines) == 0 {
		return nil
	}
	room := l.room - len(lines)
	l.room = 0 // unless the write succeeds
	if room < 0 {
		return l.rewrite()
	}
	f, err := l.relay.Append(conflictsName)
	if err != nil {
		return err
	}
	if _, err := f.Write(encodeConflicts(lines)); err != nil {
		return errors.Join(err, f.Close())
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	l.room = room
	return nil
}

func (l *conflictLog) rewrite() error {
	lines := l.snapshot()
	if err := disk.ReplaceFile(l.relay, conflictsName, encodeConflicts(lines), 0o640); err != nil {
		return err
	}
	l.room = max(len(lines), minConflictLines)
	return nil
}

func encodeConflicts(lines []conflictLine) []byte {
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	for _, line := range lines {
		_ = enc.Encode(line) // texts, numbers and the present time always encode
	}
	return out.Bytes()
}
