package each

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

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
