package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Begin starts to receive an item. On success the caller owns the Staging and
// ends it with exactly one of Publish, PublishAll, Keep and Drop; until then the same key
// is answered ErrUnderWay. A part that was kept of the item is discarded.
//
// Errors: *DeliveredError and *SettledError when there is nothing to do;
// ErrName, ErrKey, ErrTooLarge, ErrDigestConflict and ErrNameTaken are final;
// ErrFull, ErrUnderWay, ErrUnavailable and ErrIO are worth another try; ErrClosed.
func (in *Inbox) Begin(a spool.Arrival) (spool.Staging, error) {
	return in.receive(a, in.stageNew)
}

// Resume goes on with an item of which offset bytes were kept. It reads them
// again, for the digest. Everything else is as with Begin.
//
// *OffsetError says where to go on instead; after it nothing is under way. The
// kept bytes are given up, and Have is 0, when the arrival announces another
// name, size or digest than the first time, or no digest after a restart.
func (in *Inbox) Resume(a spool.Arrival, offset int64) (spool.Staging, error) {
	return in.receive(a, func(k itemKey, a spool.Arrival) (*staging, error) { return in.stageKept(k, a, offset) })
}

// receive checks an arrival, makes the caller the owner of its key and calls stage.
func (in *Inbox) receive(a spool.Arrival, stage func(itemKey, spool.Arrival) (*staging, error)) (spool.Staging, error) {
	if err := in.index.enter(); err != nil {
		return nil, err
	}
	defer in.index.leave()
	check := spool.CheckName
	if in.cfg.Subdirectories {
		check = spool.CheckPath
	}
	if err := check(a.Name); err != nil {
		return nil, err
	}
	if in.cfg.MaxFileBytes > 0 && a.Size > in.cfg.MaxFileBytes {
		return nil, fmt.Errorf("%w: %d bytes, at most %d are taken", spool.ErrTooLarge, a.Size, in.cfg.MaxFileBytes)
	}
	k, err := parseKey(a.Key)
	if err != nil {
		return nil, err
	}
	a.Key = spool.BareKey(a.Key)
	if k.kind == keyPlain {
		a.Key = k.stageName()
	}
	// First own the key, then look: whoever published it meanwhile is done.
	if err := in.index.acquire(k); err != nil {
		return nil, err
	}
	var s *staging
	if err = in.known(k, a); err == nil {
		s, err = stage(k, a)
	}
	if err != nil {
		in.index.release(k)
		return nil, err
	}
	return s, nil
}

// known returns an error when the item needs no bytes or can't have its name.
func (in *Inbox) known(k itemKey, a spool.Arrival) error {
	r, state, err := in.findScoped(k, a.Key)
	if r.key != k && state != rowSettled && !r.agrees(a) {
		state = rowNone // another sender used the key before keys had scopes
	}
	switch {
	case err != nil:
		return err
	case state == rowSettled:
		return &spool.SettledError{ID: a.Key}
	case state != rowNone && !r.agrees(a):
		return fmt.Errorf("%w: %s", spool.ErrDigestConflict, k)
	case state != rowNone: // PREPARED is published, too: its owner is done
		in.counts.duplicates.Add(1)
		return &spool.DeliveredError{Receipt: r.receipt(true)}
	case in.cfg.OnConflict == ConflictSuffix:
		return nil
	}
	st, err := in.dirs.root.Stat(a.Name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case errors.Is(err, spool.ErrUnsafe):
		return notADirectory(path.Dir(a.Name))
	case err != nil:
		return fmt.Errorf("%w: %w", spool.ErrIO, err)
	case in.cfg.OnConflict == ConflictReject || st.Mode.IsDir():
		return fmt.Errorf("%w: %q", spool.ErrNameTaken, a.Name)
	}
	return nil
}

// findScoped is find for a key that may have a scope. It falls back to a row that a release without
// scopes wrote for the bare key, so that a retry across an upgrade is still recognized.
func (in *Inbox) findScoped(k itemKey, bare string) (row, rowState, error) {
	r, state, err := in.find(k)
	if state != rowNone || err != nil || k.kind != keyForeign || k == foreignKey(bare) {
		return r, state, err
	}
	if r, state, err = in.find(foreignKey(bare)); !r.ownerUnknown {
		return row{}, rowNone, err
	}
	return r, state, err
}

// find tells what the ledger knows of a key, and does not ask it in vain.
func (in *Inbox) find(k itemKey) (row, rowState, error) {
	if state, known := in.index.state(k); known {
		return row{}, state, nil
	}
	r, state, err := in.ledger.Load().find(k, in.cfg.seams.now())
	if errors.Is(err, bolterrors.ErrDatabaseNotOpen) {
		return r, state, fmt.Errorf("%w: its ledger is being opened again", spool.ErrUnavailable)
	}
	if err != nil {
		return r, state, fmt.Errorf("%w: %w", spool.ErrIO, err)
	}
	return r, state, nil
}

// Progress tells what is known of a key: how many bytes are kept, or the
// receipt, or that it is settled. Errors: ErrUnknown, ErrUnderWay, ErrKey,
// ErrUnavailable, ErrIO, ErrClosed.
//
// Progress also starts the commit of pending watermarks. A sender delivers its final
// watermarks with a progress request, and no file may follow to carry them into the ledger.
func (in *Inbox) Progress(key string) (spool.Progress, error) {
	if err := in.index.enter(); err != nil {
		return spool.Progress{}, err
	}
	defer in.index.leave()
	k, err := parseKey(key)
	if err != nil {
		return spool.Progress{}, err
	}
	if err := in.index.acquire(k); err != nil {
		return spool.Progress{}, err
	}
	defer in.index.release(k)
	in.publisher.flushMarks()
	r, state, err := in.findScoped(k, spool.BareKey(key))
	switch state {
	case rowSettled:
		return spool.Progress{Settled: true}, nil
	case rowPrepared, rowDelivered:
		receipt := r.receipt(true)
		return spool.Progress{Offset: r.size, Size: r.size, Receipt: &receipt}, nil
	}
	if err != nil {
		return spool.Progress{}, err
	}
	p, ok := in.index.part(k)
	if !ok {
		return spool.Progress{}, fmt.Errorf("%w: %s", spool.ErrUnknown, k)
	}
	size := int64(-1)
	if p.announced != nil {
		size = p.announced.Size
	}
	return spool.Progress{Offset: p.size, Size: size}, nil
}

// Settle notes what the sender says is over. The ledger drops the rows of
// items up to each mark with the next group and answers for them with
// *SettledError from then on, and the kept parts of such items go. Marks of
// epochs of which nothing is known here are ignored, as are marks lower than a
// known one. Settle does not wait.
func (in *Inbox) Settle(id spool.SpoolID, marks []spool.Mark) {
	for _, m := range marks {
		in.index.acknowledge(epochKey{spool: id, epoch: m.Epoch}, m.Seq)
	}
}
