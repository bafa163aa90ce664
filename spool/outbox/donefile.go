package outbox

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"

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

// doneRecords performs steps D1 to D4 for the claimer, whose mu guards it.
type doneRecords struct {
	enabled bool // the outbox is in DoneFile mode
	root    *disk.Tree
	dir     disk.Dir // done/
	finder  *intake.Finder
	log     *slog.Logger
	// shared and queues are the places in which recover looks for a claimed file.
	shared disk.Dir
	queues func() []*Queue

	leftOver bool // done/ holds records that must be recovered before the next claim
}

// doneRecordName is the name of the record of a file that is being claimed.
func (f *claim) doneRecordName() string { return f.id.FileName(f.Name) }

// take performs D1 and D2. It drops files from the batch whose .done file cannot be moved.
func (r *doneRecords) take(c *claimBatch) error {
	if !r.enabled {
		return nil
	}
	var taken []*claim
	for _, f := range c.files {
		if err := r.root.Rename(f.Name+intake.DoneSuffix, r.dir, f.doneRecordName()); err != nil {
			r.finder.ClaimFailed(f.File, err)
			continue
		}
		taken = append(taken, f)
	}
	c.files = taken
	err := errors.Join(r.dir.Sync(), r.root.Sync())
	if err != nil {
		for _, f := range taken {
			r.restore(f)
		}
		r.finder.Rescan() // the files are no longer observed
	}
	return err
}

// remove performs D3 and D4.
func (r *doneRecords) remove(claimed []*claim) error {
	if !r.enabled || len(claimed) == 0 {
		return nil
	}
	disk.Crash(disk.PointDoneFile)
	var errs []error
	for _, f := range claimed {
		errs = append(errs, disk.RemoveIfExists(r.dir, f.doneRecordName()))
	}
	return errors.Join(append(errs, r.dir.Sync())...)
}

// restore undoes take for one file, or leaves that to the next Pick.
func (r *doneRecords) restore(f *claim) {
	if !r.enabled {
		return
	}
	if err := r.undo(f.Name, f.doneRecordName()); err != nil {
		r.log.Warn("cannot restore a .done file, will retry; its file stays in the outbox until then", "item", f.Name, "err", err)
		r.leftOver = true
	}
}

// undo renames a record back to its .done file. If the name is blocked, it removes the
// record: either the producer has created an equivalent .done file, or the file's directory is
// gone.
func (r *doneRecords) undo(name, record string) error {
	err := r.root.Put(r.dir, record, name+intake.DoneSuffix, false)
	if disk.LacksRenameNew(err) {
		err = r.root.Put(r.dir, record, name+intake.DoneSuffix, true)
	}
	if isNameTaken(err) {
		err = r.dir.Remove(record)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// recover recovers from a crash or failure between D1 and D4.
func (r *doneRecords) recover(ctx context.Context) error {
	err := disk.Each(r.dir, func(e disk.Entry) error {
		epoch, seq, name, ok := spool.CutFileName(e.Name)
		if !ok {
			return nil
		}
		claimed, err := r.isClaimed(spool.ID{Epoch: epoch, Seq: seq}, name)
		switch {
		case err != nil:
		case claimed:
			err = r.dir.Remove(e.Name)
		default:
			err = r.undo(name, e.Name)
		}
		return errors.Join(err, ctx.Err())
	})
	return errors.Join(err, r.root.Sync(), r.dir.Sync())
}

// isClaimed reports whether a file was claimed, that is, whether its content is in shared/ or in a
// queue.
func (r *doneRecords) isClaimed(id spool.ID, name string) (bool, error) {
	isFile := func(d disk.Dir, name string) (bool, error) {
		st, err := d.Stat(name)
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		return err == nil && st.Mode.IsRegular(), err // a queue link alone is not a claim
	}
	if is, err := isFile(r.shared, bodyName(id)); is || err != nil {
		return is, err
	}
	fixed := id
	fixed.Seq |= fixedBit
	for _, q := range r.queues() {
		for _, id := range []spool.ID{id, fixed} {
			if is, err := isFile(q.dir, id.FileName(name)); is || err != nil {
				return is, err
			}
		}
	}
	return false, nil
}

// recoverLeftOver recovers the records that an earlier Pick left. No
// record belongs to a claim in progress.
func (r *doneRecords) recoverLeftOver(ctx context.Context) error {
	if !r.leftOver {
		return nil
	}
	if err := r.recover(ctx); err != nil {
		return err
	}
	r.leftOver = false
	r.finder.Rescan() // the restored .done files make their files ready
	return nil
}
