package outbox

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Queue is a directory of files that wait for one collector, or for any collector of a cluster. It
// keeps a bounded number of its oldest files in memory. The others are only on disk until a scan
// loads them.
//
// Dequeue, or a Move into this queue, gives each item to one owner. The owner keeps it until it calls
// Finish, Drop, Return, Retain, Move or DeadLetter. All methods are safe for concurrent use with
// different items.
type Queue struct {
	o    *Outbox
	name string
	dir  disk.SyncedDir
	kind queueKind
	wake chan struct{}

	// scanMu is held while the directory is scanned or files are dequeued, so that files leave in
	// order. Lock order: scanMu before mu.
	scanMu sync.Mutex
	scan   *loadScan // guarded by scanMu; nil between scans

	bound, movedBound retainedBound // each has its own mutex
	unsealed          unsealedFiles // shares mu

	mu       sync.Mutex
	loaded   []queueEntry     // guarded by mu, like all fields below; oldest first
	urgent   int              // entries in loaded that are urgent
	dequeued map[fileKey]bool // dequeued or waiting for a writer; the value is true if shared
	retained keySet           // see retained.go
	released keySet           // the files whose items have Released set
	// incoming holds the ids of earlier runs under which files are being added. A scan skips them.
	// Pending ids of this run are recognized by their seq instead.
	incoming map[fileKey]struct{}
	// onDisk counts the files that are only on disk. The count may be too high but is never too low.
	// The next scan corrects it.
	onDisk diskBacklog
	// aboveWatermark lists the files in onDisk whose ids may be higher than a pending id. A scan skips such
	// ids, so it needs this list to count them.
	aboveWatermark []diskFile
	addedSinceScan *diskBacklog // counts files added since the current scan began; nil between scans
	// scanned reports that the directory has been scanned completely at least once.
	scanned bool
	// mayHaveStaleNames reports that a file has left during a scan, which may have loaded its name afterwards.
	mayHaveStaleNames bool
}

// queueKind identifies what the directory of a Queue contains.
type queueKind uint8

const (
	deliveryQueue queueKind = iota
	deadLetters             // never sent
)

// queueEntry is an in-memory queue entry without an owner.
type queueEntry struct {
	fileKey
	name   string // of the directory entry
	shared bool
	urgent bool
	item   *Item // cached since the claim; nil if the file must be examined again
	note   any   // the item's Note, which survives when item is dropped
}

// parseEntry parses a directory entry of a queue. It returns false for an unknown entry.
func parseEntry(e disk.Entry) (queueEntry, bool) {
	w, _, ok := parseNamedEntry(e)
	return w, ok
}

// parseNamedEntry is like parseEntry, and also returns the file's own name.
func parseNamedEntry(e disk.Entry) (w queueEntry, name string, ok bool) {
	epoch, seq, name, ok := spool.CutFileName(e.Name)
	return queueEntry{fileKey: keyOf(epoch, seq), name: e.Name, shared: isQueueLink(e)}, name, ok && (isQueueLink(e) || e.Type.IsRegular())
}

// diskFile is what a queue counts of a file that is only on disk.
type diskFile struct {
	fileKey
	shared, urgent bool
}

func (w queueEntry) onDisk() diskFile { return diskFile{w.fileKey, w.shared, w.urgent} }

// diskBacklog summarizes the files of a queue that are only on disk.
type diskBacklog struct {
	files, shared, urgent  int
	earlierSeq, currentSeq uint64 // lower bounds of the seqs of earlier runs and of this run; 0 if none
}

// add counts one more file.
func (l *diskBacklog) add(k diskFile, isOfThisRun bool) {
	l.files++
	if k.shared {
		l.shared++
	}
	if k.urgent {
		l.urgent++
	}
	low := &l.earlierSeq
	if isOfThisRun {
		low = &l.currentSeq
	}
	if *low == 0 || k.seq < *low {
		*low = k.seq
	}
}

// before reports whether any of the files may have waited longer than k.
func (l *diskBacklog) before(k fileKey, isOfThisRun bool) bool {
	if isOfThisRun {
		return l.earlierSeq > 0 || (l.currentSeq > 0 && l.currentSeq < k.seq)
	}
	return l.earlierSeq > 0 && l.earlierSeq < k.seq
}

// validName matches valid collector ids and cluster names, which become part of directory names.
var validName = sync.OnceValue(func() *regexp.Regexp { // compiled on first use, to keep the start of a command short
	return regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:-]{0,99}$`)
})

// QueueName returns the name of the queue for a collector of a cluster. With an empty collector, it
// names the queue that any collector of the cluster may serve.
func QueueName(cluster, collector string) string { return cluster + "@" + collector }

// CutQueueName splits a queue name into its parts and reports whether it is valid.
func CutQueueName(name string) (cluster, collector string, ok bool) {
	cluster, collector, ok = strings.Cut(name, "@")
	if !ok || !validName().MatchString(cluster) {
		return cluster, collector, false
	}
	return cluster, collector, collector == "" || validName().MatchString(collector)
}

// storedQueueName returns the name of a queue's entry in a directory. Windows allows no colon, so a plus sign takes its
// place there. No valid name has a plus sign.
func storedQueueName(in disk.Dir, queue string) string {
	if disk.HasWindowsRules(in) {
		return strings.ReplaceAll(queue, ":", "+")
	}
	return queue
}

// queueOfEntry is the inverse of storedQueueName.
func queueOfEntry(in disk.Dir, entry string) string {
	if disk.HasWindowsRules(in) {
		return strings.ReplaceAll(entry, "+", ":")
	}
	return entry
}

// queueMaker is newQueue for one outbox.
type queueMaker func(name string, d disk.Dir, kind queueKind) *Queue

func newQueue(o *Outbox, name string, d disk.Dir, kind queueKind) *Queue {
	q := &Queue{o: o, name: name, dir: disk.NewSyncedDir(d), kind: kind, wake: make(chan struct{}, 1), dequeued: map[fileKey]bool{}}
	q.retained.ids = &o.ids
	q.released.ids = &o.ids
	q.bound = retainedBound{relay: o.dirs.relay, dirName: retainedName, queue: name, log: o.log}
	q.movedBound = retainedBound{relay: o.dirs.relay, dirName: movedName, queue: name, log: o.log}
	q.unsealed = unsealedFiles{
		kind:    kind,
		epoch:   o.ids.epoch,
		limits:  o.cfg.Limits,
		queues:  o.queues,
		sealing: &o.sealing,
		mu:      &q.mu,
		scan:    &scanRequest{since: time.Now()}, // an earlier run may have left unsealed files
	}
	return q
}

func (q *Queue) close() error {
	if q.scan != nil {
		return errors.Join(q.scan.list.Close(), q.dir.Close())
	}
	return q.dir.Close()
}

// Name returns the name of the queue; see [QueueName].
func (q *Queue) Name() string { return q.name }

// Wake returns a channel of capacity one that receives a value when files become available to Dequeue.
func (q *Queue) Wake() <-chan struct{} { return q.wake }

// add adds a claimed or moved file while its id is still pending. hasStat reports that the item's
// metadata is current.
func (q *Queue) add(it Item, hasStat bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.announceLocked(it)
	delete(q.incoming, it.key())
	delete(q.dequeued, it.key()) // a remnant of an earlier attempt may have been dequeued
	q.recordReleasedLocked(it)
	w := it.entry()
	if !hasStat {
		w.item = nil
	}
	q.addLocked(w)
	q.unsealed.trackLocked(unsealedFile{fileKey: w.fileKey, name: w.name, body: it.body, since: it.Since})
	await.Signal(q.wake)
}

// expect records that a file of an earlier run is being added to the directory.
func (q *Queue) expect(it Item) {
	if it.ID.Epoch == q.o.ids.epoch {
		return
	}
	q.o.bodies.linkMu.Lock() // keeps removeStaleQueueLink from removing the new queue link as stale
	defer q.o.bodies.linkMu.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.incoming == nil {
		q.incoming = map[fileKey]struct{}{}
	}
	q.incoming[it.key()] = struct{}{}
}

// unexpect undoes expect.
func (q *Queue) unexpect(it Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.incoming, it.key())
}

func (q *Queue) expects(k fileKey) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, is := q.incoming[k]
	return is
}

// addLocked inserts a file into memory in order, unless it is already there or must stay on disk. If
// memory is full, the newest normal file is evicted.
func (q *Queue) addLocked(w queueEntry) {
	limit := q.o.queues.limitPerQueue(q.o.cfg.Limits.Names)
	if q.mustStayOnDiskLocked(w, limit) {
		q.leaveOnDiskLocked(w.onDisk())
		return
	}
	q.insertLocked(w)
	if len(q.loaded)-q.urgent > limit {
		last := len(q.loaded) - 1
		for q.loaded[last].urgent {
			last--
		}
		q.leaveOnDiskLocked(q.loaded[last].onDisk())
		q.loaded = slices.Delete(q.loaded, last, last+1)
	}
}

// mustStayOnDiskLocked reports whether a file is left to a scan. An urgent file stays on disk if limit urgent
// files are in memory. A normal file stays if older files may be waiting on disk.
func (q *Queue) mustStayOnDiskLocked(w queueEntry, limit int) bool {
	if w.urgent {
		return q.urgent >= limit
	}
	isOfThisRun := w.epoch == q.o.ids.epoch
	mayFollowUnscanned := isOfThisRun && !q.scanned
	return mayFollowUnscanned || q.onDisk.before(w.fileKey, isOfThisRun)
}

func (q *Queue) insertLocked(w queueEntry) {
	i := len(q.loaded)
	for i > 0 && q.o.ids.before(w.fileKey, q.loaded[i-1].fileKey) {
		i--
	}
	if i > 0 && q.loaded[i-1].fileKey == w.fileKey {
		return
	}
	if len(q.loaded) >= q.o.queues.itemLimitPerQueue(q.o.cfg.Limits.Items) {
		w.item = nil // examined again when it is dequeued
	}
	q.loaded = slices.Insert(q.loaded, i, w)
	q.urgent += countUrgent(w)
}

// leaveOnDiskLocked leaves a file on disk for the next scan.
func (q *Queue) leaveOnDiskLocked(k diskFile) {
	isOfThisRun := k.epoch == q.o.ids.epoch
	q.onDisk.add(k, isOfThisRun)
	if q.addedSinceScan != nil {
		q.addedSinceScan.add(k, isOfThisRun)
	}
	if !isOfThisRun {
		return
	}
	if len(q.aboveWatermark) == cap(q.aboveWatermark) { // prune before the slice grows
		q.aboveWatermark = q.aboveLocked(q.o.ids.watermark())
	}
	q.aboveWatermark = append(q.aboveWatermark, k)
}

// aboveLocked returns the entries of q.aboveWatermark whose seq is higher than upTo.
func (q *Queue) aboveLocked(upTo uint64) []diskFile {
	return slices.DeleteFunc(q.aboveWatermark, func(k diskFile) bool { return k.seq <= upTo })
}

// withhold records a file that is in the directory but not yet available to Dequeue.
func (q *Queue) withhold(it Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.announceLocked(it)
	q.dequeued[it.key()] = it.Shared()
	q.recordReleasedLocked(it)
	q.unsealed.trackLocked(it.unsealed())
}

// forget records that files have durably left the directory.
func (q *Queue) forget(items ...Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, it := range items {
		q.endDequeuedLocked(it)
		q.unsealed.untrackLocked(it.key())
	}
	q.mayHaveStaleNames = q.addedSinceScan != nil || (q.mayHaveStaleNames && q.lenLocked() > 0)
	q.retained.remove(items)
	q.released.remove(items)
	q.unsealed.countProgressLocked(len(items))
}

// Return gives back items that were not sent or not accepted. They keep their positions in the
// queue.
func (q *Queue) Return(items ...Item) {
	ws := make([]queueEntry, len(items))
	for i, it := range items {
		ws[i] = it.entry()
	}
	q.returnEntries(ws)
	await.Signal(q.wake)
}

func (q *Queue) returnEntries(ws []queueEntry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range ws {
		if _, isDequeued := q.dequeued[w.fileKey]; isDequeued {
			delete(q.dequeued, w.fileKey)
			q.addLocked(w)
		}
	}
}

// Dequeue dequeues up to n items, oldest first, and does not wait if the queue is empty. It can return
// items together with a disk error, and the caller then owns those items. Files that could not be
// examined keep their positions. An urgent file may precede older files that are only on disk. In an
// ordered outbox, no file is dequeued after a file that could not be examined.
func (q *Queue) Dequeue(ctx context.Context, n int) ([]Item, error) {
	return q.dequeueWith(ctx, n, q.pop, q.continueScan)
}

// dequeueWith dequeues up to n items. pop supplies entries from memory, and refill reports whether it has
// loaded more.
func (q *Queue) dequeueWith(
	ctx context.Context, n int, pop func(n int) []queueEntry, refill func(context.Context) (bool, error),
) (items []Item, err error) {
	if err := q.o.calls.enter(); err != nil {
		return nil, err
	}
	defer q.o.calls.leave()
	q.scanMu.Lock()
	defer q.scanMu.Unlock()
	var failed []queueEntry
	defer func() { q.returnEntries(failed) }()
	var errs []error
	for len(items) < n {
		if err := ctx.Err(); err != nil {
			return items, errors.Join(append(errs, err)...)
		}
		ws := pop(n - len(items))
		if len(ws) == 0 {
			more, err := refill(ctx)
			if err != nil || !more {
				return items, errors.Join(append(errs, err)...)
			}
			continue
		}
		items = slices.Grow(items, len(ws))
		for i, w := range ws {
			it, exists, err := q.loadItem(w)
			switch {
			case err != nil && q.o.cfg.Ordered:
				failed = ws[i:]
				return items, err
			case err != nil:
				failed = append(failed, w)
				errs = append(errs, err)
			case exists:
				items = append(items, it)
			}
		}
	}
	return items, errors.Join(errs...)
}

// pop dequeues up to n entries from memory.
func (q *Queue) pop(n int) []queueEntry {
	q.mu.Lock()
	defer q.mu.Unlock()
	n = min(n, len(q.loaded))
	ws := slices.Clone(q.loaded[:n])
	clear(q.loaded[:n])
	q.loaded = q.loaded[n:]
	if len(q.loaded) == 0 {
		q.loaded = nil // releases the backing array
	}
	q.urgent -= countUrgent(ws...)
	for _, w := range ws {
		q.dequeued[w.fileKey] = w.shared
	}
	return ws
}

// Depth describes the backlog of a queue. Retained files are not part of it.
type Depth struct {
	Files int
	// AtLeast reports that Files is a lower bound, because the directory has not been scanned
	// completely.
	AtLeast bool
	Shared  int       // how many of Files are or were also in other queues
	Oldest  time.Time // when the oldest file was claimed; zero if there is none
}

// Depth returns the queue's backlog. It never waits for the disk.
func (q *Queue) Depth() Depth {
	d, _ := q.counts()
	return d
}

// counts returns Depth and Delivered at one moment, so that no file is missing from both.
func (q *Queue) counts() (Depth, Delivered) {
	q.mu.Lock()
	defer q.mu.Unlock()
	d, first, found := q.depthLocked()
	if found {
		first = q.o.origins.oldestLocked(q, first)
		d.Oldest = q.o.ids.claimedAt(first.epoch, first.seq)
	}
	return d, q.deliveredLocked()
}

// AgedFrom returns the [Item.AgedFrom] of the first file, or a later time. It is zero if no file is
// known. It never waits for the disk.
func (q *Queue) AgedFrom() time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	if _, first, found := q.depthLocked(); found {
		return q.o.ages.agedFrom(q.o.origins.of(q.name, first).aged)
	}
	return time.Time{}
}

// depthLocked returns the Depth without its Oldest field, and the fileKey of the oldest file in memory
// if there is one.
func (q *Queue) depthLocked() (d Depth, first fileKey, found bool) {
	d = Depth{Files: q.lenLocked(), AtLeast: !q.scanned, Shared: q.onDisk.shared}
	count := func(k fileKey, shared bool) {
		if shared {
			d.Shared++
		}
		if !found || q.o.ids.before(k, first) {
			first = k
			found = true
		}
	}
	for k, shared := range q.dequeued {
		count(k, shared)
	}
	for _, w := range q.loaded {
		count(w.fileKey, w.shared)
	}
	return d, first, found
}

// Count is like Depth, but first completes the initial scan of the directory. It blocks Dequeue during
// the scan, so the caller should keep it from running long.
func (q *Queue) Count(ctx context.Context) (Depth, error) {
	if err := q.o.calls.enter(); err != nil {
		return Depth{}, err
	}
	defer q.o.calls.leave()
	q.scanMu.Lock()
	defer q.scanMu.Unlock()
	for q.Depth().AtLeast {
		if _, err := q.continueScan(ctx); err != nil {
			return q.Depth(), err
		}
	}
	return q.Depth(), nil
}

// Empty reports whether the queue is known to have no files, not even retained ones. It never waits for
// the disk.
func (q *Queue) Empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.scanned && q.lenLocked() == 0 && len(q.retained.files) == 0
}

// Len returns the number of known files in the queue that are not retained.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lenLocked()
}

func (q *Queue) lenLocked() int { return len(q.dequeued) + len(q.loaded) + q.onDisk.files }
