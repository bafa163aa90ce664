package inbox

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A sender may have its unread files deleted, because it has cancelled them or gives them to another worker. The inbox
// renames such a file back to stage/, which decides the race with the consumer. It then deletes the file's row, and last
// the stage file. After a crash in between, recovery publishes the file again.

// errJournal is returned when the consumer's journal cannot be read. No file has changed, so the inbox stays available.
var errJournal = errors.New("cannot determine which files the consumer has begun")

// Retries gives a worker access to the files that its consumer has begun and will try again.
type Retries struct {
	// Find returns the current path of such a file below the inbox, or "" for any other file. The consumer must begin the
	// next attempt by renaming that path.
	Find func(inbox disk.Dir, publishedAs string, id spool.TrackingID) string
	// Forget durably deletes the consumer's records of recalled files.
	Forget func(inbox disk.Dir, ids []spool.TrackingID) error
}

// Recall says which files a sender's order deletes.
type Recall struct {
	// ReadsInPlace says that the consumer may work on a file while the file is in the inbox.
	ReadsInPlace bool
	// TakesRetries includes the files that wait in the consumer's journal.
	TakesRetries bool
	// IsCancelled reports the files to [Config.Discarded] instead of [Config.Removed].
	IsCancelled bool
}

// Recall durably deletes and forgets the named files that wait for the consumer. It returns the state of every file
// afterwards, which [spool.ProcessingState.IsRecalled] for the deleted files.
//
// Errors: as for [Inbox.States], and ErrInFlight.
func (in *Inbox) Recall(keys []string, scope Recall) ([]spool.Processing, error) {
	if err := in.enterAvailable(); err != nil {
		return nil, err
	}
	defer in.index.leave()
	if !in.cfg.AcknowledgeProcessed {
		return nil, fmt.Errorf("%w: the inbox does not acknowledge processed files", errors.ErrUnsupported)
	}
	items, err := parseItemKeys(keys)
	if err != nil {
		return nil, err
	}
	recalled := map[itemKey]spool.ProcessingState{}
	err = in.changeFiles(items, func(rows []row) error {
		if err := in.takeBack(rows, scope, recalled); err != nil {
			return err
		}
		return in.deleteTaken(slices.DeleteFunc(rows, func(r row) bool { return recalled[r.key] == "" }), scope)
	})
	if err != nil {
		return nil, err
	}
	states, err := in.States(keys)
	for i := range states {
		k, _ := parseKey(keys[i]) // parseItemKeys has checked it
		states[i].State = cmp.Or(recalled[k], states[i].State)
	}
	return states, err
}

// parseItemKeys returns the distinct keys of files from outboxes. Other files cannot be recalled, because their rows expire.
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
	in.recalling.Lock()
	defer in.recalling.Unlock()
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

// takeBack durably renames the files among rows that wait for the consumer to stage/, and adds them to taken.
func (in *Inbox) takeBack(rows []row, scope Recall, taken map[itemKey]spool.ProcessingState) error {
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
		path := in.locate(r, wasBegun, scope)
		if path == "" {
			continue
		}
		state, err := in.takeOne(r, path, wasBegun || scope.ReadsInPlace)
		if err != nil {
			return err
		}
		if state == "" {
			continue
		}
		taken[r.key] = state
		paths = append(paths, path)
		if wasBegun {
			begun = append(begun, files[i].ID)
		}
	}
	if len(paths) == 0 {
		return nil
	}
	if err := in.dirs.stage.Sync(); err != nil {
		return err
	}
	if err := disk.SyncRemovals(in.dirs.root.Dir, paths); err != nil {
		return err
	}
	in.forgetRetries(begun)
	return nil
}

// locate returns the path from which a file may be taken, or "" if the file stays. wasBegun says that the consumer
// has a record of the file.
func (in *Inbox) locate(r row, wasBegun bool, scope Recall) string {
	if !wasBegun {
		return r.publishedAs
	}
	if in.cfg.Retries.Find == nil {
		return ""
	}
	path := in.cfg.Retries.Find(in.dirs.root, r.publishedAs, r.key.trackingID())
	if isPutBack := path == r.publishedAs; isPutBack || scope.TakesRetries {
		return path
	}
	return ""
}

// forgetRetries must follow the sync of the renames. A file that a power cut returned to the journal would look processed without
// its record.
func (in *Inbox) forgetRetries(ids []spool.TrackingID) {
	if len(ids) == 0 || in.cfg.Retries.Forget == nil {
		return
	}
	if err := in.cfg.Retries.Forget(in.dirs.root, ids); err != nil {
		in.log.Warn("cannot remove the notes of recalled files, so `each` may log them as discarded", "files", len(ids), "err", err)
	}
}

// takeOne renames a file to stage/ if it is still at path, and returns its state. That is "" if the file stays.
func (in *Inbox) takeOne(r row, path string, mayBeRead bool) (spool.ProcessingState, error) {
	tag, err := in.tags.tagAt(in.dirs.root, path, r.publishedAs)
	if err != nil || spool.TrackingIDOf(tag) != r.key.trackingID() {
		return "", err
	}
	name := r.key.stageName()
	if err := in.dirs.root.Rename(path, in.dirs.stage, name); err != nil {
		if _, statErr := in.dirs.stage.Stat(name); !errors.Is(statErr, fs.ErrNotExist) {
			return "", err
		}
		if !errors.Is(err, fs.ErrNotExist) {
			in.log.Warn("cannot delete a file that its sender has recalled, so it stays", "name", r.publishedAs, "err", err)
		}
		return "", nil
	}
	// The consumer may have taken the file and returned another of the same name.
	if moved, _ := in.tags.tagAt(in.dirs.stage, name, r.publishedAs); moved != tag {
		return "", in.dirs.root.Put(in.dirs.stage, name, r.publishedAs, false)
	}
	if wasUnread := path == r.publishedAs; wasUnread {
		in.counts.withdrawn.Add(1)
	}
	if !mayBeRead && !spool.PossibleDuplicate(tag) {
		return spool.ProcessingRecalled, nil
	}
	_ = in.withStageFile(r, in.flagAsDuplicate) // only a recovery would publish the file again
	return spool.ProcessingRecalledInDoubt, nil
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

// deleteTaken deletes files that are back in stage/. The rows go first, because a row without a file means that the file
// is processed.
func (in *Inbox) deleteTaken(rows []row, scope Recall) error {
	if len(rows) == 0 {
		return nil
	}
	keys := make([]itemKey, len(rows))
	removed := make([]Publication, len(rows))
	for i, r := range rows {
		keys[i] = r.key
		removed[i] = r.publication()
	}
	if scope.ReadsInPlace {
		if err := in.reserved.reserve(rows); err != nil {
			return err
		}
	}
	if err := in.publisher.deleteRows(keys); err != nil {
		return err
	}
	report := in.cfg.Removed
	if scope.IsCancelled {
		report = in.cfg.Discarded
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
