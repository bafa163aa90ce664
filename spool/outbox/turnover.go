package outbox

import (
	"io/fs"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Observer follows the files of an outbox by name. A file for several queues counts once for each. A moving file enters
// its new place before it leaves the previous place.
//
// The methods are called concurrently and under locks of the outbox, so they must not call the outbox. Only
// PrepareDiscard may block.
type Observer interface {
	// PrepareDiscard precedes the removal of files without a receipt, so that a record of it can survive a crash. dir is
	// the outbox. After an error, the files stay, unless the disk is full.
	PrepareDiscard(dir disk.Dir, items []Item) error
	// EnteredQueue reports that a file waits for a receipt in a queue.
	EnteredQueue(name string)
	// LeftQueue reports that a file no longer waits for a receipt in a queue.
	LeftQueue(name string)
	// EnteredDeadLetters reports that a file is a dead letter.
	EnteredDeadLetters(name string)
	// LeftDeadLetters reports that a file is no longer a dead letter.
	LeftDeadLetters(name string)
	// DeadListingStale reports that an earlier listing of the dead letters may lack a file, although their number is
	// unchanged.
	DeadListingStale()
	// Discarded reports that a file is leaving without a receipt.
	Discarded(name string, size int64)
}

type noObserver struct{}

func (noObserver) PrepareDiscard(disk.Dir, []Item) error { return nil }
func (noObserver) EnteredQueue(string)                   {}
func (noObserver) LeftQueue(string)                      {}
func (noObserver) EnteredDeadLetters(string)             {}
func (noObserver) LeftDeadLetters(string)                {}
func (noObserver) DeadListingStale()                     {}
func (noObserver) Discarded(string, int64)               {}

// Turnover counts the files that have passed through an outbox since it was opened.
type Turnover struct {
	Finished      int // files that have left with a receipt from every queue
	FinishedBytes int64
	Discarded     int // queue entries and dead letters that have left without a receipt
	Obsolete      int // queue entries and dead letters that have left, because their recipients no longer need them
	// QueuedBytes is the size of the queued and retained files. It is an estimate if Open has found more than sampledFiles.
	QueuedBytes int64
}

// sampledFiles bounds the files whose sizes Open reads, so that a large backlog does not delay the first delivery.
const sampledFiles = 256

// turnover keeps a Turnover. It is safe for concurrent use.
type turnover struct {
	mu    sync.Mutex
	total Turnover
	// files and bytes are what has entered with a known size, minus all that has left. They may be negative.
	files       int
	bytes       int64
	averageSize int64 // stands for each unknown size
	partial     int   // contents that must not count as finished: further copies of a file, and bodies that a queue has discarded
}

// add counts a file that enters the queues.
func (t *turnover) add(size int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.files++
	t.bytes += size
}

// subtract counts a file that leaves the queues.
func (t *turnover) subtract(size int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.files--
	t.bytes -= size
}

// reset discards the error of the estimate. The queues must be empty.
func (t *turnover) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.files = 0
	t.bytes = 0
	t.partial = 0
}

// addCopies counts the further copies of a file on a file system without queue links.
func (t *turnover) addCopies(size int64, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.files += n
	t.bytes += int64(n) * size
	t.partial += n
}

// countRemoval counts an entry that has left. It is unknown which contents are partial, so the next ones stand for them.
func (t *turnover) countRemoval(it Item, hasReceipt, isLast bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if it.isObsolete {
		t.total.Obsolete++
	} else if !hasReceipt {
		t.total.Discarded++
	}
	switch {
	case !isLast && !hasReceipt:
		t.partial++
	case !isLast:
	case t.partial > 0:
		t.partial--
	case hasReceipt:
		t.total.Finished++
		t.total.FinishedBytes += it.Size
	}
}

// snapshot needs the number of queued and retained files.
func (t *turnover) snapshot(files int) Turnover {
	t.mu.Lock()
	defer t.mu.Unlock()
	total := t.total
	if files > 0 {
		total.QueuedBytes = max(0, t.bytes+int64(files-t.files)*t.averageSize)
	}
	return total
}

func (it Item) hasReceipt() bool { return it.retained || it.Released }

// prepareDiscard shows the Observer the files that are about to leave without a receipt.
func (o *Outbox) prepareDiscard(items []Item) error {
	lost := slices.DeleteFunc(slices.Clone(items), func(it Item) bool { return it.hasReceipt() || it.isObsolete })
	err := o.cfg.Observer.PrepareDiscard(o.dirs.root.Dir, lost)
	if disk.IsFull(err) { // the removal may be the only way to free space
		o.cfg.Logger.Warn("dropping files before their record is written, because the disk is full",
			"remedy", "if the node crashes now, they count as delivered; resend them if they are needed")
		return nil
	}
	return err
}

// countRemoval records that an entry has left the outbox. It must precede forget, so that no account misses a loss.
func (q *Queue) countRemoval(it Item, delivered, isLast bool) {
	hasReceipt := delivered || (it.hasReceipt() && !it.isObsolete)
	q.o.successors.countIfHeld(it, -1)
	if !hasReceipt && !it.isObsolete {
		q.o.cfg.Observer.Discarded(it.Name, it.Size)
	}
	if isLast && (q.kind != deadLetters || it.Shared()) {
		q.o.turnover.subtract(it.Size)
	}
	q.o.turnover.countRemoval(it, hasReceipt, isLast)
}

// forgetVanished forgets a file that another program has removed from the queue.
func (q *Queue) forgetVanished(it Item) {
	q.countRemoval(it, false, !it.Shared())
	q.forget(it)
}

// forgetMissing forgets an entry whose content was missing when it was loaded.
func (q *Queue) forgetMissing(it Item) {
	q.mu.Lock()
	mayBeStale := q.mayHaveStaleNames
	q.mu.Unlock()
	switch {
	case q.kind != deliveryQueue, it.Shared() && it.FromEarlierRun: // a crash leaves queue links without a body
	case mayBeStale && !it.Shared():
		q.o.cfg.Observer.EnteredQueue(it.Name) // its delivery has been counted, and forget counts it again
	default:
		q.countRemoval(it, false, !it.Shared())
	}
	q.forget(it)
}

// sampleSizes reads the sizes of the first files that earlier runs have queued.
func (o *Outbox) sampleSizes() {
	t := &o.turnover
	dirs := []disk.Dir{o.dirs.shared.Dir}
	for _, q := range o.queues.all() {
		dirs = append(dirs, q.dir.Dir)
	}
	left := sampledFiles
	for _, dir := range dirs {
		_ = disk.Each(dir, func(e disk.Entry) error { // an error only makes the estimate worse
			if left == 0 {
				return fs.SkipAll
			}
			left--
			_, isQueued := parseEntry(e)
			if !e.Type.IsRegular() || (!isQueued && !isBody(e.Name)) {
				return nil
			}
			st, err := dir.Stat(e.Name)
			t.add(st.Size)
			return err
		})
	}
	t.averageSize = t.bytes / int64(max(1, t.files))
}

// announceQueued shows the Observer the files that earlier runs have queued.
func (o *Outbox) announceQueued() error {
	if o.cfg.Observer == (noObserver{}) {
		return nil
	}
	for _, q := range o.queues.all() {
		err := disk.Each(q.dir, func(e disk.Entry) error {
			if w, name, isFile := parseNamedEntry(e); isFile && !q.expects(w.fileKey) {
				o.cfg.Observer.EnteredQueue(name)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// countEntering counts the files of a batch that is about to become available, unless they come from another queue.
func (cl *claimer) countEntering(c *claimBatch) {
	if c.source != nil {
		return
	}
	if hasFiles := func(q *Queue) bool { return !q.Empty() }; !slices.ContainsFunc(cl.queues.all(), hasFiles) {
		cl.turnover.reset()
	}
	for _, f := range c.files {
		cl.turnover.add(f.Stat.Size)
		if len(f.items) > 1 && !f.items[0].Shared() {
			cl.turnover.addCopies(f.Stat.Size, len(f.items)-1)
		}
	}
}

// announceLocked shows the Observer an item that enters the queue, unless the queue holds it already.
func (q *Queue) announceLocked(it Item) {
	if _, isHeld := q.dequeued[it.key()]; !isHeld {
		q.o.cfg.Observer.EnteredQueue(it.Name)
	}
}

// endDequeuedLocked records that a dequeued item no longer waits for a receipt in this queue.
func (q *Queue) endDequeuedLocked(it Item) {
	if _, isHeld := q.dequeued[it.key()]; isHeld {
		delete(q.dequeued, it.key())
		q.endTrial(it)
		q.o.cfg.Observer.LeftQueue(it.Name)
	}
}

// countDeadAdded counts items that become dead letters in this directory. Their reasons must exist.
func (q *Queue) countDeadAdded(items ...Item) {
	for _, it := range items {
		q.o.dead.countObstructed(q.name, readReason(q.dir, it), it.Size, 1)
	}
	q.o.dead.addCount(q.name, len(items))
	for _, it := range items {
		q.o.cfg.Observer.EnteredDeadLetters(it.Name)
	}
	q.o.successors.signalFor(items)
}

// countDeadRemoved counts dead letters that leave this directory. Their reasons must still exist.
func (q *Queue) countDeadRemoved(items ...Item) {
	for _, it := range items {
		q.o.dead.countObstructed(q.name, readReason(q.dir, it), it.Size, -1)
	}
	q.o.dead.addCount(q.name, -len(items))
	for _, it := range items {
		q.o.cfg.Observer.LeftDeadLetters(it.Name)
	}
}

// countMove counts the files of a move that become dead letters or are retried. The body of a shared file stays in place.
func (m *move) countMove() {
	switch {
	case m.source.kind == deadLetters:
		m.countRetried()
	case m.target.kind == deadLetters:
		m.countDeadLettered()
	}
}

// countRetried counts a move out of the dead letters. The file of a trial counts as a dead letter until the trial ends.
func (m *move) countRetried() {
	if m.trial == nil {
		m.source.countDeadRemoved(m.before...)
	}
	for _, it := range m.before {
		if !it.Shared() {
			m.source.o.turnover.add(it.Size)
		}
	}
}

// countDeadLettered counts a move into the dead letters.
func (m *move) countDeadLettered() {
	if m.undoesTrial() {
		m.target.o.cfg.Observer.DeadListingStale() // the file still counts, but a listing during its trial has missed it
	} else {
		m.target.countDeadAdded(m.before...)
	}
	for _, it := range m.before {
		if !it.Shared() {
			m.target.o.turnover.subtract(it.Size)
		}
	}
}
