package inbox

import (
	"fmt"
	"maps"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
)

// index is what an inbox knows of its keys in memory. All of it can be rebuilt
// from the ledger and stage/. Safe for concurrent use; no method waits, but close.
type index struct {
	calls sync.WaitGroup // calls between enter and leave

	mu     sync.Mutex
	closed bool
	reason string // why nothing can be published; "" while all is well
	// A key is under way from Begin until its Staging ended. Only the owner
	// touches the key's stage file, and recovery leaves it alone.
	underWay map[itemKey]struct{}
	parts    map[itemKey]part
	// leftovers are stage files that could not be removed. Their bytes may be
	// those of a failed sync, so they are not kept by a recovery.
	leftovers map[itemKey]struct{}
	// epochs are those of which something came: the ones with rows or a mark in the
	// ledger, and those of stage files that were begun.
	epochs map[epochKey]epoch
	marks  map[epochKey]uint64 // that came since, for the next group
}

// epoch is what the ledger has of one epoch of an outbox.
type epoch struct {
	mark uint64 // up to here the sender has said that its items are over; 0: it has not
	top  uint64 // the highest seq that has a row, or had one; what is above needs no look
}

// part is a stage file that an upload can go on with.
type part struct {
	size      int64          // bytes on stable storage
	announced *spool.Arrival // what the sender said of the whole; nil after a restart
}

func newIndex() *index {
	return &index{
		underWay: map[itemKey]struct{}{}, parts: map[itemKey]part{}, leftovers: map[itemKey]struct{}{},
		epochs: map[epochKey]epoch{}, marks: map[epochKey]uint64{},
	}
}

// enter begins a call that uses the directories, which Close waits for.
func (x *index) enter() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.closed {
		return spool.ErrClosed
	}
	x.calls.Add(1)
	return nil
}

// also lets a goroutine outlive the call that starts it; the goroutine calls leave.
func (x *index) also() { x.calls.Add(1) }

func (x *index) leave() { x.calls.Done() }

// close makes later calls fail and waits for those under way.
func (x *index) close() {
	x.mu.Lock()
	x.closed = true
	x.mu.Unlock()
	x.calls.Wait()
}

// acquire makes the caller the owner of a key.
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

// fail notes why nothing can be published; "" when it can. It reports whether that is news.
func (x *index) fail(reason string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	news := x.reason != reason
	x.reason = reason
	return news
}

// trouble returns an error while nothing can be published.
func (x *index) trouble() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.reason == "" {
		return nil
	}
	return fmt.Errorf("%w: %s", spool.ErrUnavailable, x.reason)
}

// begun notes that the stage file of a key is new and empty. From here on its
// epoch is known: a mark may have to drop the file before any other one of the
// epoch is published.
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

// removed notes whether the stage file of a key could be removed.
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

// idle makes the caller the owner of every part that nobody owns and, unless all is
// set, whose item is over; each must be released.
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

// over reports whether the sender has said that an item is over, even if the
// ledger does not have that yet. To drop a part that is enough: it was promised
// to nobody.
func (x *index) over(k itemKey) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.overLocked(k)
}

func (x *index) overLocked(k itemKey) bool {
	return k.kind == keyItem && k.id().Seq <= max(x.epochs[k.epoch()].mark, x.marks[k.epoch()])
}

// state tells how far an item got where that is known without the ledger: it is
// settled, or no item of its epoch that was claimed as late has come. Most are
// such, since they come in order. The caller owns the key, so its row can't be
// on its way into the ledger.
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

// acknowledge notes a mark for the next group. Marks of epochs of which nothing is
// known here say nothing, and are not remembered.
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

// takeMarks hands out the noted marks. One may have come while a higher one was being
// committed; that has been noted by now, or the lower one would take its place.
func (x *index) takeMarks() map[epochKey]uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	marks := x.marks
	maps.DeleteFunc(marks, func(e epochKey, seq uint64) bool { return seq <= x.epochs[e].mark })
	x.marks = map[epochKey]uint64{}
	return marks
}

// preparing notes that files are parts no more, and not to be cleared away: from here on they may
// have rows, also if writing those fails.
func (x *index) preparing(group []*staging) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, s := range group {
		delete(x.parts, s.key)
	}
}

// committed notes what a transaction put into the ledger.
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

// load replaces what was known of the ledger. Keys under way stay, and parts.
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

// count returns what Stats tells.
func (x *index) count() (reason string, underWay, parts int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.reason, len(x.underWay), len(x.parts)
}
