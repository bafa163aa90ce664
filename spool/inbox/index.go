package inbox

import (
	"fmt"
	"maps"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
)

// index is the in-memory state of an inbox's items. It can be rebuilt from the ledger and stage/.
// It is safe for concurrent use. Only close blocks.
type index struct {
	calls sync.WaitGroup // calls between enter and leave

	mu     sync.Mutex
	closed bool
	reason string // why the inbox rejects files; "" if it accepts them
	// underWay holds the item keys in flight, from Begin until the Staging ends. Only the owner of
	// an item key touches its stage file, and recovery skips the file.
	underWay map[itemKey]struct{}
	parts    map[itemKey]part
	// leftovers are stage files that could not be removed. Their sync may have failed, so recovery
	// does not keep them.
	leftovers map[itemKey]struct{}
	// epochs holds the known epochs: those with rows or a watermark in the ledger, and those with a
	// stage file.
	epochs map[epochKey]epoch
	marks  map[epochKey]uint64 // watermarks to commit with the next group
}

// epoch summarizes the ledger's content for one epoch of an outbox.
type epoch struct {
	mark uint64 // the committed watermark; 0 if there is none
	top  uint64 // the highest seq that has or had a row; higher ones need no lookup
}

// part is a stage file from which an upload can resume.
type part struct {
	size      int64          // bytes on stable storage
	announced *spool.Arrival // the sender's description of the whole file; nil after a restart
}

func newIndex() *index {
	return &index{
		underWay: map[itemKey]struct{}{}, parts: map[itemKey]part{}, leftovers: map[itemKey]struct{}{},
		epochs: map[epochKey]epoch{}, marks: map[epochKey]uint64{},
	}
}

// enter registers a call that uses the directories. Close waits for the matching leave.
func (x *index) enter() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.closed {
		return spool.ErrClosed
	}
	x.calls.Add(1)
	return nil
}

// also registers a goroutine that may outlive the current call. The goroutine must call leave.
func (x *index) also() { x.calls.Add(1) }

func (x *index) leave() { x.calls.Done() }

// close makes later calls fail and waits for the calls in flight.
func (x *index) close() {
	x.mu.Lock()
	x.closed = true
	x.mu.Unlock()
	x.calls.Wait()
}

// acquire makes the caller the owner of an item key.
func (x *index) acquire(k itemKey) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.reason != "" {
		return fmt.Errorf("%w: %s", spool.ErrUnavailable, x.reason)
	}
	if _, ok := x.underWay[k]; ok {
		return fmt.Errorf("%w: %s", spool.ErrUnderWay, k)
	}
	x.underWay[k] = struct{}{}
	return nil
}

func (x *index) release(k itemKey) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.underWay, k)
}

func (x *index) isUnderWay(k itemKey) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	_, ok := x.underWay[k]
	return ok
}

// fail sets the reason for rejecting files, or clears it with "". It reports whether the reason
// changed.
func (x *index) fail(reason string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	news := x.reason != reason
	x.reason = reason
	return news
}

// trouble returns ErrUnavailable, with the reason, while the inbox rejects files.
func (x *index) trouble() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.reason == "" {
		return nil
	}
	return fmt.Errorf("%w: %s", spool.ErrUnavailable, x.reason)
}

// begun records that an item has a new, empty stage file. Its epoch becomes known, because a
// watermark may have to drop the file before any file of the epoch is published.
func (x *index) begun(k itemKey) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.parts, k)
	x.knownLocked(k)
}

func (x *index) knownLocked(k itemKey) {
	if k.kind == keyItem {
		x.epochs[k.epoch()] = x.epochs[k.epoch()]
	}
}

func (x *index) keep(k itemKey, p part) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.parts[k] = p
	x.knownLocked(k)
}

func (x *index) part(k itemKey) (part, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	p, ok := x.parts[k]
	return p, ok
}

// removed records whether an item's stage file could be removed.
func (x *index) removed(k itemKey, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.parts, k)
	if ok {
		delete(x.leftovers, k)
	} else {
		x.leftovers[k] = struct{}{}
	}
}

func (x *index) isLeftover(k itemKey) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	_, ok := x.leftovers[k]
	return ok
}

// idle acquires and returns the item keys of the parts that have no owner. Unless all is set, it
// returns only settled items. The caller must release each item key.
func (x *index) idle(all bool) []itemKey {
	x.mu.Lock()
	defer x.mu.Unlock()
	var keys []itemKey
	for k := range x.parts {
		if _, busy := x.underWay[k]; !busy && (all || x.overLocked(k)) {
			x.underWay[k] = struct{}{}
			keys = append(keys, k)
		}
	}
	return keys
}

// over reports whether the sender has settled an item, even if the watermark is not committed yet.
// That is sufficient to drop a part, which carries no guarantee.
func (x *index) over(k itemKey) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.overLocked(k)
}

func (x *index) overLocked(k itemKey) bool {
	return k.kind == keyItem && k.id().Seq <= max(x.epochs[k.epoch()].mark, x.marks[k.epoch()])
}

// state returns the state of an item if it is known without a ledger lookup: the item is settled,
// or its seq is above every row of its epoch. The latter is the common case, because items arrive
// in order. The caller owns the item key, so no commit of its row is in flight.
func (x *index) state(k itemKey) (state rowState, known bool) {
	if k.kind != keyItem {
		return rowNone, k.kind == keyPlain
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	e, seq := x.epochs[k.epoch()], k.id().Seq
	if seq <= e.mark {
		return rowSettled, true
	}
	return rowNone, seq > e.top
}

// acknowledge records a watermark for the next group. It ignores watermarks of unknown epochs.
func (x *index) acknowledge(e epochKey, seq uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if have, known := x.epochs[e]; known && seq > max(have.mark, x.marks[e]) {
		x.marks[e] = seq
	}
}

// hasMarks reports whether watermarks wait for the next transaction.
func (x *index) hasMarks() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.marks) > 0
}

// takeMarks removes and returns the pending watermarks. It discards a watermark that arrived while
// a higher one was being committed. That commit must already be recorded in the index, or the lower
// watermark would replace the higher one.
func (x *index) takeMarks() map[epochKey]uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	marks := x.marks
	maps.DeleteFunc(marks, func(e epochKey, seq uint64) bool { return seq <= x.epochs[e].mark })
	x.marks = map[epochKey]uint64{}
	return marks
}

// preparing removes the group's files from parts so that they are not cleaned up. From now on they
// may have rows, even if the commit fails.
func (x *index) preparing(group []*staging) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, s := range group {
		delete(x.parts, s.key)
	}
}

// committed updates the index after a transaction.
func (x *index) committed(w ledgerWrite) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, r := range w.delivered {
		delete(x.parts, r.key)
	}
	for _, r := range w.prepare {
		if r.key.kind == keyItem {
			e := x.epochs[r.key.epoch()]
			e.top = max(e.top, r.key.id().Seq)
			x.epochs[r.key.epoch()] = e
		}
	}
	for k, seq := range w.marks {
		x.epochs[k] = epoch{mark: seq, top: x.epochs[k].top}
	}
}

// load replaces the epochs with those from the ledger. The epochs of parts and of uploads in flight
// stay known.
func (x *index) load(epochs map[epochKey]epoch) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.epochs = epochs
	for k := range x.parts {
		x.knownLocked(k)
	}
	for k := range x.underWay {
		x.knownLocked(k)
	}
}

// count returns the index's values for Stats.
func (x *index) count() (reason string, underWay, parts int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.reason, len(x.underWay), len(x.parts)
}
