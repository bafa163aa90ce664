package each

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A tracked file is lost if it is not done and only its sender still has it. A placeholder then takes its
// place among the dead letters, so that an operator can retry or discard it like any other. The placeholder
// is a symbolic link whose target is the file's tag. No runner can mistake it for an empty input.

// The values of Why.Code for a placeholder.
const (
	codeInputLost  = "input-lost"
	codeOutputLost = "output-lost"
)

const lostRemedy = "; `dead retry` makes the sender deliver the file again, if the sender retains it"

// placeholderRemedy warns that nothing reports a lost file after its retry, even if no sender has it.
const placeholderRemedy = lostRemedy + "; a retry removes this dead letter in any case, so send a file from `send` or curl again yourself"

var (
	whyInputLost = Why{
		Code:   codeInputLost,
		Reason: "the command removed its input, and bucket-relay or the machine stopped before the command had succeeded" + placeholderRemedy,
	}
	whyOutputLost = Why{
		Code:   codeOutputLost,
		Reason: "the output may not have been delivered, because its outbox was removed, replaced or copied; mount or restore the outbox if it still exists" + placeholderRemedy,
	}
)

// placeholder returns the entry of a lost file. Its ID is derived from the tracking id, so a repeated call finds the
// same entry. The ID omits the journal's id, which is in no name.
func placeholder(id spool.TrackingID, path string) Dead {
	seq, _ := strconv.ParseUint(string(id), 16, 64) // a tracking id is hexadecimal
	return Dead{ID: spool.ID{Seq: seq>>12 | 1}, Name: path}
}

// hasPlaceholder returns false only if the placeholder is known to be missing.
func hasPlaceholder(dead disk.Dir, id spool.TrackingID, path string) bool {
	_, err := dead.Stat(placeholder(id, path).entry())
	return !errors.Is(err, fs.ErrNotExist)
}

// addPlaceholder durably creates the placeholder for a lost file, unless it exists.
func (s *store) addPlaceholder(tag, path string, why Why) error {
	if _, err := s.dead.Stat(placeholder(spool.TrackingIDOf(tag), path).entry()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return s.writePlaceholder(tag, path, why)
}

// writePlaceholder durably creates a placeholder, or replaces its reason.
func (s *store) writePlaceholder(tag, path string, why Why) error {
	d := placeholder(spool.TrackingIDOf(tag), path)
	why.At = time.Now().UTC()
	if err := writeWhy(s.dead, d.ID, path, why); err != nil {
		return err
	}
	if err := s.dead.Symlink(tag, d.entry()); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return s.dead.Sync()
}

// removePlaceholder durably removes the placeholder of a file that is no longer lost or failing.
func (s *store) removePlaceholder(id spool.TrackingID, path string) error {
	d := placeholder(id, path)
	if err := errors.Join(disk.RemoveIfExists(s.dead, d.entry()), s.dead.Sync()); err != nil {
		return err
	}
	return removeAttachments(s.dead, d.ID, path)
}

// savedTag is a saved tag that recovery has found without its input.
type savedTag struct {
	dir       *disk.Tree // try/<try>
	try       int
	entry     string
	path, tag string
}

// recoverSavedTags removes the saved tags that have no input, and adds placeholders for the inputs that are
// lost. An input is not lost if a power cut has undone its claim.
func (r *runner) recoverSavedTags() error {
	var all []savedTag
	missing := map[spool.TrackingID]bool{}
	err := r.store.eachTry(func(n int, d *disk.Tree, e disk.Entry) error {
		if !isSavedTag(e) {
			return nil
		}
		path, tag, err := readSavedTag(d, e.Name)
		all = append(all, savedTag{dir: d, try: n, entry: e.Name, path: path, tag: tag})
		missing[spool.TrackingIDOf(tag)] = true
		return err
	})
	if err != nil || len(all) == 0 {
		return err
	}
	if err := r.store.excludeWaiting(missing); err != nil {
		return err
	}
	for _, saved := range all {
		if missing[spool.TrackingIDOf(saved.tag)] {
			if err := r.recordLostInput(saved); err != nil {
				return err
			}
		}
		if err := errors.Join(saved.dir.Remove(saved.entry), saved.dir.Sync()); err != nil {
			return err
		}
	}
	return nil
}

// excludeWaiting removes from ids the tracking ids of the files that are in backoff or in the inbox.
func (s *store) excludeWaiting(ids map[spool.TrackingID]bool) error {
	visit := func(d disk.Dir, name string) error {
		tag, _ := readTag(d, name) // an unreadable file at worst causes a needless placeholder
		delete(ids, spool.TrackingIDOf(tag))
		if len(ids) == 0 {
			return fs.SkipAll
		}
		return nil
	}
	for _, dir := range []disk.Dir{s.later.dir, s.root} {
		err := eachFile(dir, visit)
		if errors.Is(err, fs.SkipAll) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recordLostInput durably turns an input that only its sender still has into a dead letter.
func (r *runner) recordLostInput(saved savedTag) error {
	why := whyInputLost
	why.Tries = saved.try
	if err := writeNote(r.store.notes, string(spool.TrackingIDOf(saved.tag)), note{kind: noteFailed, detail: why.Code}); err != nil {
		return err
	}
	if err := r.store.addPlaceholder(saved.tag, saved.path, why); err != nil {
		return err
	}
	r.reportError(fmt.Errorf("%q is a dead letter: %s", saved.path, why.Reason))
	return r.store.dead.Sync() // a killed runner may have created the placeholder
}

// readTagOrPlaceholder is like readTag, but also accepts a placeholder.
func readTagOrPlaceholder(dir disk.Dir, entry string) (string, error) {
	tag, err := readTag(dir, entry)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return tag, err
	}
	if target, linkErr := dir.Readlink(entry); linkErr == nil && spool.TrackingIDOf(target) != "" {
		return target, nil
	}
	return "", err
}

// errCannotRequest is returned by DeadLetters.Retry for a lost file if DeadLetters.Forget is nil.
var errCannotRequest = errors.New("only the node can make a sender deliver a lost file again")

// errUnknownSender is returned by DeadLetters.Retry for a lost file that has only a substitute id.
var errUnknownSender = errors.New("the file had no extended attribute, so its sender is unknown; send it again yourself, and then remove the dead letter")

// requestAgain makes the inbox forget lost files, and then removes their placeholders. The notes keep the
// files pending until a runner has finished with their next publication.
func (a DeadLetters) requestAgain(lost map[spool.TrackingID]Dead) error {
	if err := a.requestResultRetries(lost); err != nil || len(lost) == 0 {
		return withPermissionRemedy(err)
	}
	if a.Forget == nil {
		return errCannotRequest
	}
	d, err := a.open()
	if err != nil {
		return err
	}
	defer func() { _ = d.close() }() // commitRemovals syncs the changes
	var ids []spool.TrackingID
	err = withSub(d.each, notesDir, func(notes disk.Dir) error {
		for id := range lost {
			if err := writeNote(notes, string(id), note{kind: noteRequested}); err != nil {
				return withPermissionRemedy(err)
			}
			ids = append(ids, id)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := a.Forget(ids); err != nil {
		return err
	}
	var gone []Dead
	for _, one := range lost {
		if err = disk.RemoveIfExists(d.dead, one.entry()); err != nil {
			break
		}
		gone = append(gone, one)
	}
	return errors.Join(err, a.commitRemovals(gone))
}
