package outbox

import (
	"slices"
	"strings"
	"time"
	"unique"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A retained file has a receipt, and stays in its queue's directory until it is processed. Only memory
// says which collector holds it, so it is a waiting file again after a restart. It is not part of
// the backlog, but no watermark passes it.

// RetainedFile is the compact form of an [Item] that its owner has retained. It is immutable.
type RetainedFile struct {
	common       unique.Handle[retainedCommon]
	seq, bodySeq uint64
	name         string
	size         int64
	ino          uint64
	since        time.Duration // Item.Since, relative to the opening of the outbox
	mtimeSec     int64
	mtimeNsec    int32
}

// retainedCommon holds the fields of a RetainedFile that have few distinct values.
type retainedCommon struct {
	epoch, bodyEpoch, dev    uint64
	shared, exclusive, fixed bool
}

// Name is like [Item.Name].
func (f *RetainedFile) Name() string { return f.name }

// Size returns the size in bytes.
func (f *RetainedFile) Size() int64 { return f.size }

// Shared is like [Item.Shared].
func (f *RetainedFile) Shared() bool { return f.common.Value().shared }

// Fixed is like [Item.Fixed].
func (f *RetainedFile) Fixed() bool { return f.common.Value().fixed }

func (f *RetainedFile) key() fileKey { return keyOf(f.common.Value().epoch, f.seq) }

// Retain turns items that the caller owns into retained files. Call SyncContent and RecordReceipts first. The caller
// owns the files until it passes them to Release, or passes their items to Finish. Retain never waits for the disk.
func (q *Queue) Retain(items []Item) []RetainedFile {
	files := make([]RetainedFile, len(items))
	for i, it := range items {
		var body fileKey
		if it.Shared() {
			body, _ = parseFileKey(it.body) // bodyOf has checked the name
		}
		common := retainedCommon{
			epoch:     it.ID.Epoch,
			bodyEpoch: body.epoch,
			dev:       it.stat.Dev,
			shared:    it.Shared(),
			exclusive: it.exclusive,
			fixed:     it.Fixed,
		}
		files[i] = RetainedFile{
			common:    unique.Make(common),
			seq:       it.ID.Seq,
			bodySeq:   body.seq,
			name:      strings.Clone(it.Name), // the name may be part of a longer string
			size:      it.stat.Size,
			ino:       it.stat.Ino,
			since:     it.Since.Sub(q.o.ids.opened),
			mtimeSec:  it.stat.MTime.Unix(),
			mtimeNsec: int32(it.stat.MTime.Nanosecond()),
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, it := range items {
		q.endDequeuedLocked(it)
		q.unsealed.untrackRetainedLocked(it.key())
		q.retained.add(diskFile{fileKey: it.key(), shared: it.Shared()})
	}
	q.released.remove(items)
	q.unsealed.countProgressLocked(len(items))
	return files
}

// IDOf returns the id of a retained file.
func (q *Queue) IDOf(f *RetainedFile) spool.ID {
	return spool.ID{Spool: q.o.id, Epoch: f.common.Value().epoch, Seq: f.seq}
}

// Compare orders the files of the queue with these ids as Dequeue does, oldest first.
func (q *Queue) Compare(a, b spool.ID) int {
	return q.o.ids.compare(keyOf(a.Epoch, a.Seq), keyOf(b.Epoch, b.Seq))
}

// ItemOf returns the item of a retained file. The file stays retained. If Finish cannot remove the item, it
// becomes an ordinary item of the caller. ItemOf never waits for the disk.
func (q *Queue) ItemOf(f *RetainedFile) Item {
	common := f.common.Value()
	since := q.o.ids.opened.Add(f.since)
	it := Item{
		ID:             q.IDOf(f),
		Name:           f.name,
		Since:          since,
		Arrived:        since,
		AgedFrom:       since,
		Urgent:         q.isUrgent(f.name),
		Fixed:          common.fixed,
		FromEarlierRun: common.epoch != q.o.ids.epoch,
		queue:          q,
		retained:       true,
	}.withStat(disk.Stat{Size: f.size, MTime: time.Unix(f.mtimeSec, int64(f.mtimeNsec)).UTC(), Ino: f.ino, Dev: common.dev})
	it.exclusive = common.exclusive
	if common.shared {
		it.body = fileKey{common.bodyEpoch, f.bodySeq}.String()
	}
	return it
}

// Release makes retained files wait again, in their original positions. Their items have Released set
// until they are retained again or leave the outbox. Release waits for a scan of the directory.
func (q *Queue) Release(files []*RetainedFile) {
	if len(files) == 0 {
		return
	}
	entries := make([]queueEntry, len(files))
	for i, f := range files {
		q.o.cfg.Observer.EnteredQueue(f.name)
		entries[i] = queueEntry{fileKey: f.key(), name: q.IDOf(f).FileName(f.name), shared: f.Shared(), urgent: q.isUrgent(f.name)}
	}
	q.scanMu.Lock()
	defer q.scanMu.Unlock()
	if q.scan != nil { // it has skipped these files, and would load newer ones before them
		q.abandonScan()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.released.merge(q.retained.removeKeys(len(files), func(i int) fileKey { return files[i].key() }))
	// Files that are added oldest first move no other entries.
	entries = append(entries, q.loaded...)
	slices.SortFunc(entries, func(a, b queueEntry) int { return q.compare(a, b.fileKey) })
	q.loaded = nil
	q.urgent = 0
	for _, w := range entries {
		q.addLocked(w)
	}
	await.Signal(q.wake)
}

// Reclaim turns retained files into items that the caller owns, for a move or a drop on an operator's order. The items
// count as undelivered. Reclaim never waits for the disk.
func (q *Queue) Reclaim(files []*RetainedFile) []Item {
	items := make([]Item, len(files))
	for i, f := range files {
		items[i] = q.ItemOf(f)
		items[i].retained = false
	}
	q.unretain(items)
	return items
}

// unretain turns the retained files among items into dequeued items.
func (q *Queue) unretain(items []Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, it := range items {
		if q.retained.contains(it.key()) {
			q.announceLocked(it)
		}
	}
	for _, f := range q.retained.remove(items) {
		q.dequeued[f.fileKey] = f.shared
	}
}

// recordReleasedLocked keeps the flag Released of an item that enters the queue, also if the item is evicted
// from memory.
func (q *Queue) recordReleasedLocked(it Item) {
	if it.Released {
		q.released.add(diskFile{fileKey: it.key(), shared: it.Shared()})
	}
}

// isIn reports whether a file is in the set of the retained or of the released files.
func (q *Queue) isIn(set *keySet, k fileKey) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return set.contains(k)
}

// Delivered counts the files of a queue that have had a receipt in this run.
type Delivered struct {
	Retained int // not part of [Depth]
	Shared   int // how many of Retained are or were also in other queues
	Released int // part of [Depth]
}

// Delivered returns the number of retained and released files. It never waits for the disk.
func (q *Queue) Delivered() Delivered {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.deliveredLocked()
}

func (q *Queue) deliveredLocked() Delivered {
	return Delivered{Retained: len(q.retained.files), Shared: q.retained.shared, Released: len(q.released.files)}
}

// compare returns -1 if a has waited longer than b, 0 if they are the same file, and otherwise 1.
func (s *idAllocator) compare(a, b fileKey) int {
	switch {
	case a == b:
		return 0
	case s.before(a, b):
		return -1
	}
	return 1
}
