package each

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// recover publishes complete outputs and schedules the interrupted attempts again. An interrupted
// attempt counts, because its command may have caused the crash. A cache counts it separately; see kills.go.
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
		kills, err := r.store.countKill(in.trackingID())
		if err != nil {
			return err
		}
		if kills >= maxKills {
			reason := fmt.Sprintf("%s, %d times; check whether the job exhausts the worker's memory", cause, kills)
			return r.store.makeDeadLetter(in, Why{Code: "crash", Reason: reason, Tries: in.try}, "")
		}
		jobs.RecordKills(in.trackingID(), kills)
		if kills >= killsUntilIsolated { // other jobs must not fail because of it
			jobs.Suspect(in.trackingID())
		}
		return r.store.putBack(in)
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

// outputRecovery recovers the outputs that the previous runner has staged.
type outputRecovery struct {
	store        *store
	open         opener
	endProcesses func(parent disk.Dir, try int, name string) bool
	reportError  func(error)
}

// run recovers the outputs, and then records the current outbox in the journal's file "out". The two runners may have
// different outboxes, and either may have none, which is "".
func (c outputRecovery) run(current string) error {
	text, err := disk.ReadSmall(c.store.each, outFile, maxStoredPathBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	previous := string(text)
	if previous != "" {
		err := c.recoverOutbox(previous)
		isReplaced := previous != current && errors.Is(err, fs.ErrNotExist) // a former outbox need not exist
		if err != nil && !isReplaced {
			return spool.ErrorAt("outbox", previous, err)
		}
	}
	if previous == current {
		return nil
	}
	if c.store.hasStage(current, c.open) { // the previous outbox has been moved or copied to the current path
		if err := c.recoverOutbox(current); err != nil {
			return spool.ErrorAt("outbox", current, err)
		}
	}
	return disk.ReplaceFile(c.store.each, outFile, []byte(current), 0o640)
}

// recoverOutbox publishes the complete outputs that are staged in an outbox, and removes the incomplete ones.
func (c outputRecovery) recoverOutbox(path string) (err error) {
	outbox, err := openOutbox(path, c.store.id, c.open)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, outbox.Close()) }()
	wasOrdered, _, err := readOrder(c.store.each) // the outputs get the names that the previous runner would have given them
	if err != nil {
		return err
	}
	staged, err := removeParts(outbox.Stage)
	if err != nil {
		return err
	}
	if err := outbox.SyncDirs(); err != nil { // a killed runner may not have synced its rename to or from the complete name
		return err
	}
	for _, name := range staged.partResults {
		if err := c.clearResults(outbox.Stage, name); err != nil {
			return err
		}
	}
	for _, name := range staged.wholes {
		if err := c.recoverWhole(outbox, name, wasOrdered); err != nil {
			return err
		}
	}
	// Output links and path files are removed last, because recoverWhole uses both.
	for _, id := range staged.linked {
		if err := c.store.removeStaleLinks(outbox.Stage, id); err != nil {
			return err
		}
	}
	if err := outbox.Stage.Sync(); err != nil { // if removed results returned without their input, they would be kept
		return err
	}
	for _, name := range staged.pathFiles {
		if err := disk.RemoveIfExists(outbox.Stage, name); err != nil {
			return err
		}
	}
	return nil
}

// stagedEntries lists a staging directory by kind of entry.
type stagedEntries struct {
	partResults, wholes, pathFiles []string
	linked                         []spool.TrackingID
}

// removeParts removes the incomplete streams from a staging directory, and lists what remains.
func removeParts(stage disk.Dir) (remaining stagedEntries, err error) {
	err = disk.Each(stage, func(e disk.Entry) error {
		switch stem, suffix := cutSuffix(e.Name); suffix {
		case partSuffix:
			return stage.Remove(e.Name)
		case jobSuffix, resultsPartSuffix:
			remaining.partResults = append(remaining.partResults, e.Name)
		case wholeSuffix, resultsWholeSuffix:
			remaining.wholes = append(remaining.wholes, e.Name)
		case linkSuffix, furtherSuffix:
			remaining.linked = append(remaining.linked, spool.TrackingID(stem))
		case pathSuffix, resultsPathSuffix:
			remaining.pathFiles = append(remaining.pathFiles, e.Name)
		}
		return nil
	})
	return remaining, err
}

// clearResults removes the incomplete results of an interrupted attempt, or keeps them if their input is gone.
func (c outputRecovery) clearResults(stage disk.Dir, name string) error {
	stem, _ := cutSuffix(name)
	number, work, _ := strings.Cut(stem, ".")
	try, err := strconv.Atoi(number)
	if err != nil || try < 1 || !isWorkName(work) {
		return nil // this package has not created it
	}
	dir, err := c.store.attemptDir(try)
	if err != nil {
		return err
	}
	if !c.endProcesses(dir, try, work) { // a process could still write results, or move its input there
		return fmt.Errorf("a process of an interrupted attempt is still using %s/%s", dir.Path(), work)
	}
	incomplete := incompleteResults{stage: stage, journal: c.store.each, reportError: c.reportError}
	if input, _ := findInput(dir, work); input == "" { // in doubt, the results are kept
		return incomplete.keep(name)
	}
	return incomplete.remove(name)
}

// recoverWhole takes the steps that follow output.complete in runner.publishOutput. The previous runner may have taken
// some of them already. recoverWhole derives the input from the output's name.
func (c outputRecovery) recoverWhole(outbox *connector.Outbox, name string, wasOrdered bool) error {
	stem, suffix := cutSuffix(name)
	out := &output{outbox: outbox, ordered: wasOrdered, names: streamNames(stem)}
	out.content = &stream{output: out}
	if suffix == resultsWholeSuffix {
		out.names = stagedNames{whole: name, path: stem + resultsPathSuffix}
		out.content = &results{output: out}
	}
	try, inputPath, err := parseStem(outbox.Stage, stem, out.names.path)
	if err != nil || try == 0 {
		return err
	}
	out.inputPath = inputPath
	if err := c.finishInput(out, try); err != nil {
		return err
	}
	if err := out.publish(); err != nil {
		return err
	}
	if suffix == resultsWholeSuffix {
		c.store.logRecovered(out.describe(out.published), c.reportError)
	}
	return nil
}

// finishInput records the success of the input of a complete output, and removes the input.
func (c outputRecovery) finishInput(out *output, try int) error {
	tag, err := out.content.tag()
	if errors.Is(err, fs.ErrNotExist) { // all results are published, so an input with this path is another file
		return nil
	}
	if err != nil {
		return err
	}
	dir, err := c.store.attemptDir(try)
	if err != nil {
		return err
	}
	in := c.store.newInput(dir, out.inputPath, try, 0)
	if err := c.store.recoverNote(in, out, tag); err != nil {
		return err
	}
	return in.removeInputDurably()
}

// cutSuffix splits a staged name before its last dot.
func cutSuffix(name string) (stem, suffix string) {
	at := strings.LastIndexByte(name, '.')
	if at < 0 {
		return name, ""
	}
	return name[:at], name[at:]
}
