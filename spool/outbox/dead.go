package outbox

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A dead letter is stored in dead/<queue>/ under the name that it had in its queue. Its reason is
// stored beside it as <epoch>.<seq>-why.<name>, which cannot be the name of a queued file. Dead
// letters of version 1 are directly in dead/; see adopt.go.

// Reason records why a file became a dead letter. It is stored beside the file as JSON.
type Reason struct {
	// Code is a short, stable identifier. Reason is the human-readable explanation.
	Code      string `json:"code"`
	Reason    string `json:"reason"`
	Cluster   string `json:"cluster,omitempty"`
	Collector string `json:"collector,omitempty"` // the collector that reported the failure
	// Delivered lists the collectors that have the file, and Pending the collectors that a retry is for.
	// Version 1 stored both. A file in a collector's queue is for that collector only.
	Delivered []string  `json:"delivered,omitempty"`
	Pending   []string  `json:"owed,omitempty"`
	Attempts  int       `json:"attempts"`
	At        time.Time `json:"at"` // UTC
	// InDoubt reports that a collector may have published the file, so a retry can duplicate it.
	InDoubt bool `json:"in_doubt,omitempty"`
}

// Dead is a dead letter.
type Dead struct {
	ID    spool.ID
	Name  string
	Queue string // "" for a dead letter of version 1
	Size  int64
	MTime time.Time
	// Reason contains only an error text if the reason file cannot be read.
	Reason Reason

	item Item
}

// DeadLetter turns items that the caller owns into dead letters, with one reason each. They are not
// sent again until they are retried. No file is deleted. The steps are:
//
//	B1 durably write the reasons     a crash leaves orphaned reasons, removed later
//	B2 rename the files into dead/   a crash leaves each file queued or dead
//	B3 sync dead/<queue>, then the queue
//
// A reason without a time gets the current time. The caller still owns the returned items. If B3
// fails, the files are dead letters nevertheless, and the outbox retries the sync.
func (q *Queue) DeadLetter(ctx context.Context, items []Item, reasons []Reason) ([]Item, error) {
	if err := q.o.beginCall(); err != nil {
		return items, err
	}
	defer q.o.endCall()
	if err := ctx.Err(); err != nil {
		return items, err
	}
	to, err := q.o.deadQueue(q.name, true)
	if err != nil {
		return items, fmt.Errorf("open dead letter directory: %w", err)
	}
	q.o.setAsideMu.RLock()
	defer q.o.setAsideMu.RUnlock()
	for i := range reasons {
		if reasons[i].At.IsZero() {
			reasons[i].At = time.Now()
		}
	}
	if err := writeReasons(to.dir, items, reasons); err != nil {
		return items, fmt.Errorf("write dead letter reasons: %w", err)
	}
	disk.Crash(disk.PointDeadReason)
	m := &move{source: q, target: to}
	var left []Item
	var errs []error
	for _, it := range items {
		err := q.dir.Rename(it.fileName(), to.dir.Dir, it.fileName())
		switch {
		case err == nil:
			m.before, m.after = append(m.before, it), append(m.after, it)
		case errors.Is(err, fs.ErrNotExist):
			q.forget(it)
			errs = append(errs, disk.RemoveIfExists(to.dir, reasonName(it.ID, it.Name)))
		default:
			left, errs = append(left, it), append(errs, err)
		}
	}
	disk.Crash(disk.PointDeadMoved)
	return left, errors.Join(append(errs, q.o.syncMove(m))...)
}

// reasonName is the name of the reason beside a dead letter.
func reasonName(id spool.ID, name string) string {
	return strings.TrimSuffix(id.FileName(""), ".") + reasonInfix + spool.FlatName(name)
}

const reasonInfix = "-why."

// writeReasons writes the reasons concurrently, because each needs a sync.
func writeReasons(d disk.Dir, items []Item, reasons []Reason) error {
	errs := make([]error, len(items))
	slots := make(chan struct{}, 32)
	var wg sync.WaitGroup
	for i, it := range items {
		reasons[i].At = reasons[i].At.UTC()
		text, err := json.MarshalIndent(reasons[i], "", "  ")
		if err != nil {
			return err
		}
		slots <- struct{}{}
		wg.Go(func() {
			errs[i] = writeSyncedFile(d, reasonName(it.ID, it.Name), append(text, '\n'))
			<-slots
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// writeSyncedFile writes a small file and syncs its content. The name is durable after the next sync of
// the directory.
func writeSyncedFile(d disk.Dir, name string, text []byte) error {
	if err := disk.RemoveIfExists(d, name); err != nil {
		return err
	}
	f, err := d.Create(name, 0o640)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// deadQueue returns the dead letter directory of a queue as a Queue, because it holds files and
// markers in the same format. Without create, it returns fs.ErrNotExist if the directory is
// missing.
func (o *Outbox) deadQueue(queue string, create bool) (*Queue, error) {
	o.registry.mu.Lock()
	defer o.registry.mu.Unlock()
	if q := o.registry.deadDirs[queue]; q != nil {
		return q, nil
	}
	d, err := o.dirs.dead.Sub(queue, create)
	if err != nil {
		return nil, err
	}
	if create {
		if err := o.dirs.dead.Sync(); err != nil {
			return nil, errors.Join(err, d.Close())
		}
	}
	q := o.newQueue(queue, d, deadLetters)
	o.registry.deadDirs[queue] = q
	return q, nil
}

// removeReasons removes the reasons of former dead letters. Their move or removal must be durable
// first, so that no dead letter loses its reason. The next Open removes any reason that remains.
func (q *Queue) removeReasons(items []Item) {
	for _, it := range items {
		if err := disk.RemoveIfExists(q.dir, reasonName(it.ID, it.Name)); err != nil {
			q.o.log.Warn("cannot remove the reason file of a former dead letter", "item", it.ID, "name", it.Name, "err", err)
		}
	}
}

// DeadEntry is the part of a dead letter that is stored in its directory entry.
type DeadEntry struct {
	ID    spool.ID
	Name  string
	Queue string // "" for a dead letter of version 1
}

// DeadSelector selects dead letters by their directory entries. Only the selected dead letters
// and their reasons are read. A selector must not call methods of the outbox.
type DeadSelector func(DeadEntry) bool

func allDead(DeadEntry) bool { return true }

// EachDead calls visit for every dead letter, in unspecified order. It stops if visit returns an
// error.
func (o *Outbox) EachDead(ctx context.Context, visit func(Dead) error) error {
	return o.EachSelectedDead(ctx, allDead, visit)
}

// EachSelectedDead is EachDead for the selected dead letters.
func (o *Outbox) EachSelectedDead(ctx context.Context, selects DeadSelector, visit func(Dead) error) error {
	o.setAsideMu.Lock()
	//lint:ignore SA2001 waits until earlier calls of DeadLetter have stored their dead letters
	o.setAsideMu.Unlock()
	return o.eachDeadNoWait(ctx, selects, visit)
}

// eachDeadNoWait is EachSelectedDead without the wait for calls of DeadLetter.
func (o *Outbox) eachDeadNoWait(ctx context.Context, selects DeadSelector, visit func(Dead) error) error {
	if err := o.beginCall(); err != nil {
		return err
	}
	defer o.endCall()
	for _, queue := range o.registry.deadQueueNames() {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := o.eachDeadIn(ctx, queue, selects, visit); err != nil {
			return fmt.Errorf("list dead letters: %w", err)
		}
	}
	return nil
}

func (o *Outbox) eachDeadIn(ctx context.Context, queue string, selects DeadSelector, visit func(Dead) error) error {
	if queue == "" {
		return o.eachV1Dead(ctx, selects, visit)
	}
	dq, err := o.deadQueue(queue, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var failed []error // errors that do not stop the listing
	err = disk.Each(dq.dir, func(e disk.Entry) error {
		epoch, seq, name, ok := spool.CutFileName(e.Name)
		if !ok || !isMarker(e) && !e.Type.IsRegular() || !selects(DeadEntry{spool.ID{Spool: o.id, Epoch: epoch, Seq: seq}, name, queue}) {
			return ctx.Err()
		}
		it, exists, err := dq.loadItem(queueEntry{fileKey: keyOf(epoch, seq), name: e.Name, shared: isMarker(e)})
		if !exists {
			if failed = append(failed, err); err == nil { // only a stale marker was left
				dq.removeReasons([]Item{it})
				o.registry.addDeadCount(queue, -1)
			}
			return ctx.Err()
		}
		dead := Dead{ID: it.ID, Name: it.Name, Queue: queue, Size: it.Size, MTime: it.MTime, item: it}
		text, err := disk.ReadSmall(dq.dir, reasonName(it.ID, it.Name), 1<<20)
		if err == nil {
			err = json.Unmarshal(text, &dead.Reason)
		}
		if err != nil {
			dead.Reason = Reason{Reason: "cannot read the reason file: " + err.Error()}
		}
		return errors.Join(visit(dead), ctx.Err())
	})
	return errors.Join(append(failed, err)...)
}

// deadBatch is how many dead letters are retried or removed together.
const deadBatch = 512

// Retry returns the matching dead letters to their queues under new ids, and returns their number.
// admit chooses the recipients for dead letters of version 1.
func (o *Outbox) Retry(ctx context.Context, match func(Dead) bool, admit func(intake.File) intake.File) (int, error) {
	return o.RetrySelected(ctx, allDead, match, admit)
}

// RetrySelected is Retry for the selected dead letters.
func (o *Outbox) RetrySelected(ctx context.Context, selects DeadSelector, match func(Dead) bool, admit func(intake.File) intake.File) (int, error) {
	return o.eachDeadBatch(ctx, selects, match, func(queue string, ds []Dead) (int, error) {
		if queue == "" {
			return o.retryV1Dead(ctx, ds, admit)
		}
		to, err := o.queue(queue)
		if err != nil {
			return 0, err
		}
		dq, err := o.deadQueue(queue, false)
		if err != nil {
			return 0, err
		}
		items := itemsOf(ds)
		for i := range items {
			items[i].Note = ds[i].Reason // shows the next owner whether the file is in doubt
		}
		moved, _, err := dq.Move(ctx, items, to)
		for i := range moved {
			it := &moved[i]
			it.Since, it.AgedFrom = time.Now(), time.Now() // the file may have been dead-lettered for its age
			it.Urgent = o.isUrgent(it.Name)
		}
		to.Return(moved...)
		return len(moved), err
	})
}

// RemoveDead permanently deletes the matching dead letters and returns their number.
func (o *Outbox) RemoveDead(ctx context.Context, match func(Dead) bool) (int, error) {
	return o.RemoveSelectedDead(ctx, allDead, match)
}

// RemoveSelectedDead is RemoveDead for the selected dead letters.
func (o *Outbox) RemoveSelectedDead(ctx context.Context, selects DeadSelector, match func(Dead) bool) (int, error) {
	return o.eachDeadBatch(ctx, selects, match, func(queue string, ds []Dead) (int, error) {
		if queue == "" {
			return o.removeV1Dead(ds)
		}
		dq, err := o.deadQueue(queue, false)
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
		o.registry.addDeadCount(queue, -len(gone))
		dq.removeReasons(gone)
		return len(gone), errors.Join(append(errs, err)...)
	})
}

// eachDeadBatch reads the selected dead letters once and passes the matching ones to do, in batches.
// The dead letters of a queue are in the order that they had in that queue.
func (o *Outbox) eachDeadBatch(ctx context.Context, selects DeadSelector, match func(Dead) bool, do func(queue string, ds []Dead) (int, error)) (int, error) {
	if err := o.beginCall(); err != nil {
		return 0, err
	}
	defer o.endCall()
	o.deadMu.Lock()
	defer o.deadMu.Unlock()
	total := 0
	var errs []error
	for _, queue := range o.registry.deadQueueNames() {
		var ds []Dead // collected first: a directory that changes during a scan may return an entry twice
		err := o.eachDeadIn(ctx, queue, selects, func(d Dead) error {
			if match(d) {
				ds = append(ds, d)
			}
			return nil
		})
		errs = append(errs, err)
		slices.SortFunc(ds, func(a, b Dead) int { return cmp.Compare(a.ID.Seq, b.ID.Seq) })
		for len(ds) > 0 && ctx.Err() == nil {
			n := min(len(ds), deadBatch)
			done, err := do(queue, ds[:n])
			total, errs, ds = total+done, append(errs, err), ds[n:]
			if err != nil && o.cfg.Ordered {
				break
			}
		}
	}
	return total, errors.Join(append(errs, ctx.Err())...)
}

func itemsOf(ds []Dead) []Item {
	items := make([]Item, len(ds))
	for i, d := range ds {
		items[i] = d.item
	}
	return items
}
