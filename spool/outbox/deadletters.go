package outbox

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// DeadLetters lists, retries and removes the dead letters of an outbox. [Queue.DeadLetter] creates them.
// All methods are safe for concurrent use. After the outbox is closed, they return spool.ErrClosed.
//
// A reason is durable before its dead letter, and is removed only after the dead letter has durably left.
//
// A request lists the directory and opens only the selected entries. An index would avoid the listing, but its
// memory would grow with the number of dead letters.
type DeadLetters struct {
	calls   *callGate
	spoolID spool.SpoolID
	ordered bool
	dir     disk.Dir // dead/
	// dirs holds dead/<queue> as a Queue, because it has files and queue links in the same format. Every
	// directory that is not empty is open.
	dirs   *queueSet
	queues *queueSet // the targets of a retry
	ids    *idAllocator

	changeMu   sync.Mutex   // serializes retries and removals
	setAsideMu sync.RWMutex // read-locked from a dead letter's timestamp until it is stored

	mu     sync.Mutex     // never held while the disk is used
	counts map[string]int // guarded by mu: dead letters by queue

	// The mutexes of these fields are acquired last.
	obstacles  obstacleCounts
	candidates candidateCache
	trials     trialSet
}

// DeadEntry is the part of a dead letter that is stored in its directory entry.
type DeadEntry struct {
	ID    spool.ID
	Name  string
	Queue string
}

// DeadSelector selects dead letters by their directory entries. Only the selected dead letters
// and their reasons are read. A selector must not call methods of the outbox.
type DeadSelector func(DeadEntry) bool

// AllDead selects every dead letter.
func AllDead(DeadEntry) bool { return true }

// Each calls visit for the selected dead letters, in unspecified order. It stops if visit returns an
// error.
func (dl *DeadLetters) Each(ctx context.Context, selects DeadSelector, visit func(Dead) error) error {
	dl.setAsideMu.Lock()
	//lint:ignore SA2001 waits until earlier calls of DeadLetter have stored their dead letters
	dl.setAsideMu.Unlock()
	return dl.eachNoWait(ctx, selects, visit)
}

// Find calls visit for each dead letter that matches want.
func (dl *DeadLetters) Find(ctx context.Context, want Query, visit func(Dead) error) error {
	return dl.eachNoWait(ctx, func(e DeadEntry) bool { return want.Matches(e.ID, e.Name) }, visit)
}

// eachNoWait is Each without the wait for calls of DeadLetter.
func (dl *DeadLetters) eachNoWait(ctx context.Context, selects DeadSelector, visit func(Dead) error) error {
	if err := dl.calls.enter(); err != nil {
		return err
	}
	defer dl.calls.leave()
	for _, queue := range dl.queueNames() {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := dl.eachIn(ctx, queue, selects, visit); err != nil {
			return fmt.Errorf("list dead letters: %w", err)
		}
	}
	return nil
}

func (dl *DeadLetters) eachIn(ctx context.Context, queue string, selects DeadSelector, visit func(Dead) error) error {
	dq, err := dl.dirs.open(queue, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var failed []error // errors that do not stop the listing
	err = disk.Each(dq.dir, func(e disk.Entry) error {
		epoch, seq, name, ok := spool.CutFileName(e.Name)
		isDeadLetter := ok && (isQueueLink(e) || e.Type.IsRegular())
		if !isDeadLetter || !selects(DeadEntry{spool.ID{Spool: dl.spoolID, Epoch: epoch, Seq: seq}, name, queue}) {
			return ctx.Err()
		}
		it, exists, err := dq.loadItem(queueEntry{fileKey: keyOf(epoch, seq), name: e.Name, shared: isQueueLink(e)})
		if err != nil {
			failed = append(failed, err)
			return ctx.Err()
		}
		if !exists { // only a stale queue link was left
			dq.countDeadRemoved(it)
			dq.removeReasons([]Item{it})
			return ctx.Err()
		}
		dead := Dead{ID: it.ID, Name: it.Name, Queue: queue, Size: it.Size, Reason: readReason(dq.dir, it), item: it}
		return errors.Join(visit(dead), ctx.Err())
	})
	return errors.Join(append(failed, err)...)
}

// deadBatch is how many dead letters are retried or removed together.
const deadBatch = 512

// Retry returns the selected dead letters that match to their queues under new ids, and returns their
// number.
//
// A copy that still differs from its receipt stays, and the error then wraps ErrDiffers. Under a new id it would
// block an ordered queue, and its collector could no longer say what has happened to the delivered file.
func (dl *DeadLetters) Retry(ctx context.Context, selects DeadSelector, match func(Dead) bool) (int, error) {
	var differs error
	isRetried := func(d Dead) bool {
		if !match(d) {
			return false
		}
		if d.stillDiffers(ctx) {
			differs = fmt.Errorf("%w; restore the delivered content before a retry, or remove the dead letter", ErrDiffers)
			return false
		}
		return true
	}
	n, err := dl.eachBatch(ctx, selects, isRetried, func(queue string, ds []Dead) (int, error) {
		to, err := dl.queues.get(queue)
		if err != nil {
			return 0, err
		}
		dq, err := dl.dirs.open(queue, false)
		if err != nil {
			return 0, err
		}
		moved, err := dl.requeue(ctx, ds, &move{source: dq, target: to})
		to.Return(moved...)
		return len(moved), err
	})
	return n, errors.Join(err, differs)
}

// requeue moves dead letters to their queue. The caller owns the returned items.
func (dl *DeadLetters) requeue(ctx context.Context, ds []Dead, m *move) ([]Item, error) {
	items := itemsOf(ds)
	for i := range items {
		items[i].Note = ds[i].Reason // shows the next owner whether the file is in doubt
		items[i].firstClaim = ds[i].firstClaim()
	}
	moved, _, err := m.source.move(ctx, items, m)
	for i := range moved {
		it := &moved[i]
		it.Since = dl.ids.claimedAt(it.firstClaim.epoch, it.firstClaim.seq)
		it.AgedFrom = time.Now() // the file may have been dead-lettered for its age
		it.retried = it.AgedFrom
		it.Urgent = m.target.isUrgent(it.Name)
	}
	return moved, err
}

// firstClaim returns the id from which the age of a dead letter counts.
func (d Dead) firstClaim() fileKey {
	if claimed, ok := parseFileKey(d.Reason.FirstClaim); ok {
		return claimed
	}
	return d.item.key()
}

// stillDiffers reports whether d is a differing copy whose delivered content has not been restored.
// The queue reports a file or a receipt that cannot be read.
func (d Dead) stillDiffers(ctx context.Context) bool {
	if d.Reason.Code != CodeDiffers {
		return false
	}
	r, err := d.item.queue.recordOf(d.item)
	if r != nil && r.isReceipt {
		_, err = d.item.queue.compareWithReceipt(ctx, d.item, r)
	}
	return errors.Is(err, ErrDiffers)
}

// Remove permanently deletes the selected dead letters that match, and returns their number.
func (dl *DeadLetters) Remove(ctx context.Context, selects DeadSelector, match func(Dead) bool) (int, error) {
	return dl.eachBatch(ctx, selects, match, func(queue string, ds []Dead) (int, error) { return dl.remove(ctx, queue, ds) })
}

func (dl *DeadLetters) remove(ctx context.Context, queue string, ds []Dead) (int, error) {
	dq, err := dl.dirs.open(queue, false)
	if err != nil {
		return 0, err
	}
	items := itemsOf(ds)
	errs, err := dq.Drop(ctx, items)
	var gone []Item
	for i, it := range items {
		if errs[i] == nil && err == nil {
			gone = append(gone, it)
		}
	}
	dq.countDeadRemoved(gone...)
	dq.removeReasons(gone)
	return len(gone), errors.Join(append(errs, err)...)
}

// eachBatch reads the selected dead letters once and passes the matching ones to do, in batches.
// The dead letters of a queue are in the order that they had in that queue.
func (dl *DeadLetters) eachBatch(
	ctx context.Context, selects DeadSelector, match func(Dead) bool, do func(queue string, ds []Dead) (int, error),
) (int, error) {
	if err := dl.calls.enter(); err != nil {
		return 0, err
	}
	defer dl.calls.leave()
	dl.changeMu.Lock()
	defer dl.changeMu.Unlock()
	total := 0
	var errs []error
	for _, queue := range dl.queueNames() {
		var ds []Dead // collected first: a directory that changes during a scan may return an entry twice
		err := dl.eachIn(ctx, queue, selects, func(d Dead) error {
			if match(d) {
				ds = append(ds, d)
			}
			return nil
		})
		errs = append(errs, err)
		sortByID(ds)
		for len(ds) > 0 && ctx.Err() == nil {
			n := min(len(ds), deadBatch)
			done, err := do(queue, ds[:n])
			total += done
			errs = append(errs, err)
			ds = ds[n:]
			if err != nil && dl.ordered {
				break
			}
		}
	}
	return total, errors.Join(append(errs, ctx.Err())...)
}

func sortByID(ds []Dead) {
	slices.SortFunc(ds, func(a, b Dead) int { return cmp.Compare(a.ID.Seq, b.ID.Seq) })
}

func itemsOf(ds []Dead) []Item {
	items := make([]Item, len(ds))
	for i, d := range ds {
		items[i] = d.item
	}
	return items
}

// load counts the dead letters and cleans up after a crash.
func (dl *DeadLetters) load() error {
	return disk.Each(dl.dir, func(e disk.Entry) error {
		queue := queueOfEntry(dl.dir, e.Name)
		if _, _, isQueue := CutQueueName(queue); isQueue && e.Type.IsDir() {
			return dl.loadQueue(queue)
		}
		return nil
	})
}

// loadQueue counts the dead letters of one queue. It removes the stale queue links and orphaned
// reasons that a crash left, and removes the directory if it is empty.
func (dl *DeadLetters) loadQueue(queue string) error {
	if dl.dir.RemoveSub(storedQueueName(dl.dir, queue)) == nil {
		return nil
	}
	dq, err := dl.dirs.open(queue, false)
	if err != nil {
		return err
	}
	if err := dq.dir.Sync(); err != nil {
		return err
	}
	files := map[string]struct{}{}
	reasons := []string{}
	err = disk.Each(dq.dir, func(e disk.Entry) error {
		w, isFile := parseEntry(e)
		switch {
		case isFile:
			it, exists, err := dq.loadItem(w)
			if exists || err != nil { // an unreadable dead letter still counts
				files[e.Name] = struct{}{}
				dq.countDeadAdded(it)
			}
		case strings.Contains(e.Name, reasonInfix):
			reasons = append(reasons, e.Name)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, name := range reasons {
		if _, exists := files[strings.Replace(name, reasonInfix, ".", 1)]; exists {
			continue
		}
		if err := disk.RemoveIfExists(dq.dir, name); err != nil {
			return err
		}
	}
	return nil
}

// addCount adds n, which may be negative, to the number of dead letters of a queue.
func (dl *DeadLetters) addCount(queue string, n int) {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	dl.counts[queue] += n
	if dl.counts[queue] <= 0 {
		delete(dl.counts, queue)
		dl.obstacles.forgetQueue(queue)
	}
}

// queueNames returns the names of the queues that have dead letters.
func (dl *DeadLetters) queueNames() []string {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	return slices.Collect(maps.Keys(dl.counts))
}

// countsByQueue returns the number of dead letters of each queue.
func (dl *DeadLetters) countsByQueue() map[string]int {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	return maps.Clone(dl.counts)
}

// total returns the number of dead letters.
func (dl *DeadLetters) total() (n int) {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	for _, count := range dl.counts {
		n += count
	}
	return n
}

// RemoveObsolete is Remove for dead letters that their inbox no longer needs. They count neither as discarded nor as
// finished, and the [Observer] sees no loss.
func (dl *DeadLetters) RemoveObsolete(ctx context.Context, selects DeadSelector, match func(Dead) bool) (int, error) {
	return dl.eachBatch(ctx, selects, match, func(queue string, ds []Dead) (int, error) {
		for i := range ds {
			ds[i].item.isObsolete = true
		}
		return dl.remove(ctx, queue, ds)
	})
}

// Digest reads the content of a dead letter. It may be called only by a function that is given the dead letter.
func (d Dead) Digest() (spool.Digest, error) {
	f, st, err := d.item.queue.open(d.item)
	if err != nil {
		return spool.Digest{}, err
	}
	defer func() { _ = f.Close() }() // it was only read
	h := sha256.New()
	_, err = io.Copy(h, io.NewSectionReader(f, 0, st.Size))
	return spool.Digest(h.Sum(nil)), err
}
