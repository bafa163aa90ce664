package outbox

import (
	"slices"
	"sort"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Barrier follows the files that are queued at one moment. Ids increase, so it needs only the last id of each queue. Its
// methods are safe for concurrent use, and never wait for the disk.
type Barrier struct {
	o *Outbox

	// barriers.mu guards the remaining fields, which are seqs of this run.
	first   uint64            // the last seq when the barrier was created
	raised  map[string]uint64 // replaces first for a queue into which an awaited file has moved
	highest uint64
}

// barriers holds the open barriers of an outbox. Lock order: mu before idAllocator.mu.
type barriers struct {
	mu   sync.Mutex
	open []*Barrier
}

// NewCheckpoint follows the files that are not claimed yet. See [intake.Finder.NewCheckpoint].
func (o *Outbox) NewCheckpoint() *intake.Checkpoint { return o.finder.NewCheckpoint() }

// NewBarrier returns a barrier behind the files that are claimed now. The caller must close it.
func (o *Outbox) NewBarrier() *Barrier {
	o.barriers.mu.Lock()
	defer o.barriers.mu.Unlock()
	last := o.ids.lastSeq()
	b := &Barrier{o: o, first: last, highest: last, raised: map[string]uint64{}}
	o.barriers.open = append(o.barriers.open, b)
	return b
}

// IsPassed reports whether each file has its receipts, is a dead letter or was discarded. A later call of [Outbox.Stats]
// shows the last two cases.
func (b *Barrier) IsPassed() bool {
	return b.holdsForAll(func(q *Queue, last uint64) bool { return !q.awaitsReceiptUpTo(last) })
}

// IsFinished is like IsPassed, but also awaits the retained files. countEnded is called for each queue, and returns how
// many of the retained files that covers accepts are no longer awaited.
func (b *Barrier) IsFinished(countEnded func(q *Queue, covers func(*RetainedFile) bool) int) bool {
	isFinished := true // each queue is visited, so that the caller sees all its ended files
	isStable := b.holdsForAll(func(q *Queue, last uint64) bool {
		ended := countEnded(q, func(f *RetainedFile) bool { return q.isUpTo(f.key(), last) })
		isFinished = isFinished && q.retainsOnly(ended, last)
		return true
	})
	return isStable && isFinished
}

// holdsForAll reports whether a condition holds for each queue with its last awaited seq, and no file has moved meanwhile.
func (b *Barrier) holdsForAll(holds func(q *Queue, last uint64) bool) bool {
	_, before := b.bounds("")
	if b.o.ids.watermark() < before || len(b.o.unconverted.files) > 0 {
		return false
	}
	for _, q := range b.o.Queues() {
		if last, _ := b.bounds(q.name); !holds(q, last) {
			return false
		}
	}
	_, after := b.bounds("")
	return after == before // otherwise a file may have moved into a queue that was checked already
}

// Close ends the barrier.
func (b *Barrier) Close() {
	s := &b.o.barriers
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = slices.DeleteFunc(s.open, func(other *Barrier) bool { return other == b })
}

// bounds returns the last awaited seq of one queue, and of all queues.
func (b *Barrier) bounds(queue string) (last, highest uint64) {
	b.o.barriers.mu.Lock()
	defer b.o.barriers.mu.Unlock()
	return max(b.first, b.raised[queue]), b.highest
}

// follow records that an item is about to move to some queues under a new id.
func (s *barriers) follow(it Item, id spool.ID, queues ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.open {
		if isLater := it.ID.Epoch == id.Epoch && it.key().seq > max(b.first, b.raised[it.queue.name]); isLater {
			continue
		}
		b.highest = max(b.highest, id.Seq)
		for _, queue := range queues {
			b.raised[queue] = max(b.raised[queue], id.Seq)
		}
	}
}

// awaitsReceiptUpTo reports whether a file of an earlier run, or with at most the given seq, may lack its receipt.
func (q *Queue) awaitsReceiptUpTo(seq uint64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.awaitsReceiptUpToLocked(seq)
}

func (q *Queue) awaitsReceiptUpToLocked(seq uint64) bool {
	lowest := q.lowestWaitingLocked()
	return lowest.earlierSeq > 0 || (lowest.currentSeq > 0 && lowest.currentSeq <= seq)
}

// retainsOnly reports whether the files up to a seq are exactly n retained files.
func (q *Queue) retainsOnly(n int, seq uint64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	retained := sort.Search(len(q.retained.files), func(i int) bool { return !q.isUpTo(q.retained.files[i].fileKey, seq) })
	return retained == n && !q.awaitsReceiptUpToLocked(seq)
}

// isUpTo reports whether a file is of an earlier run, or has at most the given seq.
func (q *Queue) isUpTo(k fileKey, seq uint64) bool { return k.epoch != q.o.ids.epoch || k.seq <= seq }
