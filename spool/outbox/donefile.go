package outbox

import (
	"context"
	"errors"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// In DoneFile mode, <name>.done declares that <name> is complete. A .done file that outlives its
// file would make the next file of that name look complete while it is being written. A lost .done
// file would leave its file waiting forever. Timestamps cannot show which file a .done file belongs
// to, so the claim moves it to .relay/done/ as a record named after the file's id and name:
//
//	D1 rename <name>.done to the record
//	D2 sync done/ and the outbox
//	   claim the file; see claim.go
//	D3 remove the record
//	D4 sync done/
//
// Open removes a record whose file is in a queue (D3), and renames any other record back to
// <name>.done. The file cannot have been delivered already, because it is not dequeued before D4.

// doneRecordName is the name of the record of a file that is being claimed.
func (f *claim) doneRecordName() string { return f.id.FileName(f.Name) }

// claimDoneFiles performs D1 and D2. It drops files from the batch whose .done file cannot be moved.
func (o *Outbox) claimDoneFiles(c *claimBatch) error {
	if o.cfg.Ready != intake.DoneFile {
		return nil
	}
	var taken []*claim
	for _, f := range c.files {
		if err := o.dirs.root.Rename(f.Name+intake.DoneSuffix, o.dirs.done, f.doneRecordName()); err != nil {
			o.finder.ClaimFailed(f.File, err)
			continue
		}
		taken = append(taken, f)
	}
	c.files = taken
	err := errors.Join(o.dirs.done.Sync(), o.dirs.root.Sync())
	if err != nil {
		for _, f := range taken {
			o.restoreDoneFile(f)
		}
		o.Rescan() // the files are no longer observed
	}
	return err
}

// removeDoneRecords performs D3 and D4.
func (o *Outbox) removeDoneRecords(claimed []*claim) error {
	if o.cfg.Ready != intake.DoneFile || len(claimed) == 0 {
		return nil
	}
	disk.Crash(disk.PointDoneMarker)
	var errs []error
	for _, f := range claimed {
		errs = append(errs, disk.RemoveIfExists(o.dirs.done, f.doneRecordName()))
	}
	return errors.Join(append(errs, o.dirs.done.Sync())...)
}

// restoreDoneFile undoes claimDoneFiles for one file, or leaves that to the next Pick.
func (o *Outbox) restoreDoneFile(f *claim) {
	if o.cfg.Ready != intake.DoneFile {
		return
	}
	if err := o.undoDoneRecord(f.Name, f.doneRecordName()); err != nil {
		o.log.Warn("cannot restore a .done file, will retry; its file stays in the outbox until then", "item", f.Name, "err", err)
		o.claiming.doneRecordsLeft = true
	}
}

// undoDoneRecord renames a record back to its .done file. If the name is blocked, it removes the
// record: either the producer has created an equivalent .done file, or the file's directory is
// gone.
func (o *Outbox) undoDoneRecord(name, record string) error {
	err := o.dirs.root.Put(o.dirs.done, record, name+intake.DoneSuffix, false)
	if lacksRenameNew(err) {
		err = o.dirs.root.Put(o.dirs.done, record, name+intake.DoneSuffix, true)
	}
	if isNameTaken(err) {
		err = o.dirs.done.Remove(record)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// recoverDoneRecords recovers from a crash or failure between D1 and D4.
func (o *Outbox) recoverDoneRecords(ctx context.Context) error {
	err := disk.Each(o.dirs.done, func(e disk.Entry) error {
		epoch, seq, name, ok := spool.CutFileName(e.Name)
		if !ok {
			return nil
		}
		claimed, err := o.isClaimed(spool.ID{Spool: o.id, Epoch: epoch, Seq: seq}, name)
		switch {
		case err != nil:
		case claimed:
			err = o.dirs.done.Remove(e.Name)
		default:
			err = o.undoDoneRecord(name, e.Name)
		}
		return errors.Join(err, ctx.Err())
	})
	return errors.Join(err, o.dirs.root.Sync(), o.dirs.done.Sync())
}

// isClaimed reports whether a file was claimed, that is, whether its content is in shared/ or in a
// queue.
func (o *Outbox) isClaimed(id spool.ID, name string) (bool, error) {
	isFile := func(d disk.Dir, name string) (bool, error) {
		st, err := d.Stat(name)
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		return err == nil && st.Mode.IsRegular(), err // a marker alone is not a claim
	}
	if is, err := isFile(o.dirs.shared, bodyName(id)); is || err != nil {
		return is, err
	}
	fixed := id
	fixed.Seq |= fixedBit
	for _, q := range append(o.Queues(), o.claiming.v1Queues...) {
		for _, id := range []spool.ID{id, fixed} {
			if is, err := isFile(q.dir, id.FileName(name)); is || err != nil {
				return is, err
			}
		}
	}
	return false, nil
}

// finishDoneRecords recovers the records that an earlier Pick left. The caller holds claiming.mu, so no
// record belongs to a claim in progress.
func (o *Outbox) finishDoneRecords(ctx context.Context) error {
	if !o.claiming.doneRecordsLeft {
		return nil
	}
	if err := o.recoverDoneRecords(ctx); err != nil {
		return err
	}
	o.claiming.doneRecordsLeft = false
	o.Rescan() // the restored .done files make their files ready
	return nil
}
