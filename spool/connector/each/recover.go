package each

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// recover publishes complete outputs and schedules the interrupted attempts again. An interrupted
// attempt counts, because its command may have caused the crash.
func (r *runner) recover() error {
	s := r.store
	if err := r.recoverScratch(); err != nil { // the other steps may need its space
		return err
	}
	// A killed runner may have left unsynced notes. Its reports on the outputs are outdated.
	if err := errors.Join(s.notes.Sync(), disk.RemoveIfExists(s.each, chainFile), disk.RemoveIfExists(s.each, unsentFile)); err != nil {
		return err
	}
	if err := s.eachTry(s.migrate); err != nil {
		return err
	}
	// The outputs come first. They show which inputs in try/ are done. Their names also depend on whether the previous
	// runner was ordered, which recordOrder overwrites.
	outputs := outputRecovery{store: s, open: r.cfg.seams.open, endProcesses: r.endProcesses, reportError: r.reportError}
	if err := outputs.run(r.cfg.Out); err != nil {
		return err
	}
	if err := s.recordOrder(r.cfg); err != nil {
		return err
	}
	if r.cfg.To != nil {
		s.uploadsOnly = true
		sent, err := connector.DurableSub(s.each, sentDir)
		if err != nil {
			return err
		}
		if err := s.sent.open(sent); err != nil {
			return err
		}
	}
	// Each input that is still in try/ belongs to an interrupted attempt.
	if err := s.eachTry(r.recoverEntry); err != nil {
		return err
	}
	// Now try/ has no inputs, so the saved tags and checksums that remain are orphans.
	if err := errors.Join(r.recoverSavedTags(), s.eachTry(removeIfSavedChecksum), s.removeOrphanedAttachments()); err != nil {
		return err
	}
	return r.recoverNotes()
}

// eachTry visits the entries of all try/<n> directories. visit may change the directory.
func (s *store) eachTry(visit func(n int, d *disk.Tree, e disk.Entry) error) error {
	return disk.Each(s.try, func(e disk.Entry) error {
		n, err := strconv.Atoi(e.Name)
		if err != nil || n < 1 {
			return nil // not part of the journal
		}
		d, err := s.attemptDir(n)
		if err != nil {
			return err
		}
		var entries []disk.Entry
		err = disk.Each(d, func(e disk.Entry) error { entries = append(entries, e); return nil })
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := visit(n, d, e); err != nil {
				return err
			}
		}
		return nil
	})
}

// migrate moves an input that is stored directly in try/<n> into a work directory. An upload and format
// version 1 store it there.
func (s *store) migrate(_ int, d *disk.Tree, e disk.Entry) error {
	path, ok := spool.CutFlatName(e.Name)
	if !ok || !e.Type.IsRegular() {
		return nil
	}
	if err := d.Put(d, e.Name, workPath(path), false); err != nil {
		return err
	}
	return d.Sync()
}

// recoverEntry clears one entry of try/<n>.
func (r *runner) recoverEntry(n int, d *disk.Tree, e disk.Entry) error {
	if isAttemptRecord(e) {
		return nil
	}
	if !e.Type.IsDir() {
		return r.reportLeftovers(r.store.clearEntry(d, e.Name))
	}
	// End the attempt's processes before looking for the input, because one of them could still
	// remove it.
	if !r.endProcesses(d, n, e.Name) {
		return fmt.Errorf("a process of an interrupted attempt is still using %s/%s", d.Path(), e.Name)
	}
	path, err := findInput(d, e.Name)
	if err != nil && !disk.IsNotPermitted(err) {
		return err
	}
	if path == "" {
		return r.reportLeftovers(r.store.clearEntry(d, e.Name))
	}
	in := r.store.newInput(d, path, n, n-1)
	if err := in.checkInput(); err != nil {
		return err
	}
	if err := in.recoverTag(); err != nil {
		return err
	}
	if err := in.recoverChecksum(); err != nil {
		return err
	}
	if err := r.moveInterruptedInput(in); err != nil {
		return err
	}
	return r.reportLeftovers(r.store.deleteWorkDir(in))
}

// moveInterruptedInput schedules an input for an immediate retry. An input that has changed, or that has no attempt
// left, becomes a dead letter instead.
func (r *runner) moveInterruptedInput(in *input) error {
	const cause = "bucket-relay or the machine stopped while the command was running"
	if in.hasChanged() {
		why := r.whyChanged(in, verdictFailed, cause)
		if err := r.store.makeDeadLetter(in, why, ""); err != nil {
			return err
		}
		r.reportError(fmt.Errorf("%q is a dead letter: %s", in.path, why.Reason))
		return nil
	}
	if jobs := r.cfg.Cache; jobs != nil && in.trackingID() != "" {
		if !in.hasSavedTag { // the job was waiting for its turn
			return r.store.putBack(in)
		}
		if in.try > 1 { // the job must not use up the attempts of others
			jobs.Suspect(in.trackingID())
		}
	}
	if in.try >= r.cfg.Tries {
		return r.store.makeDeadLetter(in, Why{Code: "crash", Reason: cause, Tries: in.try}, "")
	}
	return r.store.postpone(in, backoffDir{due: time.Now().Unix(), tries: in.try, waits: in.waits})
}

func removeIfSavedChecksum(_ int, d *disk.Tree, e disk.Entry) error {
	if !isSavedChecksum(e) {
		return nil
	}
	return d.Remove(e.Name)
}

// reportLeftovers reports leftovers that belong to no running attempt, and returns err.
func (r *runner) reportLeftovers(kept string, err error) error {
	if kept != "" {
		r.reportError(errors.New("an earlier command left files beside its input; they were moved to " + kept))
	}
	return err
}
