package each

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// An input that an unsuccessful command has changed becomes a dead letter, unless the runner can restore it.
// The note "changed" then asks for a refill: at its next query, the sender learns that it must deliver the file again.
// The refill takes the place of the dead letter, with its name and its attempts. The dead letter stays until then,
// because the runner cannot know whether a sender retains the file.

// codeInputChanged is the Why.Code of a changed input.
const codeInputChanged = "input-changed"

const (
	changedReason   = "the command changed its input and did not succeed"
	repairRemedy    = "send the file again and remove this dead letter, or repair it in .relay/each/dead and move it to the inbox"
	requestedReason = changedReason + "; the file is retried as soon as its sender has delivered it again; if no sender retains it, " + repairRemedy
)

// errChanged is returned by DeadLetters.Retry for a changed input that no sender can deliver again.
var errChanged = errors.New("its command has changed it, and no sender retains it; " + repairRemedy)

// isRequestable reports whether the inbox can ask a sender for the file with a tracking id.
func isRequestable(id spool.TrackingID) bool { return id != "" && !isSubstitute(id) }

// whyChanged returns the Why of a changed input. cause says how the attempt ended. The attempt always
// counts, so a command that changes every copy causes at most Config.Tries deliveries.
func (r *runner) whyChanged(in *input, v verdict, cause string) Why {
	why := Why{Code: codeInputChanged, Tries: in.try}
	switch {
	case !isRequestable(in.trackingID()):
		why.Reason = changedReason + "; " + repairRemedy
	case v == verdictRejected || in.try >= r.cfg.Tries:
		why.Reason = changedReason + lostRemedy
	default:
		why.Reason = requestedReason
		why.IsRequested = true
	}
	why.Reason += "; the attempt ended with: " + cause
	return why
}

// refills are the changed inputs that a sender may deliver again. The runner's goroutine owns them.
type refills struct {
	awaited  map[spool.TrackingID]Dead
	searchAt time.Time // the earliest time of the next search
}

// awaitRefill registers the dead letter of a changed input, and then asks its sender for the file.
func (r *runner) awaitRefill(d Dead) error {
	tag, _ := readTag(r.store.dead, d.entry()) // without its tag, the dead letter waits for an operator
	id := spool.TrackingIDOf(tag)
	if !isRequestable(id) {
		return nil
	}
	r.refills.awaited[id] = d
	n, err := readNote(r.store.notes, string(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || n.kind != noteFailed || !d.IsRequested {
		return err
	}
	return writeNote(r.store.notes, string(id), note{kind: noteChanged})
}

// recoverRefills finds the dead letters of changed inputs. It reads the dead letters only if a note suggests one.
func (r *runner) recoverRefills(notes map[string]note) error {
	r.refills.awaited = map[spool.TrackingID]Dead{}
	mayExist := false
	for _, n := range notes {
		if n.kind == noteChanged || n.kind == noteRequested || n.detail == codeInputChanged {
			mayExist = true
		}
	}
	if !mayExist {
		return nil
	}
	err := DeadLetters{Inbox: r.cfg.Inbox}.Each(r.kill, func(d Dead) error {
		if d.Code != codeInputChanged {
			return nil
		}
		return r.awaitRefill(d)
	})
	if err != nil || len(r.refills.awaited) == 0 {
		return err
	}
	return eachFile(r.store.later.dir, func(dir disk.Dir, name string) error { // a crash may have interrupted acceptRefill
		tag, _ := readTag(dir, name) // an unreadable file at worst leaves a needless dead letter
		if _, ok := r.refills.awaited[spool.TrackingIDOf(tag)]; !ok {
			return nil
		}
		return errors.Join(dir.Sync(), r.finishRefill(spool.TrackingIDOf(tag)))
	})
}

// acceptRefill schedules a file of the inbox in the place of a changed input, if it is the refill for one.
func (r *runner) acceptRefill(name string) (accepted bool, err error) {
	if len(r.refills.awaited) == 0 {
		return false, nil
	}
	s := r.store
	tag, _ := readTag(s.root, name) // the attempt reports a file that cannot be read
	id := spool.TrackingIDOf(tag)
	d, ok := r.refills.awaited[id]
	if !ok || !r.isStillDead(id) {
		return false, nil
	}
	why := readWhy(s.dead, d.ID, label(d.Name)) // `dead retry` may have reset the attempts
	var pause time.Duration
	if why.Tries > 0 {
		full := r.cfg.seams.backoff(why.Tries)
		pause = min(full, max(0, full-time.Since(why.At)))
	}
	if err := writeNote(s.notes, string(id), note{kind: noteRequested}); err != nil {
		return false, err
	}
	if err := s.later.move(s.root, name, d.Name, backoffDirAfter(pause, why.Tries, why.Tries)); err != nil {
		if _, statErr := s.root.Stat(name); statErr == nil {
			return false, err
		}
		if errors.Is(err, fs.ErrNotExist) { // the node has withdrawn the file
			return false, nil
		}
		r.reportError(err) // the file has moved, but the move may not be durable; its sender still retains it
	}
	if r.ordered != nil {
		r.ordered.replaced(d.Name, spool.SenderOf(tag))
	}
	r.reportError(fmt.Errorf("%q has been delivered again, and is retried instead of its changed copy", d.Name))
	r.retryUntilDone(func() error { return r.finishRefill(id) })
	return true, nil
}

// finishRefill removes the dead letter whose refill is in backoff. It may be called again after an error.
func (r *runner) finishRefill(id spool.TrackingID) error {
	s, d := r.store, r.refills.awaited[id]
	if err := errors.Join(disk.RemoveIfExists(s.dead, d.entry()), s.dead.Sync()); err != nil {
		return err
	}
	if err := errors.Join(removeAttachments(s.dead, d.ID, d.Name), writeNote(s.notes, string(id), note{})); err != nil {
		return err
	}
	delete(r.refills.awaited, id)
	return nil
}

// isStillDead reports whether an awaited dead letter exists, and forgets it if an operator has removed it.
func (r *runner) isStillDead(id spool.TrackingID) bool {
	_, err := r.store.dead.Stat(r.refills.awaited[id].entry())
	if errors.Is(err, fs.ErrNotExist) {
		delete(r.refills.awaited, id)
		return false
	}
	return true
}

// searchRefills looks for the refills of an ordered runner. Such a runner never claims a refill, because the
// refill has a new number and waits behind its own dead letter.
func (r *runner) searchRefills() error {
	began := time.Now()
	if len(r.refills.awaited) == 0 || began.Before(r.refills.searchAt) {
		return nil
	}
	wanted := map[string]bool{}
	for id, d := range r.refills.awaited {
		if r.isStillDead(id) {
			wanted[publicName(d.Name, true)] = true
		}
	}
	var found []string
	err := disk.Each(r.store.root, func(e disk.Entry) error {
		if isNumbered(e.Name) && wanted[publicName(e.Name, true)] {
			found = append(found, e.Name)
		}
		return nil
	})
	r.refills.searchAt = time.Now().Add(routineListingPause * time.Since(began))
	if err != nil {
		return err
	}
	for _, name := range found {
		if _, err := r.acceptRefill(name); err != nil {
			return err
		}
	}
	return nil
}

// requestRefills calls requestRefill for each changed input. It continues after a failure.
func (a DeadLetters) requestRefills(changed []Dead) error {
	d, err := a.open()
	if err != nil {
		return err
	}
	var errs []error
	for _, one := range changed {
		if err := d.requestRefill(one); err != nil && !errors.Is(err, fs.ErrNotExist) { // its refill has just arrived
			errs = append(errs, fmt.Errorf("retry %s: %w", one.Name, withPermissionRemedy(err)))
		}
	}
	return errors.Join(append(errs, d.close())...)
}

// requestRefill resets the attempts of a changed input, and asks its sender for the file. The dead letter
// stays, because it is the only copy if no sender retains the file.
func (d journalDirs) requestRefill(one Dead) error {
	tag, err := readTag(d.dead, one.entry())
	if err != nil {
		return err
	}
	id := spool.TrackingIDOf(tag)
	if !isRequestable(id) {
		return errChanged
	}
	why := one.Why
	why.Reason = requestedReason
	why.Tries = 0
	why.IsRequested = true
	if err := writeWhy(d.dead, one.ID, one.Name, why); err != nil {
		return err
	}
	return withSub(d.each, notesDir, func(notes disk.Dir) error { return writeNote(notes, string(id), note{kind: noteChanged}) })
}
