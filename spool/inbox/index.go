package inbox

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
)

// index is the in-memory state of an inbox's items. It can be rebuilt from the ledger and stage/.
// It is safe for concurrent use. No method except close blocks.
type index struct {
	calls sync.WaitGroup // calls between enter and leave

	mu     sync.Mutex
	closed bool
	reason string // why the inbox rejects files; "" if it accepts them
	// inFlight holds the item keys in flight, from Begin until the Staging ends. Only the owner of
	// an item key touches its stage file, and recovery skips the file.
	inFlight map[itemKey]struct{}
	parts    map[itemKey]part
	// leftovers holds the items whose stage files should have been removed, but the removal failed.
	// The sync of such a file may have failed too, so recovery must not keep it for a resume.
	leftovers map[itemKey]struct{}
	// epochs holds the known epochs: those with rows or a watermark in the ledger, and those with a
	// stage file.
	epochs     map[epochKey]epoch
	watermarks map[epochKey]uint64 // watermarks to commit with the next group
	// aliases holds the aliases under which an epoch is known; see [Inbox.OutboxID].
	aliases map[uint64][]spool.SpoolID
}

// epoch summarizes the ledger's content for one epoch of an outbox.
type epoch struct {
	watermark  uint64 // the committed watermark; 0 if there is none
	highestSeq uint64 // the highest seq that has or had a row; higher ones need no lookup
}

// part is a stage file from which an upload can resume.
type part struct {
	size      int64          // bytes on stable storage, unless unsynced is set
	unsynced  bool           // recovery has left the sync to a resume
	announced *spool.Arrival // the sender's description of the whole file; nil after a restart
}

func newIndex() *index {
	return &index{
		inFlight:   map[itemKey]struct{}{},
		parts:      map[itemKey]part{},
		leftovers:  map[itemKey]struct{}{},
		epochs:     map[epochKey]epoch{},
		watermarks: map[epochKey]uint64{},
		aliases:    map[uint64][]spool.SpoolID{},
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

// enterGoroutine registers a goroutine that may outlive the current call. The goroutine must call leave.
func (x *index) enterGoroutine() { x.calls.Add(1) }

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
	if _, ok := x.inFlight[k]; ok {
		return fmt.Errorf("%w: %s", spool.ErrInFlight, k)
	}
	x.inFlight[k] = struct{}{}
	return nil
}

func (x *index) release(k itemKey) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.inFlight, k)
}

func (x *index) isInFlight(k itemKey) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	_, ok := x.inFlight[k]
	return ok
}

// setReason sets the reason for rejecting files, or clears it with "". It reports whether the reason
// changed.
func (x *index) setReason(reason string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	changed := x.reason != reason
	x.reason = reason
	return changed
}

// unavailableErr returns ErrUnavailable, with the reason, while the inbox rejects files.
func (x *index) unavailableErr() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.reason == "" {
		return nil
	}
	return fmt.Errorf("%w: %s", spool.ErrUnavailable, x.reason)
}

// recordBegin records that an item has a new, empty stage file. It also makes the item's epoch
// known, because watermarks of unknown epochs are ignored. If the upload is abandoned, a watermark
// must be able to drop its stage file even if no file of the epoch was ever published.
func (x *index) recordBegin(k itemKey) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.parts, k)
	x.addEpochLocked(k)
}

func (x *index) addEpochLocked(k itemKey) {
	if k.kind != keyItem {
		return
	}
	e := k.epoch()
	if _, known := x.epochs[e]; !known {
		x.epochs[e] = epoch{}
	}
	x.addAliasLocked(e)
}

// maxAliases limits the lookups for one file, which other senders could otherwise multiply.
const maxAliases = 8

func (x *index) addAliasLocked(e epochKey) {
	if !isAlias(e.spool) {
		return
	}
	known := x.aliases[e.epoch]
	if len(known) < maxAliases && !slices.Contains(known, e.spool) {
		x.aliases[e.epoch] = append(known, e.spool)
	}
}

// aliasesOf returns a copy of the aliases under which an epoch is known.
func (x *index) aliasesOf(epoch uint64) []spool.SpoolID {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Clone(x.aliases[epoch])
}

func (x *index) addPart(k itemKey, p part) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.parts[k] = p
	x.addEpochLocked(k)
}

func (x *index) part(k itemKey) (part, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	p, ok := x.parts[k]
	return p, ok
}

// recordRemoval records whether an item's stage file could be removed.
func (x *index) recordRemoval(k itemKey, ok bool) {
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

// acquireIdleParts acquires and returns the item keys of the parts that have no owner. If the
// parameter all is false, it returns only those of settled items. The caller must release each item
// key.
func (x *index) acquireIdleParts(all bool) []itemKey {
	x.mu.Lock()
	defer x.mu.Unlock()
	var keys []itemKey
	for k := range x.parts {
		if _, busy := x.inFlight[k]; !busy && (all || x.isSettledLocked(k)) {
			x.inFlight[k] = struct{}{}
			keys = append(keys, k)
		}
	}
	return keys
}

// acquireIdlePart makes the caller the owner of an item key if the item is a part without an owner.
func (x *index) acquireIdlePart(k itemKey) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	_, isPart := x.parts[k]
	if _, busy := x.inFlight[k]; busy || !isPart {
		return false
	}
	x.inFlight[k] = struct{}{}
	return true
}

// partSizes returns the size of each part in bytes.
func (x *index) partSizes() map[itemKey]int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	sizes := make(map[itemKey]int64, len(x.parts))
	for k, p := range x.parts {
		sizes[k] = p.size
	}
	return sizes
}

// isSettled reports whether the sender has settled an item, even if the watermark is not committed
// yet. An uncommitted watermark is reason enough to drop a part, because the inbox never promises
// to keep one.
func (x *index) isSettled(k itemKey) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.isSettledLocked(k)
}

func (x *index) isSettledLocked(k itemKey) bool {
	return k.kind == keyItem && k.id().Seq <= max(x.epochs[k.epoch()].watermark, x.watermarks[k.epoch()])
}

// state returns the state of an item if it is known without a ledger lookup: the item is settled,
// or its seq is above every row of its epoch. The latter is the common case, because items arrive
// in order, and skipping the lookup saves a twelfth of the CPU time. The caller owns the item key,
// so no commit of its row is in flight.
func (x *index) state(k itemKey) (state rowState, known bool) {
	if k.kind != keyItem {
		return rowNone, k.kind == keyPlain
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	e := x.epochs[k.epoch()]
	seq := k.id().Seq
	if seq <= e.watermark {
		return rowSettled, true
	}
	return rowNone, seq > e.highestSeq
}

// addWatermark records a watermark for the next group. It ignores watermarks of unknown epochs.
func (x *index) addWatermark(e epochKey, seq uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if have, known := x.epochs[e]; known && seq > max(have.watermark, x.watermarks[e]) {
		x.watermarks[e] = seq
	}
}

// hasWatermarks reports whether watermarks wait for the next transaction.
func (x *index) hasWatermarks() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.watermarks) > 0
}

// takeWatermarks removes and returns the pending watermarks. It discards those that are not above
// the committed watermark, which happens if one arrives while a higher one is being committed. The
// caller must have passed the previous commit to recordCommit. Otherwise the lower watermark would
// be returned and would replace the higher one.
func (x *index) takeWatermarks() map[epochKey]uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	pending := x.watermarks
	maps.DeleteFunc(pending, func(e epochKey, seq uint64) bool { return seq <= x.epochs[e].watermark })
	x.watermarks = map[epochKey]uint64{}
	return pending
}

// recordPrepare is called before a group's rows are committed. It removes the group's items from
// x.parts, so that their stage files cannot be removed as abandoned. From now on the items may have
// PREPARED rows, even if the commit reports an error.
func (x *index) recordPrepare(group []*staging) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, s := range group {
		delete(x.parts, s.row.key)
	}
}

// recordCommit updates the index after a transaction.
func (x *index) recordCommit(w ledgerWrite) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, r := range w.delivered {
		delete(x.parts, r.key)
	}
	for _, r := range w.prepare {
		if r.key.kind == keyItem {
			e := x.epochs[r.key.epoch()]
			e.highestSeq = max(e.highestSeq, r.key.id().Seq)
			x.epochs[r.key.epoch()] = e
		}
	}
	for k, seq := range w.watermarks {
		x.epochs[k] = epoch{watermark: seq, highestSeq: x.epochs[k].highestSeq}
	}
}

// load replaces the epochs with those from the ledger. The epochs of parts and of uploads in flight
// stay known.
func (x *index) load(epochs map[epochKey]epoch) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.epochs = epochs
	for e := range epochs {
		x.addAliasLocked(e)
	}
	for k := range x.parts {
		x.addEpochLocked(k)
	}
	for k := range x.inFlight {
		x.addEpochLocked(k)
	}
}

// count returns the index's values for Stats.
func (x *index) count() (reason string, inFlight, parts int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.reason, len(x.inFlight), len(x.parts)
}
