package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/outbox/version1"
)

// Adopt puts the claims of version 1 into queues under their old ids, so a collector that already
// has a file responds with its earlier receipt. Dead letters of version 1 stay in place until they
// are retried or removed.

// openV1Claims opens the directories of version 1 claims as queues, which return the files in order.
func (o *Outbox) openV1Claims() error {
	old, full, err := version1.Open(o.dirs.relay, o.dirs.dead)
	if full {
		o.log.Warn("cannot create the file that locks older versions out of this outbox: the disk is full", "dir", o.dirs.relay.Path())
	}
	if old == nil || err != nil {
		return err
	}
	o.registry.v1Remaining = true
	o.claiming.v1Queues = append(o.claiming.v1Queues, o.newQueue("", old, v1Claims))
	return disk.Each(old, func(e disk.Entry) error {
		if !e.Type.IsDir() || e.Name[0] != '@' || !validName.MatchString(e.Name[1:]) {
			return nil
		}
		d, err := old.Sub(e.Name, false)
		if err == nil {
			err = d.Sync() // the renames of a killed process may not be durable yet
			o.claiming.v1Queues = append(o.claiming.v1Queues, o.newQueue(e.Name, d, v1Claims))
		}
		return err
	})
}

// Adopt puts claims of version 1 into queues. Files for which admit returns no recipient wait until
// a call with restart set. Adopt processes at most one batch and reports whether more work is ready.
func (o *Outbox) Adopt(ctx context.Context, restart bool, admit func(intake.File) intake.File) (more bool, err error) {
	if err := o.beginCall(); err != nil {
		return false, err
	}
	defer o.endCall()
	o.claiming.mu.Lock()
	defer o.claiming.mu.Unlock()
	if len(o.claiming.v1Queues) == 0 {
		return false, nil
	}
	if err := o.finishClaims(); err != nil {
		return false, err
	}
	if restart {
		o.registry.mu.Lock()
		clear(o.registry.v1Waiting)
		o.registry.mu.Unlock()
		for _, q := range o.claiming.v1Queues {
			q.reset()
		}
	}
	for _, q := range o.claiming.v1Queues {
		items, err := q.Dequeue(ctx, deadBatch)
		if len(items) > 0 {
			return true, errors.Join(err, o.adopt(q, items, admit))
		}
		if err != nil {
			return false, err
		}
	}
	return false, o.removeV1Dirs()
}

func (o *Outbox) adopt(q *Queue, items []Item, admit func(intake.File) intake.File) error {
	c := o.newRequeueBatch(q)
	for _, it := range items {
		candidate := intake.File{Name: it.Name, Stat: it.stat, FromVersion1: true}
		if q.name != "" {
			candidate.Only = []string{q.name[1:]}
		}
		if r := admit(candidate); len(r.To) > 0 {
			c.add(q.dir.Dir, it, it.ID, r.To)
		} else {
			o.registry.addV1Waiting(r.Reason, it.Name)
		}
	}
	if err := o.enqueue(c); err != nil {
		return fmt.Errorf("queue files claimed by an earlier version: %w", err)
	}
	return nil
}

// reset clears the queue's in-memory state, so that Dequeue returns every file again.
func (q *Queue) reset() {
	q.scanMu.Lock()
	defer q.scanMu.Unlock()
	if q.scan != nil {
		q.abandonScan()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.loaded, q.urgent, q.dequeued, q.onDisk, q.scanned = nil, 0, map[fileKey]bool{}, diskBacklog{}, false
}

// removeV1Dirs removes the directories of version 1 once they are empty.
func (o *Outbox) removeV1Dirs() error {
	for _, q := range o.claiming.v1Queues {
		if q.Len() > 0 {
			return nil
		}
	}
	var errs []error
	for i := len(o.claiming.v1Queues) - 1; i >= 0; i-- { // index 0 is old/ itself
		var err error
		if q := o.claiming.v1Queues[i]; i > 0 {
			err = o.claiming.v1Queues[0].dir.RemoveSub(q.name)
		} else {
			err = o.dirs.relay.RemoveSub(version1.OldName)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			if !errors.Is(err, fs.ErrExist) { // ErrExist means that it contains an unknown entry
				o.signalLater()
			}
			return errors.Join(errs...)
		}
		errs = append(errs, o.claiming.v1Queues[i].dir.Close())
		o.claiming.v1Queues = o.claiming.v1Queues[:i]
	}
	o.registry.mu.Lock()
	o.registry.v1Remaining = false
	o.registry.mu.Unlock()
	return errors.Join(append(errs, o.dirs.relay.Sync())...)
}

func (o *Outbox) eachV1Dead(ctx context.Context, selects DeadSelector, visit func(Dead) error) error {
	return disk.Each(o.dirs.dead, func(e disk.Entry) error {
		epoch, seq, name, ok := spool.CutFileName(e.Name)
		if !ok || !e.Type.IsRegular() || version1.IsReason(o.dirs.dead, e.Name) ||
			!selects(DeadEntry{ID: spool.ID{Spool: o.id, Epoch: epoch, Seq: seq}, Name: name}) {
			return ctx.Err()
		}
		st, err := o.dirs.dead.Stat(e.Name)
		if errors.Is(err, fs.ErrNotExist) {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		it := Item{ID: spool.ID{Spool: o.id, Epoch: epoch, Seq: seq}, Name: name}.withStat(st)
		d := Dead{ID: it.ID, Name: name, Size: st.Size, MTime: st.MTime, item: it}
		if err := version1.ReadReason(o.dirs.dead, e.Name, &d.Reason); err != nil {
			d.Reason = Reason{Reason: err.Error()}
		}
		return errors.Join(visit(d), ctx.Err())
	})
}

// retryV1Dead puts dead letters of version 1 into queues. A file that no collector has is routed by
// the rules. Any other file goes to the collectors that still lack it.
func (o *Outbox) retryV1Dead(ctx context.Context, ds []Dead, admit func(intake.File) intake.File) (int, error) {
	o.claiming.mu.Lock()
	defer o.claiming.mu.Unlock()
	if err := o.finishClaims(); err != nil {
		return 0, err
	}
	c := &claimBatch{alloc: o.ids.begin(), requeued: true, checked: true, onQueued: o.finishV1Retry}
	var errs []error
	for _, d := range ds {
		to, err := v1Recipients(d, admit)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", d.Name, err))
			continue
		}
		c.add(o.dirs.dead, d.item, o.ids.next(false), to)
	}
	err := o.enqueue(c)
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
		return nil, errors.New(r.Reason)
	}
	return r.To, nil
}

// finishV1Retry removes the reasons of dead letters that are now durably in queues.
func (o *Outbox) finishV1Retry(files []*claim) error {
	if err := o.dirs.dead.Sync(); err != nil {
		return err
	}
	for _, f := range files {
		if err := disk.RemoveIfExists(o.dirs.dead, version1.ReasonName(f.fromName)); err != nil {
			return err
		}
	}
	o.registry.addDeadCount("", -len(files))
	return o.dirs.dead.Sync()
}

func (o *Outbox) removeV1Dead(ds []Dead) (int, error) {
	done := 0
	var errs []error
	for _, d := range ds {
		// Remove the file first, because only its reason records which collectors have it.
		name := d.item.fileName()
		err := disk.RemoveIfExists(o.dirs.dead, name)
		if err == nil {
			err = disk.RemoveIfExists(o.dirs.dead, version1.ReasonName(name))
			done++
		}
		errs = append(errs, err)
	}
	o.registry.addDeadCount("", -done)
	return done, errors.Join(append(errs, o.dirs.dead.Sync())...)
}
