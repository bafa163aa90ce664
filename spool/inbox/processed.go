package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"time"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Taken is a published file that is no longer in the inbox.
type Taken struct {
	Path string // the path under which the file was published
	ID   spool.TrackingID
	// Arrived is when the file was published. It is zero for a file that version 0.12.0 or earlier has published.
	Arrived time.Time
}

// Journal returns the state of each taken file according to the records of the consumer. The result has
// the order of files. It is [spool.ProcessingDone] for a file of which the consumer has no record, with NeedsRefill
// if the consumer records every file that it finishes. A final state must survive a power cut.
type Journal func(inbox disk.Dir, files []Taken) ([]spool.Processing, error)

// AcknowledgesProcessed reports whether senders should retain their files until they are processed.
func (in *Inbox) AcknowledgesProcessed() bool { return in.cfg.AcknowledgeProcessed }

// States returns the state of each file, in the order of the idempotency keys. It syncs the directories of
// the files whose state is final, and forgets the files of which the consumer needs a refill.
//
// A file moves from stage/ to the inbox and from there into the consumer's journal. States looks in the
// same order, so it cannot miss a file that moves meanwhile.
//
// Errors: ErrIdempotencyKey, ErrUnavailable, ErrIO and ErrClosed, and errors.ErrUnsupported without
// [Config.AcknowledgeProcessed].
func (in *Inbox) States(keys []string) ([]spool.Processing, error) {
	in.recalling.RLock() // before the next check, because a failed recall makes the inbox unavailable
	defer in.recalling.RUnlock()
	if err := in.enterAvailable(); err != nil {
		return nil, err
	}
	defer in.index.leave()
	if !in.cfg.AcknowledgeProcessed {
		return nil, fmt.Errorf("%w: the inbox does not acknowledge processed files", errors.ErrUnsupported)
	}
	states := make([]spool.Processing, len(keys))
	var rows []row
	var rowAt []int // the index in keys of each row
	for i, key := range keys {
		r, state, err := in.findPublished(key)
		if err != nil {
			return nil, err
		}
		states[i].State = spool.ProcessingUnknown
		if state != rowNone && state != rowSettled {
			rows = append(rows, r)
			rowAt = append(rowAt, i)
		}
	}
	known, err := in.statesOf(rows)
	// A directory that was deleted or replaced has lost its files without processing them.
	if err := in.checkPath(); err != nil {
		return nil, fmt.Errorf("%w: %w", spool.ErrUnavailable, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", spool.ErrIO, err)
	}
	var refills []itemKey
	var removed []string
	for j, i := range rowAt {
		if !known[j].NeedsRefill { // otherwise the state stays unknown
			states[i] = known[j]
			continue
		}
		refills = append(refills, rows[j].key)
		if known[j].State == spool.ProcessingDone {
			removed = append(removed, rows[j].publishedAs)
		}
	}
	in.warnOfRemoved(removed)
	if len(refills) > 0 {
		if err := in.publisher.forgetKeys(refills); err != nil {
			return nil, err
		}
	}
	return states, nil
}

const (
	warningRemoved = "unfinished files were removed from the inbox, so their senders deliver them again; " +
		"cancel unwanted jobs at their sender; if another program has replaced `each`, run `each` for this inbox with --stop"
	// removedWarningTime is how long the warning lasts after the last such file.
	removedWarningTime = 15 * time.Minute
)

// warnOfRemoved reports the files that have left the inbox without a record of their consumer. Another consumer would
// otherwise get the same files for ever, without a visible cause. The runner of `work` has no successor, and itself
// deletes the jobs that their sender has taken back.
func (in *Inbox) warnOfRemoved(paths []string) {
	if len(paths) == 0 || in.cfg.JournalIsProof {
		return
	}
	in.health.removedAt.Store(new(in.cfg.seams.now()))
	in.log.Warn(warningRemoved, "files", len(paths), "example", paths[0])
}

// statesOf returns the state of each published file. A final state is durable: consumers seldom sync the
// inbox, and a power cut would otherwise bring back a file that its sender has released.
func (in *Inbox) statesOf(rows []row) ([]spool.Processing, error) {
	states := make([]spool.Processing, len(rows))
	var taken []Taken
	var takenAt []int // the index in rows of each taken file
	for i, r := range rows {
		if r.isSuperseded { // see singles.go
			states[i].State = spool.ProcessingDone
			continue
		}
		file := Taken{Path: r.publishedAs, ID: r.key.trackingID(), Arrived: r.provenance.At}
		unread, err := in.isUnread(file)
		if err != nil {
			return nil, err
		}
		states[i].State = spool.ProcessingPending
		if !unread {
			taken = append(taken, file)
			takenAt = append(takenAt, i)
		}
	}
	outcomes, err := in.readJournal(taken)
	if err != nil {
		return nil, err
	}
	var finished []string
	for j, i := range takenAt {
		states[i] = outcomes[j]
		if outcomes[j].State.Final() {
			finished = append(finished, taken[j].Path)
		}
	}
	if err := disk.SyncRemovals(in.dirs.root.Dir, finished); err != nil {
		return nil, err
	}
	return states, nil
}

// Knows reports whether the inbox has published the file with the given idempotency key, or has a
// watermark for it. Errors: ErrIdempotencyKey, ErrUnavailable, ErrIO, ErrClosed.
func (in *Inbox) Knows(key string) (bool, error) {
	if err := in.enterAvailable(); err != nil {
		return false, err
	}
	defer in.index.leave()
	_, state, err := in.findPublished(key)
	return state != rowNone, err
}

// CountRetained counts the files that an outbox of another node has sent and not settled, and thus still has. It reads
// the whole ledger, so pass all ids in one call. Without ownNodeID, the outboxes of every node count.
func (in *Inbox) CountRetained(ids []spool.TrackingID, ownNodeID string) (files int, _ error) {
	if err := in.enterAvailable(); err != nil {
		return 0, err
	}
	defer in.index.leave()
	keys, err := in.ledger.Load().keysOf(ids)
	if err != nil {
		return 0, err
	}
	isRetained := map[spool.TrackingID]bool{}
	for _, k := range keys {
		r, state, err := in.find(k)
		if err != nil {
			return 0, err
		}
		isUnsettled := state == rowPrepared || state == rowDelivered
		isOwn := ownNodeID != "" && strings.HasSuffix(r.provenance.Hops, ownNodeID)
		isRetained[k.trackingID()] = k.kind == keyItem && isUnsettled && !isOwn
	}
	for _, id := range ids {
		if isRetained[id] {
			files++
		}
	}
	return files, nil
}

// Forget durably deletes the ledger's record of published files that their consumer has lost. Their state
// becomes [spool.ProcessingUnknown], so senders that retain them deliver them again. Forget ignores an id
// without a record. It reads the whole ledger, so pass all ids in one call.
//
// Errors: ErrUnavailable, ErrIO, ErrClosed.
func (in *Inbox) Forget(ids []spool.TrackingID) error {
	if err := in.enterAvailable(); err != nil {
		return err
	}
	defer in.index.leave()
	keys, err := in.ledger.Load().keysOf(ids)
	if err != nil {
		return fmt.Errorf("%w: %w", spool.ErrIO, err)
	}
	return in.publisher.forgetKeys(keys)
}

// enterAvailable is like index.enter, but also fails while the inbox rejects files.
func (in *Inbox) enterAvailable() error {
	if err := in.index.unavailableErr(); err != nil {
		return err
	}
	return in.index.enter()
}

// findPublished is like findScoped for a caller that does not own the item key. If it returns a row, the
// file has been renamed into the inbox under the row's name.
func (in *Inbox) findPublished(key string) (row, rowState, error) {
	k, err := parseKey(key)
	if err != nil {
		return row{}, rowNone, err
	}
	r, state, err := in.findScoped(k, spool.BareKey(key))
	if state != rowPrepared {
		return r, state, err
	}
	// The file may still be in stage/, and may get another name or be rejected. Between two groups,
	// however, every PREPARED row of an available inbox belongs to a published file. Acquiring the
	// item key instead of waiting would make a concurrent upload fail.
	in.publisher.workMu.Lock()
	defer in.publisher.workMu.Unlock()
	if err := in.index.unavailableErr(); err != nil {
		return row{}, rowNone, err
	}
	return in.findScoped(k, spool.BareKey(key))
}

// isUnread reports whether a published file may still be at its path. It returns false only if the path
// does not exist or is known to lead to something else.
func (in *Inbox) isUnread(file Taken) (bool, error) {
	st, err := in.dirs.root.Stat(file.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case errors.Is(err, spool.ErrUnsafe):
		return !in.isAtOrBelowFile(path.Dir(file.Path)), nil // a symbolic link may lead to the file
	case err != nil:
		return false, err
	case st.Mode.IsDir():
		return false, nil
	}
	f, err := in.dirs.root.Open(file.Path)
	if err != nil { // for example, the consumer has made the file unreadable
		return !errors.Is(err, fs.ErrNotExist), nil
	}
	defer func() { _ = f.Close() }() // nothing was written
	id := spool.TrackingIDOf(f.Tag())
	return id == file.ID || id == "", nil
}

// isAtOrBelowFile reports whether a regular file has taken the name of dir or of one of its parents.
func (in *Inbox) isAtOrBelowFile(dir string) bool {
	st, err := in.dirs.root.Stat(dir)
	if errors.Is(err, spool.ErrUnsafe) && dir != "." {
		return in.isAtOrBelowFile(path.Dir(dir))
	}
	return err == nil && st.Mode.IsRegular()
}

// readJournal returns one state for each taken file.
func (in *Inbox) readJournal(taken []Taken) ([]spool.Processing, error) {
	if len(taken) == 0 {
		return nil, nil
	}
	states, err := in.cfg.Journal(in.dirs.root, taken)
	if err != nil {
		return nil, err
	}
	if len(states) != len(taken) {
		return nil, fmt.Errorf("the consumer's journal returned %d states for %d files", len(states), len(taken))
	}
	return states, nil
}

// noJournal is the Journal of a consumer that keeps no records.
func noJournal(_ disk.Dir, files []Taken) ([]spool.Processing, error) {
	states := make([]spool.Processing, len(files))
	for i := range states {
		states[i].State = spool.ProcessingDone
	}
	return states, nil
}

// receiptOf returns the receipt that the sender of a row's item gets. A sender without an idempotency key
// cannot ask for the file's state, so its receipt does not ask it to retain the file.
func (in *Inbox) receiptOf(r row, duplicate bool) spool.Receipt {
	receipt := r.receipt(duplicate)
	receipt.Retain = in.cfg.AcknowledgeProcessed && r.key.kind != keyPlain
	return receipt
}

// keysOf returns the item keys of the rows that have one of the tracking ids.
func (l *ledger) keysOf(ids []spool.TrackingID) (keys []itemKey, err error) {
	wanted := make(map[spool.TrackingID]bool, len(ids))
	for _, id := range ids {
		wanted[id] = true
	}
	collect := func(ledgerKey, _ []byte) error {
		if !wanted[spool.NewTrackingID(ledgerKey)] {
			return nil
		}
		k, err := parseLedgerKey(ledgerKey)
		keys = append(keys, k)
		return err
	}
	err = l.db.View(func(tx *bbolt.Tx) error {
		if err := tx.Bucket(bucketPrepared).ForEach(collect); err != nil {
			return err
		}
		return tx.Bucket(bucketDelivered).ForEach(collect)
	})
	return keys, err
}
