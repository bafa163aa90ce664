package outbox

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// loadScan is one scan of a queue's directory. It keeps only the oldest files, so its memory does
// not grow with the directory.
type loadScan struct {
	ids  *idAllocator // defines the order
	list disk.Lister
	// upTo is the highest seq of this run that was not pending when the scan began. Files with a
	// higher seq are counted when they are added.
	upTo     uint64
	names    int
	found    []queueEntry
	deferred diskBacklog // files that were found but are left for a later scan
	trimmed  int         // length of found after the last trim
	// newest holds the last file in found of each priority that has reached its limit, and otherwise nil.
	newest [2]*fileKey
	// inMemory is the number of normal files that were in memory when a scan for urgent files began. They
	// count against the limit.
	inMemory int
}

// noProgressPause is the delay after a scan that found nothing although files remain. Their ids are
// higher than an id that is still pending.
const noProgressPause = 50 * time.Millisecond

// continueScan starts or continues a scan until files are available in memory, and reports whether there
// are any. The caller must hold scanMu.
func (q *Queue) continueScan(ctx context.Context) (more bool, err error) {
	if q.scan == nil {
		if begun, err := q.beginScan(); !begun {
			return false, err
		}
	}
	r := q.scan
	for {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		es, err := r.list.Next(q.o.cfg.Limits.Chunk)
		if errors.Is(err, io.EOF) {
			return q.endScan(), nil
		}
		if err != nil {
			q.abandonScan()
			return false, err
		}
		q.collect(r, es)
		r.names += len(es)
		delaysFiles := r.names >= q.o.cfg.Limits.Read && len(r.found) > 0
		if delaysFiles && !q.needsFullScan() {
			q.loadFound(r) // do not delay deliveries until a huge directory is fully scanned
			return true, nil
		}
	}
}

// needsFullScan reports whether the unread part of the directory may hide a file that must leave first: an
// urgent file, or an earlier file of an ordered outbox.
func (q *Queue) needsFullScan() bool { return q.o.urgent.Load() != nil || q.o.cfg.Ordered }

func (q *Queue) beginScan() (bool, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.scanned && q.onDisk.files == 0 {
		return false, nil
	}
	r := &loadScan{ids: &q.o.ids, upTo: q.o.ids.watermark()}
	q.aboveWatermark = q.aboveLocked(r.upTo)
	q.addedSinceScan = &diskBacklog{}
	for _, k := range q.aboveWatermark {
		q.addedSinceScan.add(k, true)
	}
	var err error
	r.list, err = q.dir.List()
	if err != nil {
		q.addedSinceScan = nil
		return false, err
	}
	q.scan = r
	return true, nil
}

// collect adds the entries that are only on disk to the scan, and trims the result to the oldest
// files.
func (q *Queue) collect(r *loadScan, es []disk.Entry) {
	known := len(r.found)
	for _, e := range es {
		if w, name, ok := parseNamedEntry(e); ok {
			w.urgent = q.isUrgent(name)
			r.found = append(r.found, w)
		} else {
			q.o.foreign.record(q.dir.Path(), e.Name)
		}
	}
	q.mu.Lock()
	kept := slices.DeleteFunc(r.found[known:], func(w queueEntry) bool {
		countedWhenAdded := w.epoch == q.o.ids.epoch && w.seq > r.upTo
		if !q.isOnDiskLocked(w.fileKey) || countedWhenAdded {
			return true
		}
		newest := r.newest[countUrgent(w)]
		if newest != nil && q.o.ids.before(*newest, w.fileKey) { // trim would defer it, but only after a sort
			r.deferred.add(w.onDisk(), w.epoch == q.o.ids.epoch)
			return true
		}
		return false
	})
	q.mu.Unlock()
	r.found = r.found[:known+len(kept)]
	if limit := q.o.queues.limitPerQueue(q.o.cfg.Limits.Names); len(r.found) > r.trimmed+limit {
		r.trim(limit)
	}
}

// isOnDiskLocked reports whether a file is only on disk: it is not dequeued, not retained, not in
// memory and not being added.
func (q *Queue) isOnDiskLocked(k fileKey) bool {
	_, isDequeued := q.dequeued[k]
	_, isIncoming := q.incoming[k]
	_, isLoaded := slices.BinarySearchFunc(q.loaded, k, q.compare)
	return !isDequeued && !isIncoming && !isLoaded && !q.retained.contains(k)
}

func (q *Queue) compare(w queueEntry, k fileKey) int { return q.o.ids.compare(w.fileKey, k) }

// trim sorts the files found and leaves all but the oldest limit files of each priority on disk.
func (r *loadScan) trim(limit int) {
	slices.SortFunc(r.found, func(a, b queueEntry) int { return r.ids.compare(a.fileKey, b.fileKey) })
	kept := [2]int{r.inMemory, 0} // normal and urgent files
	r.found = slices.DeleteFunc(r.found, func(w queueEntry) bool {
		n := &kept[countUrgent(w)]
		*n++
		if *n == limit {
			r.newest[countUrgent(w)] = new(w.fileKey)
		} else if *n > limit {
			r.deferred.add(w.onDisk(), w.epoch == r.ids.epoch)
		}
		return *n > limit
	})
	r.trimmed = len(r.found)
}

// loadFound makes the files found so far available in memory.
func (q *Queue) loadFound(r *loadScan) {
	r.trim(q.o.queues.limitPerQueue(q.o.cfg.Limits.Names))
	q.mu.Lock()
	defer q.mu.Unlock()
	// A file whose claim an earlier run left unfinished may have been claimed again since it was
	// found.
	r.found = slices.DeleteFunc(r.found, func(w queueEntry) bool { return !q.isOnDiskLocked(w.fileKey) })
	if len(q.loaded) == 0 {
		q.loaded = r.found
		q.urgent = countUrgent(r.found...)
	} else {
		for _, w := range r.found {
			q.insertLocked(w)
		}
	}
	r.found = nil
	r.trimmed = 0
	r.newest = [2]*fileKey{}
	r.inMemory = 0
}

// endScan applies the result of a complete scan and reports whether it found any files.
func (q *Queue) endScan() bool {
	r := q.scan
	found := len(r.found) > 0
	q.loadFound(r)
	_ = r.list.Close() // it was only read
	q.scan = nil
	q.mu.Lock()
	defer q.mu.Unlock()
	q.onDisk = r.deferred
	q.onDisk.merge(*q.addedSinceScan)
	q.addedSinceScan = nil
	q.scanned = true
	noProgress := !found && q.onDisk.files > 0
	noUrgentProgress := q.urgent == 0 && q.onDisk.urgent > 0
	if noProgress || noUrgentProgress {
		time.AfterFunc(noProgressPause, func() { await.Signal(q.wake) })
	}
	return found
}

// abandonScan abandons a scan. The next scan starts from the beginning.
func (q *Queue) abandonScan() {
	r := q.scan
	_ = r.list.Close()
	q.scan = nil
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addedSinceScan = nil
}

// merge adds the counts of m to l.
func (l *diskBacklog) merge(m diskBacklog) {
	l.files += m.files
	l.shared += m.shared
	l.urgent += m.urgent
	l.earlierSeq = lowerSeq(l.earlierSeq, m.earlierSeq)
	l.currentSeq = lowerSeq(l.currentSeq, m.currentSeq)
}

// lowerSeq returns the lower of two seqs, of which 0 stands for none.
func lowerSeq(a, b uint64) uint64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// Priority is not stored. It follows from a file's name whenever the file is claimed, retried or
// found by a scan. A queue keeps its urgent files in memory even if older files are only on disk, up
// to the same number as normal files. It counts the other urgent files, and scans the directory for
// them when those in memory have left.

func (q *Queue) isUrgent(name string) bool {
	urgent := q.o.urgent.Load()
	return urgent != nil && (*urgent)(name)
}

// HasUrgent reports whether DequeueUrgent may find a file. It never waits for the disk.
func (q *Queue) HasUrgent() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.urgent > 0 || q.onDisk.urgent > 0
}

// DequeueUrgent is like Dequeue, but dequeues only urgent files. It finds the files of earlier runs
// only after the first Dequeue.
func (q *Queue) DequeueUrgent(ctx context.Context, n int) ([]Item, error) {
	return q.dequeueWith(ctx, n, q.popUrgent, q.scanForUrgent)
}

// scanForUrgent loads the urgent files that are only on disk, and reports whether it found any. Dequeue
// would not load them while the normal files stay in memory, as they do outside a send window. The
// caller must hold scanMu.
func (q *Queue) scanForUrgent(ctx context.Context) (found bool, err error) {
	q.mu.Lock()
	waiting := q.onDisk.urgent
	normal := len(q.loaded) - q.urgent
	q.mu.Unlock()
	if waiting == 0 {
		return false, nil
	}
	if q.scan == nil {
		if begun, err := q.beginScan(); !begun {
			return false, err
		}
		q.scan.inMemory = normal
	}
	_, err = q.continueScan(ctx)
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.urgent > 0, err
}

// popUrgent dequeues up to n urgent entries from memory.
func (q *Queue) popUrgent(n int) (ws []queueEntry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.urgent == 0 {
		return nil
	}
	q.loaded = slices.DeleteFunc(q.loaded, func(w queueEntry) bool {
		if !w.urgent || len(ws) == n {
			return false
		}
		ws = append(ws, w)
		q.dequeued[w.fileKey] = w.shared
		return true
	})
	q.urgent -= len(ws)
	return ws
}

func countUrgent(ws ...queueEntry) (n int) {
	for i := range ws {
		if ws[i].urgent {
			n++
		}
	}
	return n
}
