package inbox

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// recover brings inbox, stage/ and ledger to a state without doubt, at the
// start and after a failure. Keys that are under way are left to their owners,
// but for those that have a PREPARED row.
//
//  1. Remove the spare and its row, which the ledger has by now if it counts. Sync stage/,
//     the inbox, and the directories in it that files were on their way to: what is seen next is
//     what a power cut leaves.
//  2. A PREPARED row whose stage file is there: S6 did not happen. Rename.
//  3. A PREPARED row without: it was published, since only S6 removes a
//     prepared stage file. The inbox is not looked at; its reader may have
//     taken the file. Without all of stage/ nobody can say, and the item comes again.
//  4. Sync the inbox, then note both as DELIVERED.
//  5. Stage files without a row: keep, remove or set aside.
//
// A rename that fails, for want of space say, is no reason not to start: the
// row goes, and the sender, who has had no answer, sends the item again.
//
// published are the rows of steps 2 and 3.
func (in *Inbox) recover(ctx context.Context, noStage bool) (published map[itemKey]row, err error) {
	published, err = in.ledger.Load().prepared()
	if err != nil {
		return nil, err
	}
	for _, r := range published {
		in.dirs.root.Doubt(r.publishedAs)
	}
	if err := errors.Join(in.publisher.dropSpare(), in.dirs.root.Sync()); err != nil {
		return nil, err
	}
	epochs, sweeps, err := in.ledger.Load().epochs()
	if err != nil {
		return nil, err
	}
	in.index.load(epochs)
	in.publisher.sweeps = sweeps
	var w ledgerWrite
	if noStage && len(published) > 0 {
		in.log.Warn("stage/ was gone, and files on their way with it: they are published when they are sent again", "files", len(published))
		w.undo = slices.Collect(maps.Keys(published))
		clear(published)
	}
	staged, err := in.sortStage(ctx, published, &w)
	if err != nil {
		return nil, err
	}
	done, failed, err := in.rename(newNames(in), staged, func() { disk.Crash(disk.PointRecovered) })
	if err != nil {
		return nil, err
	}
	if len(done) > 0 {
		disk.Crash(disk.PointRecovered)
		if err := in.dirs.root.Sync(); err != nil {
			return nil, err
		}
	}
	for _, s := range done {
		in.published(s.row)
		published[s.row.key] = s.row
	}
	told := make([]Publication, 0, len(published))
	for _, r := range published {
		w.delivered = append(w.delivered, r)
		told = append(told, Publication{Receipt: r.receipt(false), At: in.cfg.seams.now()})
	}
	in.cfg.Published(told)
	for _, s := range failed {
		in.log.Warn("file can't be published now, and has to be sent again", "item", s.row.key.String(), "err", s.refusal)
		w.undo = append(w.undo, s.row.key)
	}
	if err := in.write(w); err != nil {
		in.publisher.published = w.delivered
		return nil, err
	}
	in.publisher.published = nil
	for _, s := range failed {
		_, state, err := in.find(s.row.key)
		if err == nil && state == rowNone && !in.index.isUnderWay(s.row.key) {
			err = in.keepOrRemove(s.row.key)
		}
		if err != nil {
			return nil, err
		}
	}
	return published, nil
}

// sortStage looks at all that lies in stage/. It returns the items that are to be renamed,
// and takes them out of prepared; parts that can be gone on with stay, other parts go, and
// what is not ours is set aside.
func (in *Inbox) sortStage(ctx context.Context, prepared map[itemKey]row, w *ledgerWrite) (staged []*staging, err error) {
	err = disk.Each(in.dirs.stage, func(e disk.Entry) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		if e.Name == probeName {
			return disk.RemoveIfThere(in.dirs.stage, e.Name)
		}
		k, ours := parseStageName(e.Name)
		st, err := in.dirs.stage.Stat(e.Name)
		if errors.Is(err, fs.ErrNotExist) { // its owner has dropped it
			return nil
		}
		if err != nil {
			return err
		}
		r, isPrepared := prepared[k]
		delete(prepared, k)
		why := ""
		switch {
		case !ours || !st.Mode.IsRegular():
			why = "it is not a file that an inbox puts here"
		case isPrepared && st.Size != r.size:
			why = fmt.Sprintf("it was synced with %d bytes, but has %d", r.size, st.Size)
		case isPrepared:
			staged = append(staged, &staging{row: r})
			return nil
		case in.index.isUnderWay(k):
			return nil
		}
		if isPrepared {
			w.undo = append(w.undo, k)
		}
		if why != "" {
			return in.setAside(in.dirs.stage, e.Name, why)
		}
		r, state, err := in.find(k)
		switch {
		case err != nil:
			return err
		case state == rowSettled:
			return in.removeStage(k)
		case state == rowDelivered && st.Size == r.size && in.isWhole(r):
			in.log.Error("disk lost the name of a published file; it is published again", "item", k.String())
			staged = append(staged, &staging{row: r})
			return nil
		}
		return in.keepOrRemove(k)
	})
	return staged, err
}

// isWhole reports whether the stage file of a row has its digest.
func (in *Inbox) isWhole(r row) bool {
	f, err := in.dirs.stage.Open(r.key.stageName())
	if err != nil {
		return false
	}
	h := sha256.New()
	err = readKept(f, r.size, h)
	return errors.Join(err, f.Close()) == nil && spool.Digest(h.Sum(nil)) == r.digest
}

// keepOrRemove decides on a part of an upload that was cut.
func (in *Inbox) keepOrRemove(k itemKey) error {
	if _, known := in.index.part(k); known {
		return nil
	}
	name := k.stageName()
	st, err := in.dirs.stage.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if k.kind == keyPlain || in.index.isLeftover(k) || st.Size < in.cfg.seams.resumeFrom || in.isOld(st) {
		return in.removeStage(k)
	}
	// An offset counts bytes on stable storage. A file that can't be synced is
	// not one to go on with.
	f, err := in.dirs.stage.Append(name)
	if errors.Is(err, fs.ErrPermission) { // it was whole, and has its mode
		return in.removeStage(k)
	}
	if err != nil {
		return err
	}
	if st.Used > st.Size+largeFile { // reserved for the rest; a resume reserves it again
		err = f.Truncate(st.Size)
	}
	// The previous process may have died after a failed sync. Linux then keeps the lost bytes in its
	// cache, and this sync succeeds. After the eviction, a resume computes the digest from the disk.
	if err := errors.Join(err, f.Sync(), f.Close(), evict(in.dirs.stage, name)); err != nil {
		in.log.Warn("part of an upload is dropped", "item", k.String(), "err", err)
		return in.removeStage(k)
	}
	in.index.keep(k, part{size: st.Size})
	return nil
}
