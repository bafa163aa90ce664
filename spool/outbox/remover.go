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
// The body of a shared file is durably gone before its last marker is removed, so a crash never leaves a
// body without a marker.
type remover struct {
	archive   *archive // nil if delivered files are removed
	ordered   bool
	bodies    *bodyStore
	positions *positionStore
	resent    *resentRecords
	workers   *semaphore.Weighted // limits the extra goroutines of forEachConcurrently
}

// removeLast removes or archives the content of the items that no other queue has.
func (rm *remover) removeLast(q *Queue, items []Item, last, keep []bool, errs []error) error {
	to := rm.archive
	if !slices.Contains(keep, true) {
		to = nil
	}
	if to != nil {
		if err := to.acquire(); err != nil {
			return err
		}
		defer to.release()
	}
	resent, archived := resentFiles{}, keep
	if rm.archive != nil {
		resent, archived = rm.resent.find(to, items, last, keep)
	}
	defer resent.close()
	var copied []bool
	if to != nil {
		rm.logOrder(to, q, items, archived)
		var err error
		if copied, err = to.copyAll(q, items, archived, errs); err != nil {
			return err
		}
	}
	remove := func(i int) {
		if !last[i] || errs[i] != nil {
			return
		}
		into := to
		if to == nil || !archived[i] || copied[i] {
			into = nil
		}
		if errs[i] = rm.removeContent(q, items[i], into); errs[i] == nil {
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
		if !last[i] || errs[i] != nil {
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
		if last[i] && errs[i] == nil && it.Shared() {
			errs[i] = disk.RemoveIfExists(q.dir, it.fileName())
		}
	}
	return nil
}

// logOrder records the positions of the items that are about to be archived. A failure does not stop
// deliveries: a resend reports that the order of these files is approximate.
func (rm *remover) logOrder(to *archive, q *Queue, items []Item, archived []bool) {
	if !rm.ordered || !slices.Contains(archived, true) {
		return
	}
	positions := rm.positions.open()
	defer positions.close()
	var lines []byte
	for i, it := range items {
		if archived[i] {
			e := orderEntry{fileKey{it.ID.Epoch, it.ID.Seq}, positions.of(digestIDOf(q.name, it.key(), it.body)), it.Size, it.MTime, it.Name}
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
		if _, exists := d.Stat(name); exists == nil {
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
		if acquired := rm.workers.TryAcquire(1); !acquired {
			break
		}
		wg.Go(func() {
			defer rm.workers.Release(1)
			work()
		})
	}
	work()
	wg.Wait()
}
