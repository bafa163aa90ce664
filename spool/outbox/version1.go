package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/outbox/version1"
)

// adopter puts the claims of version 1 into queues under their old ids, so a collector that already
// has a file responds with its earlier receipt. While such claims remain, no watermark may close an
// earlier run.
type adopter struct {
	relay  disk.Dir // holds old/
	claims *claimer
	// queues holds old/ and then its subdirectories. It is guarded by claims.mu.
	queues    []*Queue
	remaining atomic.Bool // queues is not empty

	mu      sync.Mutex
	waiting map[intake.Reason]intake.Count // guarded by mu: the claims without a recipient, by reason
}

// load opens the directories of version 1 claims as queues, which return the files in order.
func (a *adopter) load(dead disk.Dir, newQueue queueMaker, log *slog.Logger) error {
	old, full, err := version1.Open(a.relay, dead)
	if full {
		log.Warn("cannot create the file that locks older versions out of this outbox: the disk is full", "dir", a.relay.Path())
	}
	if old == nil || err != nil {
		return err
	}
	a.remaining.Store(true)
	a.queues = append(a.queues, newQueue("", old, v1Claims))
	return disk.Each(old, func(e disk.Entry) error {
		if !e.Type.IsDir() || e.Name[0] != '@' || !validName().MatchString(e.Name[1:]) {
			return nil
		}
		d, err := old.Sub(e.Name, false)
		if err != nil {
			return err
		}
		a.queues = append(a.queues, newQueue(e.Name, d, v1Claims))
		return d.Sync() // the renames of a killed process may not be durable yet
	})
}

// adoptNext implements [Outbox.Adopt].
func (a *adopter) adoptNext(ctx context.Context, restart bool, admit func(intake.File) intake.File) (more bool, err error) {
	if !a.remaining.Load() {
		return false, nil
	}
	if err := a.claims.acquire(); err != nil {
		return false, err
	}
	defer a.claims.release()
	if len(a.queues) == 0 { // a concurrent call has finished the work
		return false, nil
	}
	if restart {
		a.mu.Lock()
		clear(a.waiting)
		a.mu.Unlock()
		for _, q := range a.queues {
			q.reset()
		}
	}
	for _, q := range a.queues {
		items, err := q.Dequeue(ctx, deadBatch)
		if len(items) > 0 {
			return true, errors.Join(err, a.adopt(q, items, admit))
		}
		if err != nil {
			return false, err
		}
	}
	return false, a.removeDirs()
}

func (a *adopter) adopt(q *Queue, items []Item, admit func(intake.File) intake.File) error {
	c := a.claims.newRequeueBatch(q)
	for _, it := range items {
		candidate := intake.File{Name: it.Name, Stat: it.stat, FromVersion1: true}
		if q.name != "" {
			candidate.Only = []string{q.name[1:]}
		}
		if r := admit(candidate); len(r.To) > 0 {
			c.add(q.dir.Dir, it, it.ID, r.To)
		} else {
			a.addWaiting(r.Reason, it.Name)
		}
	}
	if err := a.claims.enqueue(c); err != nil {
		return fmt.Errorf("queue files claimed by an earlier version: %w", err)
	}
	return nil
}

// addWaiting counts a claim that cannot be adopted yet.
func (a *adopter) addWaiting(why intake.Reason, name string) {
	// A claimed file never stays on purpose, so its reason always has a remedy.
	reason := intake.Reason{
		Code:    cmp.Or(why.Code, intake.CodeUnrouted),
		Cluster: why.Cluster,
		Text:    why.Text + " (claimed)",
		Remedy:  cmp.Or(why.Remedy, intake.NoRule.Remedy),
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.waiting[reason] = intake.Count{N: a.waiting[reason].N + 1, Sample: name}
}

// waitingClaims returns the claims that cannot be adopted yet, by reason. It never waits for the disk.
func (a *adopter) waitingClaims() map[intake.Reason]intake.Count {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.waiting)
}

// removeDirs removes the directories of version 1 once they are empty.
func (a *adopter) removeDirs() error {
	for _, q := range a.queues {
		if q.Len() > 0 {
			return nil
		}
	}
	var errs []error
	for i := len(a.queues) - 1; i >= 0; i-- { // index 0 is old/ itself
		var err error
		if q := a.queues[i]; i > 0 {
			err = a.queues[0].dir.RemoveSub(q.name)
		} else {
			err = a.relay.RemoveSub(version1.OldName)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			if !errors.Is(err, fs.ErrExist) { // ErrExist means that it contains an unknown entry
				a.claims.signalLater()
			}
			return errors.Join(errs...)
		}
		errs = append(errs, a.queues[i].dir.Close())
		a.queues = a.queues[:i]
	}
	a.remaining.Store(false)
	return errors.Join(append(errs, a.relay.Sync())...)
}

// Dead letters of version 1 stay directly in dead/ until they are retried or removed.

func (dl *DeadLetters) eachV1(ctx context.Context, selects DeadSelector, visit func(Dead) error) error {
	return disk.Each(dl.dir, func(e disk.Entry) error {
		epoch, seq, name, ok := spool.CutFileName(e.Name)
		id := spool.ID{Spool: dl.spoolID, Epoch: epoch, Seq: seq}
		isDeadLetter := ok && e.Type.IsRegular() && !version1.IsReason(dl.dir, e.Name)
		if !isDeadLetter || !selects(DeadEntry{ID: id, Name: name}) {
			return ctx.Err()
		}
		st, err := dl.dir.Stat(e.Name)
		if errors.Is(err, fs.ErrNotExist) {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		it := Item{ID: id, Name: name}.withStat(st)
		d := Dead{ID: it.ID, Name: name, Size: st.Size, item: it}
		if err := version1.ReadReason(dl.dir, e.Name, &d.Reason); err != nil {
			d.Reason = Reason{Reason: err.Error()}
		}
		return errors.Join(visit(d), ctx.Err())
	})
}

// retryV1 puts dead letters of version 1 into queues. A file that no collector has is routed by
// the rules. Any other file goes to the collectors that still lack it.
func (dl *DeadLetters) retryV1(ctx context.Context, ds []Dead, admit func(intake.File) intake.File) (int, error) {
	if err := dl.claims.acquire(); err != nil {
		return 0, err
	}
	defer dl.claims.release()
	c := &claimBatch{alloc: dl.claims.ids.begin(), state: batchRequeued, onQueued: dl.finishV1Retry}
	var errs []error
	for _, d := range ds {
		to, err := v1Recipients(d, admit)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", d.Name, err))
			continue
		}
		c.add(dl.dir, d.item, dl.claims.ids.next(false), to)
	}
	err := dl.claims.enqueue(c)
	return len(c.files), errors.Join(append(errs, err, ctx.Err())...)
}

func v1Recipients(d Dead, admit func(intake.File) intake.File) ([]intake.Recipient, error) {
	c := intake.File{Name: d.Name, Stat: d.item.stat}
	if len(d.Reason.Delivered) > 0 {
		c.Only = d.Reason.Pending
	}
	switch {
	case d.Reason.Code == "":
		return nil, version1.ErrReason // it is unknown which collectors have the file
	case len(d.Reason.Delivered) > 0 && len(c.Only) == 0:
		return nil, errors.New("all collectors already have the file; remove the dead letter instead of retrying it")
	}
	r := admit(c)
	if len(r.To) == 0 {
		return nil, errors.New(r.Reason.Text)
	}
	return r.To, nil
}

// finishV1Retry removes the reasons of dead letters that are now durably in queues.
func (dl *DeadLetters) finishV1Retry(files []*claim) error {
	if err := dl.dir.Sync(); err != nil {
		return err
	}
	for _, f := range files {
		if err := disk.RemoveIfExists(dl.dir, version1.ReasonName(f.fromName)); err != nil {
			return err
		}
	}
	dl.addCount("", -len(files))
	return dl.dir.Sync()
}

func (dl *DeadLetters) removeV1(ds []Dead) (int, error) {
	done := 0
	var errs []error
	for _, d := range ds {
		// Remove the file first, because only its reason records which collectors have it.
		name := d.item.fileName()
		if err := disk.RemoveIfExists(dl.dir, name); err != nil {
			errs = append(errs, err)
			continue
		}
		done++
		errs = append(errs, disk.RemoveIfExists(dl.dir, version1.ReasonName(name)))
	}
	dl.addCount("", -done)
	return done, errors.Join(append(errs, dl.dir.Sync())...)
}
