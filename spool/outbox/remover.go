package outbox

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// remover removes or archives the content of the files that leave their last queue. It is safe for
// concurrent use with different items.
//
// The body of a shared file is durably gone before its last queue link is removed, so a crash never leaves a
// body without a queue link.
type remover struct {
	archive   *archive    // nil if delivered files are removed
	logsOrder atomic.Bool // the outbox is ordered, or an inbox has used its positions in this run
	bodies    *bodyStore
	positions *positionStore
	resent    *resentRecords
	slots     *semaphore.Weighted // limits the extra goroutines of forEachConcurrently
}

// disposal is what a queue does with the content of a file that leaves it. Queue.prepareRemoval chooses it, and
// only archiveContent can change afterwards:
//
//	archiveContent ─┬─ a resent copy whose original is archived ─▶ deleteContent
//	                └─ the file cannot be renamed ───────────────▶ copyContent
type disposal uint8

const (
	leaveContent   disposal = iota // another queue has the file, or the file cannot leave
	deleteContent                  // remove the content
	archiveContent                 // rename the content into the archive
	copyContent                    // copy the content into the archive, and then remove it
)

// removesContent reports whether the content leaves the outbox.
func (d disposal) removesContent() bool { return d != leaveContent }

// removeLast removes or archives the content of the items that no other queue has. It updates disposals and errs.
func (rm *remover) removeLast(q *Queue, items []Item, disposals []disposal, errs []error) error {
	to := rm.archive
	if !slices.Contains(disposals, archiveContent) {
		to = nil
	}
	if to != nil {
		if err := to.acquire(); err != nil {
			return err
		}
		defer to.release()
	}
	var resent resentFiles
	if rm.archive != nil {
		resent = rm.resent.find(to, items, disposals)
	}
	defer resent.close()
	if to != nil {
		rm.logOrder(to, q, items, disposals)
		if err := to.copyAll(q, items, disposals, errs); err != nil {
			return err
		}
	}
	isLeaving := func(i int) bool { return disposals[i].removesContent() && errs[i] == nil }
	remove := func(i int) {
		if !isLeaving(i) {
			return
		}
		var into *archive
		if disposals[i] == archiveContent {
			into = to
		}
		errs[i] = rm.removeContent(q, items[i], into)
		if errs[i] == nil {
			resent.forget(i)
		}
	}
	if to != nil && !to.needsCopy { // sequential, so that the first file with a name keeps it
		for i := range items {
			remove(i)
		}
	} else {
		rm.forEachConcurrently(len(items), remove)
	}
	removed, shared := 0, 0
	for i, it := range items {
		if !isLeaving(i) {
			continue
		}
		removed++
		if it.Shared() {
			shared++
		}
	}
	if to != nil && removed > 0 {
		if err := to.sync(); err != nil {
			return err
		}
	}
	if shared == 0 {
		return nil
	}
	if err := rm.bodies.dir.Sync(); err != nil {
		return err
	}
	disk.Crash(disk.PointBodyRemoved)
	for i, it := range items {
		if isLeaving(i) && it.Shared() {
			errs[i] = disk.RemoveIfExists(q.dir, it.fileName())
		}
	}
	return nil
}

// logOrder records the positions of the items that are about to be archived. A failure does not stop
// deliveries: a resend reports that the order of these files is approximate.
func (rm *remover) logOrder(to *archive, q *Queue, items []Item, disposals []disposal) {
	if !rm.logsOrder.Load() || !slices.Contains(disposals, archiveContent) {
		return
	}
	positions := rm.positions.open()
	defer positions.close()
	var lines []byte
	for i, it := range items {
		if disposals[i] == archiveContent {
			e := orderEntry{
				id:       fileKey{it.ID.Epoch, it.ID.Seq},
				position: positions.of(digestIDOf(q.name, it.key(), it.body)),
				size:     it.Size,
				mtime:    it.MTime,
				name:     it.Name,
			}
			lines = appendOrderLine(lines, e.String())
		}
	}
	rm.positions.report(to.order.append(to.dir, lines))
}

// removeContent removes a file's content or renames it into the archive unless that is nil.
func (rm *remover) removeContent(q *Queue, it Item, to *archive) error {
	d, name := q.locate(it)
	var err error
	if to != nil {
		err = to.move(d, name, it)
	} else {
		err = d.Remove(name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		if _, statErr := d.Stat(name); statErr == nil {
			return fmt.Errorf("archive: %w", err) // the archive was just removed
		}
		return nil
	}
	if err == nil && it.Shared() {
		rm.bodies.count.Add(-1)
		rm.bodies.damaged.Delete(it.body)
	}
	return err
}

// maxRemovers is the number of files that a single call removes concurrently. A removal blocks on a
// network file system, and where freed blocks are discarded synchronously (the mount option discard
// without a journal).
const maxRemovers = 16

// forEachConcurrently concurrently calls do for each i in [0, n). All calls share one limit on extra
// goroutines, because each occupies a thread while the disk stalls, and every request to every
// collector can cause a call.
func (rm *remover) forEachConcurrently(n int, do func(i int)) {
	var next atomic.Int64
	work := func() {
		for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
			do(i)
		}
	}
	var wg sync.WaitGroup
	for i := 1; i < n; i++ {
		if acquired := rm.slots.TryAcquire(1); !acquired {
			break
		}
		wg.Go(func() {
			defer rm.slots.Release(1)
			work()
		})
	}
	work()
	wg.Wait()
}
