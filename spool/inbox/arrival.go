package inbox

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"

	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Begin starts to receive an item and discards any part that was kept of it. The caller owns the
// Staging and ends it with exactly one of Publish, PublishAll, Keep and Drop. Until then, other
// calls with the same idempotency key return ErrInFlight.
//
// Errors: *DeliveredError and *SettledError mean that there is nothing to do. ErrName, ErrIdempotencyKey,
// ErrTooLarge, ErrDigestConflict, ErrNameTaken and ErrUnwritable are final. ErrFull, ErrInFlight,
// ErrUnavailable and ErrIO can be retried. After Close, the error is ErrClosed.
func (in *Inbox) Begin(a spool.Arrival) (spool.Staging, error) {
	return in.receive(a, in.stageNew)
}

// Resume is like Begin but continues an item of which offset bytes were kept. It reads those bytes
// again to compute the digest.
//
// An *OffsetError gives the correct offset and leaves no upload in flight. The kept bytes are
// discarded, and Have is 0, if the arrival announces a different name, size or digest than before,
// or has no digest after a restart.
func (in *Inbox) Resume(a spool.Arrival, offset int64) (spool.Staging, error) {
	return in.receive(a, func(k itemKey, a spool.Arrival) (*staging, error) { return in.stageResumed(k, a, offset) })
}

// PublishAll is like Publish for several distinct Stagings of this inbox, and ends all of them.
// They share the syncs and the transaction. They fail independently, except that a failed shared
// sync rejects all of them, and except for [spool.Arrival.InOrder]. The results are in the order of
// the Stagings.
func (in *Inbox) PublishAll(all []spool.Staging) []spool.Result {
	out := make([]spool.Result, len(all))
	// Call begin on all stagings first, so that the deferred function ends all of them even after a
	// panic. Otherwise an item key could stay in flight forever.
	begun := make([]*staging, len(all)) // nil if the staging had already ended
	defer func() {
		for _, s := range begun {
			if s != nil {
				s.end()
			}
		}
	}()
	linkInOrder(all)
	in.tags.detectRunner()
	for i := range all {
		s := all[i].(*staging)
		out[i].Err = s.begin()
		if out[i].Err == nil {
			begun[i] = s
			s.result = make(chan spool.Result, 1)
		}
	}
	var complete []*staging
	for i, s := range begun {
		if s == nil {
			continue
		}
		s.rejection = s.finalize()
		if s.rejection == nil && s.isBehindRejected() {
			s.rejection = spool.ErrBehind
		}
		out[i].Err = s.rejection
		if s.rejection == nil {
			complete = append(complete, s)
		}
	}
	in.publisher.add(complete)
	for i, s := range begun {
		if s == nil {
			continue
		}
		if out[i].Err == nil {
			out[i] = <-s.result
		}
		if out[i].Err != nil {
			s.reject(out[i].Err)
		}
		if out[i].Err != nil && s.isOfRun() {
			out[i].Err = in.runs.recordRejection(s.claims.runPlan, out[i].Err)
		}
	}
	return out
}

// receive validates an arrival, acquires its item key for the caller and calls stage.
func (in *Inbox) receive(a spool.Arrival, stage func(itemKey, spool.Arrival) (*staging, error)) (spool.Staging, error) {
	if err := in.index.enter(); err != nil {
		return nil, err
	}
	defer in.index.leave()
	k, err := parseKey(a.Key)
	if err != nil {
		return nil, err
	}
	a.Key = spool.BareKey(a.Key)
	if k.kind == keyPlain {
		a.Key = k.stageName()
	}
	if a.Run != nil {
		a.Name = a.Run.Name.Restore(a.Name) // an outbox adds a suffix to a name that is in use there
		a.Run = new(in.cfg.runOf(k, a))
	}
	var claims *nameClaims
	if in.runs.handles(k, a) {
		claims = &nameClaims{runs: &in.runs, runPlan: in.runs.planOf(*a.Run)}
	}
	s, err := in.admitAndStage(k, a, claims, stage)
	if err == nil {
		return s, nil
	}
	if claims != nil {
		err = in.runs.recordRejection(claims.runPlan, err)
	}
	return nil, err
}

// admitAndStage is the second half of receive. claims is nil unless the item takes the steps of a run.
func (in *Inbox) admitAndStage(
	k itemKey, a spool.Arrival, claims *nameClaims, stage func(itemKey, spool.Arrival) (*staging, error),
) (*staging, error) {
	if err := in.layout.checkName(a); err != nil {
		return nil, err
	}
	if in.cfg.MaxFileBytes > 0 && a.Size > in.cfg.MaxFileBytes {
		return nil, fmt.Errorf("%w: %d bytes, the limit is %d", spool.ErrTooLarge, a.Size, in.cfg.MaxFileBytes)
	}
	// Acquire the item key before the lookup, so that any earlier upload of the item has finished.
	if err := in.index.acquire(k); err != nil {
		return nil, err
	}
	isOfRun := claims != nil
	if err := in.checkAdmissible(k, a, isOfRun); err != nil {
		in.index.release(k)
		return nil, err
	}
	a.PossibleDuplicate = a.PossibleDuplicate || in.mayHaveFromOtherSender(k, a)
	if err := in.beginUpload(k, a); err != nil {
		in.index.release(k)
		return nil, err
	}
	if isOfRun { // an upload that finds no space also shows that its outbox has further results
		in.runs.senders.addUploads(k.id().Spool, claims.key(), 1)
	}
	s, err := stage(k, a)
	if err != nil {
		if isOfRun {
			in.runs.senders.addUploads(k.id().Spool, claims.key(), -1)
		}
		in.counts.receiving.Add(-1)
		in.index.release(k)
		return nil, err
	}
	s.claims = claims
	return s, nil
}

// beginUpload counts an upload, unless Config.Admits rejects it. The upload counts until its file is one of the
// [Inbox.Arrivals], so that concurrent senders cannot exceed a limit.
func (in *Inbox) beginUpload(k itemKey, a spool.Arrival) error {
	others := int(in.counts.receiving.Add(1)) - 1
	if in.cfg.Admits == nil || a.IgnoresLimit || in.cfg.Admits(others, k.kind == keyItem) {
		return nil
	}
	in.counts.receiving.Add(-1)
	return spool.ErrAtLimit
}

// Receiving returns the number of uploads in flight.
func (in *Inbox) Receiving() int { return int(in.counts.receiving.Load()) }

// checkAdmissible returns an error if the item was already published or cannot have its name or size.
func (in *Inbox) checkAdmissible(k itemKey, a spool.Arrival, isOfRun bool) error {
	r, state, err := in.findScoped(k, a.Key)
	if r.key != k && state != rowSettled && !r.matches(a) {
		state = rowNone // a row without a scope, from another sender's file; see findScoped
	}
	switch {
	case err != nil:
		return err
	case state == rowSettled:
		return &spool.SettledError{ID: a.Key}
	case state != rowNone && !r.matches(a):
		return fmt.Errorf("%w: %s", spool.ErrDigestConflict, k)
	case state != rowNone: // PREPARED also means published, because the earlier upload has ended
		in.counts.duplicates.Add(1)
		return &spool.DeliveredError{Receipt: in.receiptOf(r, true)}
	}
	if err := in.dirs.checkSize(a.Size); err != nil {
		return err
	}
	name := in.layout.pathOf(a)
	if err := in.obstacles.check(name); err != nil {
		return err
	}
	if isOfRun {
		return in.runs.admit(k, a)
	}
	return in.obstacles.explain(name, in.checkTarget(name))
}

// checkTarget returns an error if the present entries of the inbox rule out a path.
func (in *Inbox) checkTarget(name string) error {
	if err := in.layout.checkWindowsPath(name); err != nil {
		return err
	}
	if !in.cfg.isMirror() && in.cfg.OnConflict != ConflictReject { // a conflict only changes the name
		return nil
	}
	if spool.IsDirectory(name) { // S6 detects a conflict, and there is no content to save
		return nil
	}
	st, err := in.dirs.root.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case errors.Is(err, spool.ErrUnsafe):
		return notADirectory(path.Dir(name))
	case err != nil:
		return in.dirs.nameError(err)
	case st.Mode.IsDir():
		return fmt.Errorf("%q: %w", name, spool.ErrDirectoryInTheWay)
	case in.cfg.OnConflict == ConflictReject:
		return fmt.Errorf("%w: %q", spool.ErrNameTaken, name)
	}
	return nil
}

// stageNew starts a new upload of an item that the caller owns.
func (in *Inbox) stageNew(k itemKey, a spool.Arrival) (*staging, error) {
	s := &staging{in: in, row: row{key: k}, arrival: a, hash: sha256.New(), syncfsFailures: in.syncer.syncfsFailures.Load()}
	if err := s.bookSpace(a.Size); err != nil {
		return nil, err
	}
	if err := s.create(); err != nil {
		s.close()
		in.health.uploads.record(k, err)
		return nil, err
	}
	if err := s.preallocate(); err != nil {
		in.health.uploads.record(k, err)
		return nil, errors.Join(err, s.drop())
	}
	return s, nil
}

// stageResumed opens the kept bytes of an item that the caller owns.
func (in *Inbox) stageResumed(k itemKey, a spool.Arrival, offset int64) (*staging, error) {
	p, ok := in.index.part(k)
	if ok && !p.continues(a) {
		if err := in.parts.remove(k); err != nil {
			return nil, diskError(err)
		}
		p = part{}
		ok = false
	}
	if offset != p.size {
		return nil, &spool.OffsetError{Have: p.size}
	}
	if !ok {
		return in.stageNew(k, a)
	}
	if p.unsynced {
		if err := in.parts.sync(k, false); err != nil {
			return nil, errors.Join(in.parts.remove(k), &spool.OffsetError{Have: 0})
		}
	}
	s := &staging{
		in:             in,
		row:            row{key: k},
		arrival:        a,
		hash:           sha256.New(),
		n:              p.size,
		resumed:        true,
		checked:        p.size,
		flushFrom:      p.size,
		syncfsFailures: in.syncer.syncfsFailures.Load(),
	}
	if err := s.bookSpace(a.Size - p.size); err != nil {
		return nil, err
	}
	if err := s.openKept(); err != nil {
		s.close()
		return nil, err
	}
	if err := s.preallocate(); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// findScoped is like find for an idempotency key that may have a scope (see spool.ScopedKey). bare
// is the same idempotency key without its scope. Versions up to 0.3.0 stored rows without scopes.
// If k has no row, findScoped falls back to such a row, so that a retry across an upgrade is still
// recognized.
func (in *Inbox) findScoped(k itemKey, bare string) (row, rowState, error) {
	r, state, err := in.find(k)
	if state != rowNone || err != nil {
		return r, state, err
	}
	if hasScope := k.kind == keyForeign && k != foreignKey(bare); !hasScope {
		return r, rowNone, nil
	}
	r, state, err = in.find(foreignKey(bare))
	if !r.ownerUnknown {
		return row{}, rowNone, err
	}
	return r, state, err
}

// find returns the row and state of an item. It skips the ledger if the index knows the state.
func (in *Inbox) find(k itemKey) (row, rowState, error) {
	if state, known := in.index.state(k); known {
		return row{}, state, nil
	}
	r, state, err := in.ledger.Load().find(k, in.cfg.seams.now())
	if errors.Is(err, bolterrors.ErrDatabaseNotOpen) {
		return r, state, fmt.Errorf("%w: the ledger is being reopened", spool.ErrUnavailable)
	}
	if err != nil {
		return r, state, fmt.Errorf("%w: %w", spool.ErrIO, err)
	}
	return r, state, nil
}

// Progress reports the state of the item with the given idempotency key: the number of kept bytes,
// its receipt, or that it is settled. Errors: ErrUnknown, ErrInFlight, ErrIdempotencyKey, ErrUnavailable,
// ErrIO, ErrClosed.
//
// Progress also starts the commit of pending watermarks. They are normally committed with the next
// file, but a sender that shuts down delivers its final watermarks with a progress request, and
// there may be no next file.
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
	in.publisher.flushWatermarks()
	r, state, err := in.findScoped(k, spool.BareKey(key))
	switch state {
	case rowSettled:
		return spool.Progress{Settled: true}, nil
	case rowPrepared, rowDelivered:
		receipt := in.receiptOf(r, true)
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

// Settle records a sender's watermarks without blocking. With the next group, the inbox drops the
// rows and parts of the items up to each watermark. From then on it returns *SettledError for them.
// Settle ignores watermarks of unknown epochs and watermarks below the current one.
func (in *Inbox) Settle(id spool.SpoolID, watermarks []spool.Watermark) {
	for _, w := range watermarks {
		in.index.addWatermark(epochKey{spool: id, epoch: w.Epoch}, w.Seq)
	}
}

// OutboxID returns the id under which the inbox records the files that a sender offers under an outbox id.
// That is the id itself for the name that first used it. Every other name gets an alias of its own, and can
// therefore neither settle, replace nor query the owner's files. Senders without credentials are not separated.
//
// If bind is set, the sender becomes the owner of an id that has none. The binding is committed with the next
// transaction, so OutboxID does not wait for the disk. It returns ErrUnavailable if the inbox was never open.
func (in *Inbox) OutboxID(id spool.SpoolID, from spool.Sender, bind bool) (spool.SpoolID, error) {
	sender := owner{name: ownerNameOf(from), node: from.Node}
	if sender.name == "" {
		return id, nil
	}
	if in.ledger.Load() == nil {
		return id, cmp.Or(in.index.unavailableErr(), spool.ErrUnavailable)
	}
	ownerName := in.owners.resolve(id, sender, bind)
	if ownerName == sender.name {
		return id, nil
	}
	if in.owners.isWarningDue(in.cfg.seams.now()) {
		in.log.Warn("a sender uses the outbox id of another sender; their files are recorded separately",
			"outbox_id", id, "sender", sender.name, "owner", ownerName,
			"remedy", "if the outbox was copied, give the sender a new outbox directory once its queues are empty; otherwise check both senders")
	}
	return aliasOf(id, sender.name), nil
}

// mayHaveFromOtherSender reports whether the inbox may have published an item while its outbox belonged to another
// name. Such an item is published again as a possible duplicate, because a receipt would reveal the other sender's
// outcome. Only the owner's watermarks count, so no other sender can turn the owner's new files into possible
// duplicates.
func (in *Inbox) mayHaveFromOtherSender(k itemKey, a spool.Arrival) bool {
	if k.kind != keyItem {
		return false
	}
	id := k.id()
	others := in.index.aliasesOf(id.Epoch)
	if isAlias(id.Spool) {
		others = append(others, a.StatedOutbox)
	}
	for _, other := range others {
		if other == id.Spool {
			continue
		}
		r, state, err := in.find(idKey(spool.ID{Spool: other, Epoch: id.Epoch, Seq: id.Seq}))
		hasRow := state == rowPrepared || state == rowDelivered
		isPublished := hasRow && r.matches(a)
		isSettledByOwner := state == rowSettled && !isAlias(other)
		if err != nil || isPublished || isSettledByOwner {
			return true
		}
	}
	return false
}
