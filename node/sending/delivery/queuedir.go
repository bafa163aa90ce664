package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// vanishedLogDelay is how long vanished files are counted before one log line reports them.
// Thousands may vanish at once.
const vanishedLogDelay = time.Second

// The disk operations of a queue, as they appear in a reason when they fail.
const (
	opRead         = "cannot read the queue"
	opRemove       = "cannot remove delivered files"
	opDropVanished = "cannot remove the queue entries of vanished files"
	opDropOutdated = "cannot remove outdated jobs"
	opDeadLetter   = "cannot store dead letters"
	opRenew        = "cannot requeue changed files"
	opMove         = "cannot move files to another inbox"
)

// queueDir performs the disk operations of one queue and remembers which of them fail. It is safe
// for concurrent use with different files. The caller must not hold a lock during an operation.
type queueDir struct {
	files     *outbox.Queue
	name      string // of the queue
	cluster   fsm.ClusterName
	collector fsm.CollectorID
	events    *recorder
	stopped   func(error) bool // reports whether an error only means that the uploader has stopped

	mu             sync.Mutex       // guards the fields below; acquired after queue.mu
	faults         map[string]error // the last error of each operation that is failing
	backoff        retry.Backoff    // of all operations; reset when none is failing
	unremoved      []*file          // delivered files whose removal has failed
	removeAt       time.Time        // when to retry their removal
	vanished       int              // vanished files that are not logged yet
	vanishedSample string           // the name of one of them
}

// dequeue returns the next files, at most n. It may return files together with an error.
func (d *queueDir) dequeue(ctx context.Context, n int) ([]outbox.Item, error) {
	items, err := d.files.Dequeue(ctx, n)
	d.setFault(opRead, err)
	return items, err
}

// dequeueUrgent is like dequeue for urgent files.
func (d *queueDir) dequeueUrgent(ctx context.Context, n int) ([]outbox.Item, error) {
	items, err := d.files.DequeueUrgent(ctx, n)
	d.setFault(opRead, err)
	return items, err
}

// mayHaveRetained reports whether a file was retained until its receipt was forgotten, or may have been retained by
// an earlier run. It never waits for the disk.
func (d *queueDir) mayHaveRetained(f *file) bool {
	return f.item.Released || d.files.RetainedEarlier(f.item)
}

// removeDelivered removes delivered files. It returns their number, and the files that stay because they have
// changed since they were sent, or because they differ from their receipts. If a removal fails for another reason,
// the directory keeps the file for takeDueRemovals, so the file is never sent to another collector.
func (d *queueDir) removeDelivered(ctx context.Context, files []*file) (removed int, changed, differing []*file) {
	items := itemsOf(files)
	errs, err := d.files.Finish(ctx, items)
	var failed []*file
	for i, f := range files {
		switch {
		case errors.Is(errs[i], outbox.ErrChanged):
			d.events.log.Warn("file changed after it was delivered; sending it again as a new file", "item", f.item.ID, "name", f.item.Name)
			changed = append(changed, f)
		case errors.Is(errs[i], outbox.ErrDiffers):
			f.setDiffering(&differingError{cause: errs[i], state: cmp.Or(f.outcome, spool.ProcessingPending)})
			differing = append(differing, f)
		case err != nil || errs[i] != nil:
			f.item = items[i]
			failed = append(failed, f)
			if isOpen := errors.Is(errs[i], outbox.ErrBusy) || errors.Is(errs[i], spool.ErrInUse); !isOpen {
				err = cmp.Or(err, errs[i]) // the status reports the first disk error
			}
		}
	}
	d.mu.Lock()
	if len(failed) > 0 && len(d.unremoved) == 0 {
		d.removeAt = time.Now().Add(d.backoff.Next(retry.Poll))
	}
	d.unremoved = append(d.unremoved, failed...)
	allRemoved := len(d.unremoved) == 0
	d.mu.Unlock()
	if err != nil || allRemoved {
		d.setFault(opRemove, err)
	}
	return len(files) - len(failed) - len(changed) - len(differing), changed, differing
}

// pendingRemovals returns the number of delivered files that could not be removed, and the time of
// the next attempt. Either a process has them open, or the disk has failed.
func (d *queueDir) pendingRemovals() (n int, retryAt time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.unremoved), d.removeAt
}

// takeDueRemovals returns the files that could not be removed, if the next attempt is due.
func (d *queueDir) takeDueRemovals() (files []*file) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.unremoved) > 0 && !time.Now().Before(d.removeAt) {
		files = d.unremoved
		d.unremoved = nil
	}
	return files
}

// dropVanished removes the remaining queue entries of files that another program has deleted.
func (d *queueDir) dropVanished(ctx context.Context, files []*file) {
	if len(files) == 0 {
		return
	}
	items := itemsOf(files)
	_, err := d.files.Drop(ctx, items)
	d.events.record(history.Vanished, d.files.Name(), items, nil)
	d.setFault(opDropVanished, err)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.vanished == 0 {
		d.vanishedSample = items[0].Name
		time.AfterFunc(vanishedLogDelay, d.logVanished)
	}
	d.vanished += len(files)
}

func (d *queueDir) logVanished() {
	d.mu.Lock()
	n, sample := d.vanished, d.vanishedSample
	d.vanished = 0
	d.mu.Unlock()
	d.events.log.Error("files vanished from their queue", "collector", d.collector, "files", n, "sample", sample)
}

// deadLetter turns files into dead letters, each with its last failure as the reason. It returns
// the files that are still in the queue because of a disk error.
func (d *queueDir) deadLetter(ctx context.Context, files []*file) (kept []*file) {
	files, kept = d.undoTrials(files)
	if len(files) == 0 {
		return kept
	}
	reasons := make([]outbox.Reason, len(files))
	for i, f := range files {
		expiredAfterRestart := f.item.FromEarlierRun && f.code == codeMaxAge // the earlier run may have sent it
		reasons[i] = outbox.Reason{
			Code:      f.code,
			Reason:    f.reason,
			Cluster:   string(d.cluster),
			Collector: string(d.collector),
			Pending:   []string{string(d.collector)},
			Attempts:  f.attempts,
			InDoubt:   f.duplicate || f.inDoubt() || expiredAfterRestart,
		}
		if f.isUnwritable() {
			reasons[i].Obstacle = f.obstacle
		}
		if f.code == outbox.CodeDiffers {
			reasons[i].Reason += "; " + differingRemedy(f.item)
		} else if reasons[i].InDoubt {
			reasons[i].Reason += "; a collector may have published it, so a retry can duplicate it"
		}
	}
	items := itemsOf(files)
	left, err := d.files.DeadLetter(ctx, items, reasons)
	d.events.deadLetters(d.files.Name(), items, reasons, left)
	d.setFault(opDeadLetter, err)
	isLeft := idsOf(left)
	return append(kept, slices.DeleteFunc(files, func(f *file) bool { return !isLeft[f.item.ID] })...)
}

// renew assigns new ids to files that have changed after they were offered, because an id
// identifies exactly one content. See [outbox.Queue.Move] for the results.
func (d *queueDir) renew(ctx context.Context, files []*file) (renewed, failed []outbox.Item) {
	items := itemsOf(files)
	for i, f := range files {
		items[i].Note = &file{attempts: f.attempts}
		items[i].Released = false
	}
	renewed, failed, err := d.files.Renew(ctx, items)
	d.setFault(opRenew, err)
	return renewed, failed
}

// setFault records the failure of a disk operation. A nil err clears it.
func (d *queueDir) setFault(op string, err error) {
	if d.stopped(err) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		delete(d.faults, op)
		if len(d.faults) == 0 && len(d.unremoved) == 0 {
			d.backoff.Reset()
		}
		return
	}
	if d.faults == nil {
		d.faults = map[string]error{}
	}
	d.faults[op] = err
}

// retryAt returns when to repeat an operation that has just failed.
func (d *queueDir) retryAt() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Now().Add(d.backoff.Next(retry.Poll))
}

// fault describes one disk operation that is failing, or returns nil if there is none.
func (d *queueDir) fault() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.faults) == 0 {
		return nil
	}
	op := slices.Min(slices.Collect(maps.Keys(d.faults)))
	return fmt.Errorf("%s: %w", op, d.faults[op])
}

func idsOf(items []outbox.Item) map[spool.ID]bool {
	ids := make(map[spool.ID]bool, len(items))
	for _, it := range items {
		ids[it.ID] = true
	}
	return ids
}

// keepFileIDs lets files keep their file ids through a move to another queue.
func (d *queueDir) keepFileIDs(items []outbox.Item) {
	if err := d.files.RecordFirstIDs(items); err != nil {
		d.events.log.Warn("cannot record the ids of moved files, so they get new file ids", "queue", d.name, "err", err)
	}
}
