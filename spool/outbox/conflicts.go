package outbox

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"hash/maphash"
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

// An inbox that replaces files gives a receipt for a version that it has not stored, because it has kept the version
// of another outbox. Such a file has lost a conflict. It leaves its queue like any other file, so the outbox stores the
// loss first (see conflictLog). The receipt of a later version ends the loss.

const (
	// ConflictTime is how long a request to win stays valid, and how long an outbox without originals reports a loss.
	ConflictTime = 24 * time.Hour
	// recentSlots is the number of deliveries that are remembered, so that a late receipt of an earlier version is harmless.
	recentSlots = 1024
)

// Loss is a version that an inbox has not stored, and that no later version has followed.
type Loss struct {
	Name  string `json:"name"`
	Queue string `json:"queue"` // of the inbox
	// Winner is as in [spool.Receipt].
	Winner   string         `json:"winner,omitempty"`
	SHA256   spool.Digest   `json:"sha256,omitzero"`
	Position spool.Position `json:"position,omitzero"`
	At       time.Time      `json:"at,omitzero"`
	// NameSHA256 is set by [Conflicts], so that a status need not hash every name.
	NameSHA256 spool.Digest `json:"-"`
}

// LossCount counts the names that have lost against one sender.
type LossCount struct {
	Files   int
	Example Loss // has the first of the names
}

// Offered is a version that was sent to an inbox.
type Offered struct {
	Name, Queue string
	Position    spool.Position
	Wins        bool // as in [spool.Arrival]
}

// Conflicts has the losses of an outbox, and the names that are to win their next conflict. It is safe for concurrent
// use. Only Sync waits for the disk.
type Conflicts struct {
	log conflictLog

	mu        sync.Mutex        // guards the fields below; acquired before conflictLog.mu
	losses    map[string][]Loss // by name, with one loss for each queue
	wins      map[queuedName]time.Time
	kept      KeptFiles
	recent    [recentSlots]recentDelivery
	seed      maphash.Seed
	lostFiles int // since Open, like lostBytes
	lostBytes int64
}

type queuedName struct{ name, queue string }

type recentDelivery struct {
	hash     uint64 // of the queuedName
	position spool.Position
}

// Conflicts returns the conflicts of the outbox's files.
func (o *Outbox) Conflicts() *Conflicts { return o.conflicts }

func (o *Outbox) loadConflicts() error {
	c := &Conflicts{losses: map[string][]Loss{}, wins: map[queuedName]time.Time{}, seed: maphash.MakeSeed()}
	c.log = conflictLog{relay: o.dirs.relay, calls: &o.calls, logger: o.log, snapshot: c.snapshot}
	o.conflicts = c
	return c.log.load(c.applyLocked)
}

// Record applies the receipt of a version. It returns the winner if the version has lost, and whether that is a new loss.
func (c *Conflicts) Record(v Offered, r spool.Receipt) (winner string, isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if v.Wins {
		c.changeLocked(conflictLine{Loss: Loss{Name: v.Name, Queue: c.winningQueueLocked(v)}, Wins: true, IsEnded: true})
	}
	if r.Beside != "" {
		c.keepLocked(v, r.Beside)
	}
	hash := maphash.Comparable(c.seed, queuedName{v.Name, v.Queue})
	recent := &c.recent[hash%recentSlots]
	isOvertaken := recent.hash == hash && recent.position.Compare(v.Position) > 0
	switch {
	case isOvertaken:
		return r.Winner, false
	case r.Superseded && !r.Harmless:
		loss := Loss{Name: v.Name, Queue: v.Queue, Winner: r.Winner, SHA256: r.SHA256, Position: v.Position, At: time.Now()}
		return r.Winner, c.loseLocked(loss, r.Size)
	}
	*recent = recentDelivery{hash, v.Position}
	for _, l := range c.losses[v.Name] {
		order := v.Position.Compare(l.Position)
		isRepeated := order == 0 && r.Duplicate // a ledger row of version 0.8.0 or earlier lacks Superseded
		if l.Queue == v.Queue && order >= 0 && !isRepeated {
			c.endLocked(l)
			break
		}
	}
	return "", false
}

// loseLocked stores a loss, unless a later version has lost too. It reports whether the loss is new.
func (c *Conflicts) loseLocked(loss Loss, size int64) (isNew bool) {
	isNew, isCounted := true, false
	for _, l := range c.losses[loss.Name] {
		order := loss.Position.Compare(l.Position)
		isCounted = isCounted || order == 0
		if l.Queue == loss.Queue && order < 0 {
			return false
		}
		if l.Queue == loss.Queue && l.SHA256 == loss.SHA256 {
			isNew = false
		}
	}
	if !isCounted {
		c.lostFiles++
		c.lostBytes += size
	}
	c.changeLocked(conflictLine{Loss: loss}) // also if it is known, because an earlier run may not have synced it
	return isNew
}

// SetWins makes the next version of a name in a queue replace the version of any other outbox.
// The queue may be an unassigned queue.
// Sync makes the request durable.
func (c *Conflicts) SetWins(name, queue string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changeLocked(conflictLine{Loss: Loss{Name: name, Queue: queue, At: time.Now()}, Wins: true})
}

// Wins reports whether a version is to be sent with [spool.Arrival.Wins].
func (c *Conflicts) Wins(v Offered) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.wins) > 0 && time.Since(c.wins[queuedName{v.Name, c.winningQueueLocked(v)}]) < ConflictTime
}

// winningQueueLocked returns the queue under which SetWins may have been called for a version.
func (c *Conflicts) winningQueueLocked(v Offered) string {
	if _, ok := c.wins[queuedName{v.Name, v.Queue}]; ok {
		return v.Queue
	}
	cluster, _, _ := CutQueueName(v.Queue)
	return QueueName(cluster, "")
}

// Confirm ends the loss of a name at an inbox that a comparison has found to have the content that has lost.
func (c *Conflicts) Confirm(name, queue string, content spool.Digest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.losses[name], func(l Loss) bool { return l.Queue == queue && l.SHA256 == content })
	if i >= 0 {
		c.endLocked(c.losses[name][i])
	}
}

// Losses returns the losses of a name.
func (c *Conflicts) Losses(name string) []Loss {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.losses[name])
}

// Count counts each name once, with the first of its losses that selects accepts. selects must not call c.
func (c *Conflicts) Count(selects func(Loss) bool) []LossCount {
	c.mu.Lock()
	defer c.mu.Unlock()
	byWinner := map[string]LossCount{}
	for name, losses := range c.losses {
		i := slices.IndexFunc(losses, selects)
		if i < 0 {
			continue
		}
		count := byWinner[losses[i].Winner]
		if count.Files == 0 || name < count.Example.Name {
			count.Example = losses[i]
		}
		count.Files++
		byWinner[losses[i].Winner] = count
	}
	return slices.Collect(maps.Values(byWinner))
}

// Lost returns the versions that have lost at some inbox since Open. [Turnover.Finished] includes them.
func (c *Conflicts) Lost() (files int, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lostFiles, c.lostBytes
}

// Forget ends the obsolete losses, and the expired requests to win. isObsolete must not call c.
func (c *Conflicts) Forget(isObsolete func(Loss) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.wins, func(_ queuedName, at time.Time) bool { return time.Since(at) >= ConflictTime })
	var obsolete []Loss
	for _, losses := range c.losses {
		for _, l := range losses {
			if isObsolete(l) {
				obsolete = append(obsolete, l)
			}
		}
	}
	for _, l := range obsolete {
		c.endLocked(l)
	}
}

// Sync makes the earlier changes durable. On a full disk, it logs a warning instead, and a later call stores them.
func (c *Conflicts) Sync() error { return c.log.sync() }

func (c *Conflicts) endLocked(l Loss) {
	c.changeLocked(conflictLine{Loss: Loss{Name: l.Name, Queue: l.Queue}, IsEnded: true})
}

func (c *Conflicts) changeLocked(line conflictLine) {
	c.applyLocked(line)
	c.log.add(line)
}

func (c *Conflicts) applyLocked(line conflictLine) {
	if line.Kept.Files > 0 {
		c.kept = line.Kept
		return
	}
	if line.Wins {
		key := queuedName{line.Name, line.Queue}
		c.wins[key] = line.At
		if line.IsEnded {
			delete(c.wins, key)
		}
		return
	}
	losses := slices.DeleteFunc(c.losses[line.Name], func(l Loss) bool { return l.Queue == line.Queue })
	if !line.IsEnded {
		line.NameSHA256 = sha256.Sum256([]byte(line.Name))
		losses = append(losses, line.Loss)
	}
	c.losses[line.Name] = losses
	if len(losses) == 0 {
		delete(c.losses, line.Name)
	}
}

// snapshot returns the lines that describe the present state.
func (c *Conflicts) snapshot() (lines []conflictLine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, losses := range c.losses {
		for _, l := range losses {
			lines = append(lines, conflictLine{Loss: l})
		}
	}
	for key, at := range c.wins {
		lines = append(lines, conflictLine{Loss: Loss{Name: key.name, Queue: key.queue, At: at}, Wins: true})
	}
	if c.kept.Files > 0 {
		lines = append(lines, c.kept.line())
	}
	return lines
}

// conflictsName is the file in .relay that stores the Conflicts, with one conflictLine in JSON on each line. It exists
// only after the first conflict.
const conflictsName = "conflicts"

// minConflictLines is the number of lines that may be appended to the file before it is rewritten.
const minConflictLines = 4096

// conflictLine replaces the earlier line with its name, its queue and its value of Wins.
type conflictLine struct {
	Loss
	Wins    bool `json:"wins,omitempty"` // the line is a request to win, and no loss
	IsEnded bool `json:"ended,omitempty"`
	// Kept replaces the earlier line that has it. Version 0.12.0 takes such a line for the end of an unknown loss.
	Kept KeptFiles `json:"kept,omitzero"`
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
