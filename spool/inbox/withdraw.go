package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A withdrawn file has been renamed from the inbox back to stage/, and keeps its DELIVERED row. The protocol and its
// crash table are in node/sending/delivery/balance/DESIGN.md.

// errJournal is returned when the consumer's journal cannot be read. No file has changed, so the inbox stays available.
var errJournal = errors.New("cannot determine which files the consumer has begun")

// Retries gives a worker access to the files that its consumer has begun and will try again.
type Retries struct {
	// Find returns the current path of such a file below the inbox, or "" for any other file. The consumer must begin the
	// next attempt by renaming that path.
	Find func(inbox disk.Dir, publishedAs string, id spool.TrackingID) string
	// Forget durably deletes the consumer's records of withdrawn files.
	Forget func(inbox disk.Dir, ids []spool.TrackingID) error
}

// withdrawalScope says which files a withdrawal takes, and how they are flagged.
type withdrawalScope struct {
	readsInPlace bool // see Inbox.Act
	takesRetries bool // also the files that wait in the consumer's journal
}

// Act applies a sender's action to the files that allow it, and returns the state of every file afterwards. The
// change is durable. readsInPlace says that the consumer may work on a file while the file is in the inbox.
//
// Errors: as for [Inbox.States], ErrInFlight, and errors.ErrUnsupported without [Config.Worker].
func (in *Inbox) Act(action spool.WorkerAction, keys []string, readsInPlace bool) ([]spool.Processing, error) {
	if err := in.enterAvailable(); err != nil {
		return nil, err
	}
	defer in.index.leave()
	if !in.cfg.Worker {
		return nil, fmt.Errorf("%w: the inbox is not a worker", errors.ErrUnsupported)
	}
	items, err := parseItemKeys(keys)
	if err != nil {
		return nil, err
	}
	switch action {
	case spool.WorkerWithdraw, spool.WorkerWithdrawRetries:
		scope := withdrawalScope{readsInPlace: readsInPlace, takesRetries: action == spool.WorkerWithdrawRetries}
		err = in.changeFiles(items, func(rows []row) error { return in.withdraw(rows, scope) })
	case spool.WorkerRestore:
		err = in.changeFiles(items, in.restore)
	case spool.WorkerRemove:
		err = in.changeFiles(items, func(rows []row) error { return in.removeUnread(rows, readsInPlace, in.cfg.Removed) })
	}
	if err != nil {
		return nil, err
	}
	states, err := in.exactStates(keys)
	isWithdrawal := action == spool.WorkerWithdraw || action == spool.WorkerWithdrawRetries
	if err == nil && isWithdrawal && in.cfg.HasOutput != nil {
		in.markOutputs(keys, states)
	}
	return states, err
}

// StatesWithOutputs is like [Inbox.Act] without an action, and also reports [spool.ProcessingOutputPending].
func (in *Inbox) StatesWithOutputs(keys []string) ([]spool.Processing, error) {
	if err := in.enterAvailable(); err != nil {
		return nil, err
	}
	defer in.index.leave()
	states, err := in.exactStates(keys)
	if err == nil && in.cfg.HasOutput != nil {
		in.markOutputs(keys, states)
	}
	return states, err
}

// markOutputs distinguishes the pending files that have succeeded, so that their sender does not repeat them elsewhere.
func (in *Inbox) markOutputs(keys []string, states []spool.Processing) {
	for i, key := range keys {
		k, _ := parseKey(key) // exactStates has checked it
		if states[i].State == spool.ProcessingPending && in.cfg.HasOutput(in.dirs.root, k.trackingID()) {
			states[i].State = spool.ProcessingOutputPending
		}
	}
}

// parseItemKeys returns the distinct keys of files from outboxes. Other files cannot be withdrawn, because their rows expire.
func parseItemKeys(keys []string) (items []itemKey, err error) {
	for _, key := range keys {
		k, err := parseKey(key)
		if err != nil {
			return nil, err
		}
		if k.kind == keyItem && !slices.Contains(items, k) {
			items = append(items, k)
		}
	}
	return items, nil
}

// changeFiles calls change with the rows of the published items among keys. Meanwhile no file is published, no state is
// read, and no upload uses the items' stage files. After a disk error, the inbox recovers before it responds again.
func (in *Inbox) changeFiles(keys []itemKey, change func([]row) error) error {
	in.withdrawals.moving.Lock()
	defer in.withdrawals.moving.Unlock()
	var refusal error
	err := in.publisher.runBetweenGroups(func() error {
		for _, k := range keys {
			refusal = in.index.acquire(k)
			if refusal != nil {
				return nil
			}
			defer in.index.release(k)
		}
		if err := in.publisher.commit(nil); err != nil { // recovery would publish the stage file of a PREPARED row
			return err
		}
		var rows []row
		for _, k := range keys {
			r, state, err := in.find(k)
			if err != nil {
				return err
			}
			if state == rowDelivered {
				rows = append(rows, r)
			}
		}
		err := change(rows)
		if errors.Is(err, errJournal) {
			refusal = err
			return nil
		}
		return err
	})
	return errors.Join(err, refusal)
}

// withdraw takes the files among rows that wait for the consumer out of its reach, and renews the earlier withdrawals.
func (in *Inbox) withdraw(rows []row, scope withdrawalScope) error {
	files := make([]Taken, len(rows))
	for i, r := range rows {
		files[i] = Taken{Path: r.publishedAs, ID: r.key.trackingID()}
	}
	records, err := in.readJournal(files)
	if err != nil {
		return fmt.Errorf("%w: %w", errJournal, err)
	}
	var paths []string
	var begun []spool.TrackingID
	for i, r := range rows {
		wasBegun := records[i].State != spool.ProcessingDone
		state, isWithdrawn := in.withdrawals.stateOf(r.key)
		if isWithdrawn {
			in.withdrawals.put(r, state, in.cfg.seams.now())
		} else if path := in.locate(r, wasBegun, scope); path != "" {
			isWithdrawn, err = in.withdrawOne(r, path, wasBegun || scope.readsInPlace)
			if err != nil {
				return err
			}
			if isWithdrawn {
				paths = append(paths, path)
			}
		}
		if isWithdrawn && wasBegun {
			begun = append(begun, files[i].ID)
		}
	}
	if err := in.syncWithdrawals(paths); err != nil {
		return err
	}
	in.forgetRetries(begun)
	return nil
}

// locate returns the path from which a file may be withdrawn, or "" if the file stays. wasBegun says that the consumer
// has a record of the file.
func (in *Inbox) locate(r row, wasBegun bool, scope withdrawalScope) string {
	if !wasBegun {
		return r.publishedAs
	}
	if in.cfg.Retries.Find == nil {
		return ""
	}
	path := in.cfg.Retries.Find(in.dirs.root, r.publishedAs, r.key.trackingID())
	if isPutBack := path == r.publishedAs; isPutBack || scope.takesRetries {
		return path
	}
	return ""
}

// syncWithdrawals makes the renames from these paths to stage/ durable.
func (in *Inbox) syncWithdrawals(paths []string) error {
	if len(paths) == 0 {
		return nil
	}
	if err := in.dirs.stage.Sync(); err != nil {
		return err
	}
	return disk.SyncRemovals(in.dirs.root.Dir, paths)
}

// forgetRetries must follow syncWithdrawals. A file that a power cut returned to the journal would look processed without
// its record.
func (in *Inbox) forgetRetries(ids []spool.TrackingID) {
	if len(ids) == 0 || in.cfg.Retries.Forget == nil {
		return
	}
	if err := in.cfg.Retries.Forget(in.dirs.root, ids); err != nil {
		in.log.Warn("cannot remove the notes of withdrawn files, so `each` may log them as discarded", "files", len(ids), "err", err)
	}
}

// withdrawOne renames a file to stage/ if it is still at path. The rename decides the race with the consumer.
func (in *Inbox) withdrawOne(r row, path string, mayBeRead bool) (isWithdrawn bool, err error) {
	tag, err := in.tags.tagAt(in.dirs.root, path, r.publishedAs)
	if err != nil || spool.TrackingIDOf(tag) != r.key.trackingID() {
		return false, err
	}
	name := r.key.stageName()
	if err := in.dirs.root.Rename(path, in.dirs.stage, name); err != nil {
		if _, statErr := in.dirs.stage.Stat(name); !errors.Is(statErr, fs.ErrNotExist) {
			return false, err
		}
		if !errors.Is(err, fs.ErrNotExist) {
			in.log.Warn("cannot withdraw a file, so it stays with this worker", "name", r.publishedAs, "err", err)
		}
		return false, nil
	}
	// The consumer may have taken the file and returned another of the same name.
	if moved, _ := in.tags.tagAt(in.dirs.stage, name, r.publishedAs); moved != tag {
		return false, in.dirs.root.Put(in.dirs.stage, name, r.publishedAs, false)
	}
	state := spool.ProcessingWithdrawn
	if mayBeRead || spool.PossibleDuplicate(tag) {
		state = spool.ProcessingWithdrawnInDoubt
	}
	in.withdrawals.put(r, state, in.cfg.seams.now())
	if wasUnread := path == r.publishedAs; wasUnread {
		in.counts.withdrawn.Add(1)
	}
	_ = in.withStageFile(r, in.flagAsDuplicate) // for a recovery without the option worker; restoreOne repeats it
	return true, nil
}

func (in *Inbox) withStageFile(r row, use func(disk.File) error) error {
	f, err := in.dirs.stage.Open(r.key.stageName())
	if err != nil {
		return err
	}
	return errors.Join(use(f), f.Close())
}

// flagAsDuplicate flags a file as a possible duplicate.
func (in *Inbox) flagAsDuplicate(f disk.File) error {
	tag := f.Tag()
	if spool.PossibleDuplicate(tag) {
		return nil
	}
	err := f.SetTag(tag + spool.DuplicateTag)
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	// Even the owner needs write permission to set a tag.
	if err := f.SetOwner(in.cfg.FileMode|0o200, -1); err != nil {
		return err
	}
	return errors.Join(f.SetTag(tag+spool.DuplicateTag), f.SetOwner(in.cfg.FileMode, -1))
}

// restore returns the withdrawn files among rows to the inbox. A file that cannot return yet stays withdrawn, for
// example because another program has used its name.
func (in *Inbox) restore(rows []row) error {
	for _, r := range rows {
		if _, isWithdrawn := in.withdrawals.stateOf(r.key); !isWithdrawn {
			continue
		}
		if err := in.restoreOne(r); err != nil {
			return err
		}
	}
	return in.dirs.root.Sync()
}

func (in *Inbox) restoreOne(r row) error {
	name := r.key.stageName()
	flagErr := in.withStageFile(r, func(f disk.File) error { return errors.Join(in.flagAsDuplicate(f), f.Sync()) })
	switch {
	case errors.Is(flagErr, fs.ErrNotExist): // its sender must deliver it again
		if err := in.publisher.write(ledgerWrite{forget: []itemKey{r.key}}); err != nil {
			return err
		}
	case flagErr != nil:
		in.withdrawals.postpone(r, flagErr)
		return nil
	default:
		if err := in.dirs.root.Put(in.dirs.stage, name, r.publishedAs, false); err != nil {
			in.withdrawals.postpone(r, err)
			return nil
		}
		in.counts.withdrawn.Add(-1)
		in.withdrawals.releaseName(r.publishedAs, r.key)
	}
	in.withdrawals.delete(r.key)
	return nil
}

// Unrestored returns "NAME: REASON" for each withdrawn file that cannot return to the inbox, sorted. [Inbox.Follow] keeps
// trying. It never waits for the disk.
func (in *Inbox) Unrestored() []string { return in.withdrawals.failures() }

// restoreOverdue restores the files whose senders have not completed their moves.
func (in *Inbox) restoreOverdue() {
	now := in.cfg.seams.now()
	in.expireReservations(now)
	keys := in.withdrawals.overdue(now)
	if len(keys) == 0 {
		return
	}
	_ = in.changeFiles(keys, in.restore) // Err reports a failure, and the next call tries again
	if restored := len(keys) - len(in.withdrawals.overdue(now)); restored > 0 {
		in.log.Warn("withdrawn files have returned to the inbox as possible duplicates, because their sender has not completed their move", "files", restored)
	}
}

// removeUnread deletes the files among rows that are withdrawn or can be. The rows go first, because a row without a
// file means that the file is processed. report may be nil.
func (in *Inbox) removeUnread(rows []row, readsInPlace bool, report func([]Publication)) error {
	if err := in.withdraw(rows, withdrawalScope{readsInPlace: readsInPlace, takesRetries: true}); err != nil {
		return err
	}
	var keys []itemKey
	var removed []Publication
	for _, r := range rows {
		if _, isWithdrawn := in.withdrawals.stateOf(r.key); isWithdrawn {
			keys = append(keys, r.key)
			removed = append(removed, r.publication())
		}
	}
	if len(keys) == 0 {
		return nil
	}
	if readsInPlace {
		if err := in.storeReservations(removed); err != nil {
			return err
		}
	}
	if err := in.publisher.deleteRows(keys); err != nil {
		return err
	}
	for i, k := range keys {
		in.withdrawals.delete(k)
		if !readsInPlace {
			in.withdrawals.releaseName(removed[i].PublishedAs, k)
		}
	}
	if report != nil {
		report(removed)
	}
	for _, k := range keys {
		if err := in.parts.remove(k); err != nil {
			return err
		}
	}
	return nil
}

// pruneWithdrawals ends the withdrawals of the files whose rows were deleted before or during a recovery.
func (in *Inbox) pruneWithdrawals() error {
	for _, k := range in.withdrawals.keys() {
		_, state, err := in.find(k)
		if err != nil {
			return err
		}
		if state != rowDelivered {
			in.withdrawals.delete(k)
		}
	}
	return nil
}

// Discard durably deletes and forgets the named files that are unread, withdrawn or await a retry, because their
// sender has cancelled them. It needs no [Config.Worker]. See [Inbox.Act] for readsInPlace.
//
// Errors: as for [Inbox.States], and ErrInFlight.
func (in *Inbox) Discard(keys []string, readsInPlace bool) error {
	if err := in.enterAvailable(); err != nil {
		return err
	}
	defer in.index.leave()
	if !in.cfg.AcknowledgeProcessed {
		return fmt.Errorf("%w: the inbox does not acknowledge processed files", errors.ErrUnsupported)
	}
	items, err := parseItemKeys(keys)
	if err != nil {
		return err
	}
	return in.changeFiles(items, func(rows []row) error { return in.removeUnread(rows, readsInPlace, in.cfg.Discarded) })
}

// TrackingIDs returns the tracking id that a file with each idempotency key has. It reads no ledger, so it also works
// after a watermark has passed the file. Errors: ErrIdempotencyKey.
func TrackingIDs(keys []string) ([]spool.TrackingID, error) {
	ids := make([]spool.TrackingID, len(keys))
	for i, key := range keys {
		k, err := parseKey(key)
		if err != nil {
			return nil, err
		}
		ids[i] = k.trackingID()
	}
	return ids, nil
}
