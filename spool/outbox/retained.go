package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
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

func (q *Queue) retains(k fileKey) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.retained.contains(k)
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

// A retained file must be durable, and must still be the content that its collector has. Its owner therefore
// syncs it, and then stores the size and the digest of its receipt as a digest record (digest.go). From then on
// only that record decides whether the file is intact. Its modification time no longer matters.

// CodeDiffers is the code of a dead letter for which the outbox has returned ErrDiffers.
const CodeDiffers = "differs"

// Receipt describes the content that a collector has acknowledged for an item.
type Receipt struct {
	Item   Item
	Size   int64 // in bytes
	SHA256 spool.Digest
}

// unknownSize is the size in the receipt record of a file whose delivered content is unknown. No file matches it.
const unknownSize = -1

// ConflictingReceipt returns the receipt for an item whose collector has other content under the item's id.
func ConflictingReceipt(it Item) Receipt { return Receipt{Item: it, Size: unknownSize} }

// fileSystemSync syncs the file system of an outbox for concurrent callers. It is safe for concurrent use.
type fileSystemSync struct {
	group disk.SyncGroup
	// failed reports that a sync has failed or is unsupported. Any file that was written before may have
	// caused the error, and only the file's own sync would report it again.
	failed atomic.Bool
}

// sync syncs the file system of d, and reports whether all files are durable. d must be the same in every call.
func (s *fileSystemSync) sync(d disk.Dir) bool {
	if s.failed.Load() {
		return false
	}
	err := s.group.Sync(func() error {
		if s.failed.Load() {
			return errors.ErrUnsupported
		}
		err := d.SyncAll()
		s.failed.Store(err != nil)
		return err
	})
	return err == nil
}

// SyncContent makes the content of items durable. A large batch shares one sync of the file system. It skips
// the files that have a digest record, which are synced already, and the files that Open would not find.
func (q *Queue) SyncContent(items []Item) error {
	if err := q.o.calls.enter(); err != nil {
		return err
	}
	defer q.o.calls.leave()
	var jobs []sealJob
	for _, it := range items {
		if r, _ := q.o.digests.lookup(it.digestID(), it.MTime); r == nil { // a file with an unreadable record is synced again
			jobs = append(jobs, sealJob{it.unsealed(), q})
		}
	}
	if len(jobs) >= syncAllFrom {
		if durable := q.o.syncAll.sync(q.o.dirs.relay); durable {
			return nil
		}
	}
	return forEachJob(context.Background(), jobs, func(j sealJob) error {
		f, err := j.open()
		if f == nil {
			return err
		}
		return errors.Join(j.sync(f), f.Close())
	})
}

// RecordReceipts durably stores the receipts of items that the caller owns. Call SyncContent first. A file keeps
// its first receipt, which all queues of a shared file use, and the receipt follows the file to another queue.
// Open, [File.Verify], Recheck and Finish then return ErrDiffers for any other content, also in later runs.
func (q *Queue) RecordReceipts(receipts []Receipt) error {
	if err := q.o.calls.enter(); err != nil {
		return err
	}
	defer q.o.calls.leave()
	records := make(map[digestID]digestRecord, len(receipts))
	for _, r := range receipts {
		records[r.Item.digestID()] = digestRecord{sum: r.SHA256, isReceipt: true, size: r.Size}
	}
	if err := cmp.Or(q.o.digests.put(records), q.o.digests.sync()); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range receipts {
		q.unsealed.untrackLocked(r.Item.key())
	}
	return nil
}

// HasReceipt reports whether the file has a stored receipt. The receipt of a shared file may be from another queue.
func (f *File) HasReceipt() bool { return f.recorded != nil && f.recorded.isReceipt }

// checkSize returns ErrDiffers if r is a receipt for another size.
func (r *digestRecord) checkSize(size int64) error {
	switch {
	case r == nil || !r.isReceipt || r.size == size:
		return nil
	case r.size == unknownSize:
		return ErrDiffers
	}
	return fmt.Errorf("%w: it had %d bytes and now has %d", ErrDiffers, r.size, size)
}

// checkSum returns ErrDiffers or a *CorruptError, depending on the kind of r, if r has another digest.
func (r *digestRecord) checkSum(sum spool.Digest) error {
	switch {
	case r == nil || r.sum == sum:
		return nil
	case r.isReceipt:
		return fmt.Errorf("%w: its SHA-256 was %s and is now %s", ErrDiffers, r.sum, sum)
	}
	return &CorruptError{Recorded: r.sum, Found: sum}
}

// compareWithReceipt reads a file, and returns its item with the current metadata if it matches the receipt r.
// Otherwise it returns ErrDiffers or a disk error.
func (q *Queue) compareWithReceipt(ctx context.Context, it Item, r *digestRecord) (Item, error) {
	f, st, err := q.open(it)
	if err != nil {
		return it, err
	}
	defer func() { _ = f.Close() }()
	if err := r.checkSize(st.Size); err != nil {
		return it, err
	}
	sum, err := hashWhile(f, ctx.Err)
	if err = cmp.Or(err, r.checkSum(sum)); err != nil {
		return it, err
	}
	if it.checkUnchanged(st) != nil { // an operator may have restored the content
		err = sealJob{it.unsealed(), q}.sync(f)
	}
	if err != nil {
		return it, err
	}
	it = it.withStat(st)
	it.retained = true
	it.rechecked = &sum
	return it, nil
}

// checkReceipt is checkSent by content. changed is the result of checkSent. It stands if the file has no stored
// receipt for the content that this queue has delivered.
func (q *Queue) checkReceipt(ctx context.Context, it Item, changed error) (Item, error) {
	r, err := q.recordOf(it)
	switch {
	case r == nil || !r.isReceipt:
		return it, cmp.Or(err, changed)
	case changed == nil && it.rechecked != nil && *it.rechecked == r.sum:
		return it, nil
	case changed != nil && r.size != it.Size && r.size != unknownSize: // another queue has delivered a later version of a shared file
		return it, changed
	}
	current, err := q.compareWithReceipt(ctx, it, r)
	if err != nil {
		return it, ignoreNotExist(err) // an earlier call of Finish has removed it
	}
	return current, q.checkSent(current)
}
