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
