package inbox

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// This file is one piece, because the order of its renames, syncs and commits is one crash protocol.

// runBatch takes the steps R1 to R5 for some runs. It collects their changes to the ledger, so that they share the syncs
// and the transactions. Its owner holds publisher.workMu.
//
// An error that wraps spool.ErrInDoubt concerns the whole inbox. Any other error concerns one run.
type runBatch struct {
	runs *runStore

	changes    []recordChange
	dirtyStage bool     // stage/ must be durable before the changes
	dirtyRoot  bool     // the inbox must be durable before the changes
	published  []row    // the results that the changes record as published
	obsolete   []string // the entries of stage/ that the changes make obsolete
}

// publish sends each result of a group its outcome. After an error, some of them have none.
func (rs *runStore) publish(results []*staging) error {
	b := &runBatch{runs: rs}
	var others, lasts []*staging
	for _, s := range results {
		if s.arrival.Run.IsLast {
			lasts = append(lasts, s)
		} else {
			others = append(others, s)
		}
	}
	if err := b.holdAll(others); err != nil {
		return err
	}
	for len(lasts) > 0 {
		n := independentPrefix(lasts)
		if err := b.publishAll(lasts[:n]); err != nil {
			return err
		}
		lasts = lasts[n:]
	}
	return nil
}

// independentPrefix returns how many of the first runs can be published together, because they share no input and no name.
// The names of a run with several results are not in memory, so it is published alone.
func independentPrefix(lasts []*staging) int {
	names := map[string]bool{}
	inputs := map[spool.InputID]bool{}
	for i, s := range lasts {
		run := s.arrival.Run
		if run.Results > 1 || names[s.row.publishedAs] || inputs[run.Owner()] {
			return max(1, i)
		}
		names[s.row.publishedAs] = true
		inputs[run.Owner()] = true
	}
	return len(lasts)
}

// each calls step for each result. It rejects the results for which step fails, and returns the results that still need an
// outcome.
func (b *runBatch) each(results []*staging, step func(*staging) error) (rest []*staging, _ error) {
	for _, s := range results {
		err := step(s)
		if errors.Is(err, spool.ErrInDoubt) {
			return nil, err
		}
		s.rejection = err
		if s.step != stepRenamed {
			rest = append(rest, s)
		}
	}
	return reportRejected(rest), nil
}

// acknowledge gives a result its receipt.
func (b *runBatch) acknowledge(s *staging, isDuplicate bool) {
	s.step = stepRenamed
	s.sendResult(s.row.receipt(isDuplicate), nil)
}

// dropUnwanted acknowledges and removes a result that the inbox does not need.
func (b *runBatch) dropUnwanted(s *staging) error {
	in := b.runs.in
	if !s.mayBeRenamed() {
		return spool.ErrBehind
	}
	v, err := b.runs.verdictOf(*s.arrival.Run)
	if err != nil || v == runWanted {
		return err
	}
	_ = in.parts.remove(s.row.key) // otherwise it is a leftover, and a later recovery retries
	if v == runRepeated {
		in.counts.duplicates.Add(1)
	} else {
		s.row.isSuperseded = true
		in.cfg.Published([]Publication{s.row.publication()})
	}
	b.acknowledge(s, v == runRepeated)
	return nil
}

// holdAll performs R1 for results that are not the last of their runs.
func (b *runBatch) holdAll(results []*staging) error {
	wanted, err := b.each(results, b.dropUnwanted)
	if err != nil {
		return err
	}
	held, err := b.each(wanted, b.hold)
	if err != nil {
		return err
	}
	if err := b.flush(); err != nil {
		return err
	}
	for _, s := range held {
		b.acknowledge(s, false)
	}
	return nil
}

// hold gives a stage file its name in the run, and records it. It replaces an earlier upload of the result.
func (b *runBatch) hold(s *staging) error {
	in := b.runs.in
	run := *s.arrival.Run
	key := runKeyOf(run)
	stage := in.dirs.stage
	st, err := stage.Stat(s.row.key.stageName())
	if err != nil {
		return diskError(err)
	}
	if err := stage.Rename(s.row.key.stageName(), stage, key.heldName(s.row.publishedAs)); err != nil {
		return diskError(err)
	}
	in.index.recordRemoval(s.row.key, true)
	b.dirtyStage = true
	held := heldRecord{Key: s.row.key.ledgerKey(), Row: s.row.encode(), MTime: st.MTime}
	heldKey := string(key) + s.row.publishedAs
	now := in.cfg.seams.now()
	b.changes = append(b.changes, func(tx *bbolt.Tx) error {
		_, wasHeld, err := readRecord[heldRecord](tx, bucketHeld, heldKey)
		if err != nil {
			return err
		}
		err = updateRecord(tx, bucketRuns, string(key), func(r *runRecord) {
			r.Run = run
			r.At = now
			if !wasHeld && !run.IsLast {
				r.Held++
				r.Bytes += st.Size
			}
		})
		return errors.Join(err, writeRecord(tx, bucketHeld, heldKey, held))
	})
	return nil
}

// publishAll performs R2 to R5 for independent runs, given their last results.
func (b *runBatch) publishAll(lasts []*staging) (err error) {
	for _, step := range []func(*staging) error{b.dropUnwanted, b.verify, b.begin} {
		if lasts, err = b.each(lasts, step); err != nil || len(lasts) == 0 {
			return err
		}
	}
	if err := b.flush(); err != nil { // from here on, recovery would publish the runs even after a crash
		return err
	}
	disk.Crash(disk.PointPrepared)
	finished, err := b.each(lasts, b.finishOrGiveUp)
	if err != nil {
		return err
	}
	if err := b.prune(2 * len(finished)); err != nil { // two for each new input, so that the obsolete ones cannot outgrow the others
		return err
	}
	if err := b.flush(); err != nil {
		return err
	}
	for _, s := range finished {
		if err := b.discardOthers(*s.arrival.Run); err != nil {
			return err
		}
		b.acknowledge(s, false)
	}
	return nil
}

// verify performs R2: it checks that a run is complete, and that each of its results can have its name.
func (b *runBatch) verify(last *staging) error {
	in := b.runs.in
	run := *last.arrival.Run
	if _, err := b.runs.claimName(run, last.row.publishedAs); err != nil || run.Results == 1 {
		return err
	}
	key := runKeyOf(run)
	record, _, err := getRecord[runRecord](b.runs.ledger(), bucketRuns, string(key))
	switch {
	case err != nil:
		return err
	case !record.completes(run):
		return incompleteError(run, record)
	case record.IsPublishing: // the check has passed before
		return nil
	}
	present := 0
	checkedDir := "."
	checkDir := func(name string) error {
		if path.Dir(name) == checkedDir {
			return nil
		}
		checkedDir = path.Dir(name)
		if seen, _ := in.dirs.inspect(name); seen.isVisible {
			return in.obstacles.reject(name, seen)
		}
		return nil
	}
	err = eachRecord(b.runs.ledger(), bucketHeld, string(key), func(heldKey string, _ heldRecord) error {
		name := heldKey[len(key):]
		if _, err := in.dirs.stage.Stat(key.heldName(name)); err != nil {
			return ignoreMissing(err)
		}
		present++
		if _, err := b.runs.claimName(run, name); err != nil {
			return err
		}
		return checkDir(name)
	})
	if err != nil {
		return err
	}
	if present < run.Results-1 {
		return lostError(run, present)
	}
	return checkDir(last.row.publishedAs)
}

// ignoreMissing returns nil for fs.ErrNotExist, and otherwise the diskError.
func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return diskError(err)
}

// begin performs R3: it records that a run will be published. From then on, the inbox drops earlier versions.
func (b *runBatch) begin(last *staging) error {
	if err := b.hold(last); err != nil {
		return err
	}
	run := *last.arrival.Run
	now := b.runs.in.cfg.seams.now()
	b.changes = append(b.changes, func(tx *bbolt.Tx) error {
		runErr := updateRecord(tx, bucketRuns, string(runKeyOf(run)), func(r *runRecord) { r.IsPublishing = true })
		return errors.Join(runErr, updateRecord(tx, bucketInputs, string(run.Owner()), func(r *inputRecord) {
			isNewer := r.Version != run.Version
			*r = inputRecord{Version: run.Version, First: run.First, Pool: run.Pool, At: now, HasStale: r.HasStale || isNewer}
		}))
	})
	return nil
}

// finishOrGiveUp is finish for the run of a last result. If the only result of a run cannot be moved, the inbox forgets
// the run, because the sender keeps the result. Any other run may be partly published, so maintain keeps trying.
func (b *runBatch) finishOrGiveUp(last *staging) error {
	run := *last.arrival.Run
	err := b.finish(run)
	if err == nil || errors.Is(err, spool.ErrInDoubt) {
		return err
	}
	_, statErr := b.runs.in.dirs.stage.Stat(runKeyOf(run).heldName(last.row.publishedAs))
	if isUnmoved := statErr == nil; isUnmoved && run.Results == 1 {
		return cmp.Or(b.discard(run), err)
	}
	return cmp.Or(b.flush(), err)
}

// finishAlone is finish with its own flush.
func (b *runBatch) finishAlone(run spool.Run) error {
	err := b.finish(run)
	if errors.Is(err, spool.ErrInDoubt) {
		return err
	}
	return cmp.Or(b.flush(), err)
}

// finish performs R4 and R5, up to the next flush. It may be repeated after an error or a crash.
func (b *runBatch) finish(run spool.Run) error {
	key := runKeyOf(run)
	err := eachRecord(b.runs.ledger(), bucketHeld, string(key), func(_ string, held heldRecord) error {
		return b.move(run, held)
	})
	if err != nil {
		return err
	}
	if err := b.removeStale(run); err != nil {
		return err
	}
	b.changes = append(b.changes, func(tx *bbolt.Tx) error {
		return errors.Join(
			deleteRecord(tx, bucketRuns, string(key)),
			writeRecord(tx, bucketOutputs, jobKey(run), run.Version),
			updateRecord(tx, bucketInputs, string(run.Owner()), func(r *inputRecord) { r.HasStale = false }),
		)
	})
	return nil
}

// move performs R4 for one result: it renames the result into the inbox, and records it there.
func (b *runBatch) move(run spool.Run, held heldRecord) error {
	r, err := held.row()
	if err != nil {
		return err
	}
	key := runKeyOf(run)
	name := r.publishedAs
	if err := b.rename(run, key.heldName(name), name); err != nil {
		return err
	}
	disk.Crash(disk.PointPublishedSome)
	b.dirtyRoot = true
	r.provenance.Run = &run
	r.provenance.MTime = held.MTime
	r.publishedAt(b.runs.in.cfg.seams.now())
	b.published = append(b.published, r)
	result := resultRecord{
		Input:   run.Owner(),
		Branch:  run.Branch,
		Run:     run.ID,
		Version: run.Version,
		Size:    r.size,
		MTime:   held.MTime,
		Digest:  r.digest,
	}
	return b.change(func(tx *bbolt.Tx) error {
		if err := forgetResult(tx, name); err != nil {
			return err
		}
		return errors.Join(
			writeRecord(tx, bucketResults, name, result),
			writeRecord(tx, bucketOutputs, result.outputKey(name), run.Version),
			deleteRecord(tx, bucketHeld, string(key)+name),
			updateRecord(tx, bucketRuns, string(key), func(r *runRecord) { r.Moved++ }),
		)
	})
}

// rename moves a held result into the inbox. If its stage file is gone, an earlier call has done so.
func (b *runBatch) rename(run spool.Run, entry, name string) error {
	in := b.runs.in
	stage, root := in.dirs.stage, in.dirs.root
	staged, err := stage.Stat(entry)
	if err != nil {
		root.MarkUnsynced(name)
		return ignoreMissing(err)
	}
	replaces, err := b.runs.claimName(run, name)
	if errors.Is(err, spool.ErrResultName) {
		if st, statErr := root.Stat(name); statErr == nil && st.Ino == staged.Ino { // a power cut has left both names
			b.obsolete = append(b.obsolete, entry)
			return nil
		}
	}
	if err != nil {
		return err
	}
	err = root.Put(stage, entry, name, replaces)
	if err == nil {
		return nil
	}
	if _, statErr := stage.Stat(entry); statErr != nil {
		return ledgerFault(fmt.Errorf("rename %s: %w", name, errors.Join(err, statErr)))
	}
	if errors.Is(err, fs.ErrExist) || errors.Is(err, spool.ErrUnsafe) {
		return takenError(run, name, "another entry has just taken that name", remedyMove)
	}
	return in.obstacles.explain(name, in.dirs.nameError(err))
}

// forgetResult deletes the records of the result at a path.
func forgetResult(tx *bbolt.Tx, name string) error {
	result, exists, err := readRecord[resultRecord](tx, bucketResults, name)
	if !exists {
		return err
	}
	return errors.Join(deleteRecord(tx, bucketResults, name), deleteRecord(tx, bucketOutputs, result.outputKey(name)))
}

// forgetOutput returns the change that deletes an entry of the bucket outputs, and the result that it lists.
func forgetOutput(outputKey string) recordChange {
	return func(tx *bbolt.Tx) error {
		if name := outputKey[jobKeyBytes:]; name != "" {
			result, exists, err := readRecord[resultRecord](tx, bucketResults, name)
			if err != nil {
				return err
			}
			if exists && result.outputKey(name) == outputKey {
				return forgetResult(tx, name)
			}
		}
		return deleteRecord(tx, bucketOutputs, outputKey)
	}
}

// removeStale performs R5: it removes the results that a run replaces and lacks.
func (b *runBatch) removeStale(run spool.Run) error {
	l := b.runs.ledger()
	input, _, err := getRecord[inputRecord](l, bucketInputs, string(run.Owner()))
	if err != nil {
		return err
	}
	prefix := jobKey(run)
	if input.HasStale {
		prefix = string(run.Owner())
	}
	return eachRecord(l, bucketOutputs, prefix, func(outputKey string, version spool.Version) error {
		name := outputKey[jobKeyBytes:]
		if name == "" && version != run.Version {
			return b.change(forgetOutput(outputKey))
		}
		if name == "" {
			return nil
		}
		result, exists, err := getRecord[resultRecord](l, bucketResults, name)
		if !exists || result.Run == run.ID || !result.isReplacedBy(run) {
			return err
		}
		_, isReplaced, err := getRecord[heldRecord](l, bucketHeld, string(runKeyOf(run))+name) // the change is not flushed yet
		if err != nil || isReplaced {
			return err
		}
		if err := b.removeUnchanged(name, result); err != nil {
			return err
		}
		return b.change(forgetOutput(outputKey))
	})
}

// removeUnchanged removes a result unless its content has changed, and then the directories that it leaves empty.
func (b *runBatch) removeUnchanged(name string, result resultRecord) error {
	in := b.runs.in
	root := in.dirs.root
	b.dirtyRoot = true
	root.MarkUnsynced(name)
	st, err := root.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist): // an earlier call may have stopped before the directories
	case errors.Is(err, spool.ErrUnsafe):
		return nil
	case err != nil:
		return in.obstacles.explain(name, diskError(err))
	default:
		isSame, err := result.hasContent(root, name, st)
		if err != nil {
			return in.obstacles.explain(name, diskError(err))
		}
		if !isSame {
			in.log.Info("kept an outdated result, because it was changed", "file", name)
			return nil
		}
		if err := disk.RemoveIfExists(root, name); err != nil {
			return in.obstacles.explain(name, diskError(err))
		}
	}
	removeEmptyParents(root, name)
	return nil
}

// removeEmptyParents removes the directories of a path, from the deepest, until one is not empty.
func removeEmptyParents(root *disk.Tree, name string) {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if err := root.RemoveDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return
		}
	}
}

// discardOthers removes the incomplete runs that a published run has made needless.
func (b *runBatch) discardOthers(run spool.Run) error {
	return eachRecord(b.runs.ledger(), bucketRuns, string(run.Owner()), func(_ string, other runRecord) error {
		v, err := b.runs.verdictOf(other.Run)
		if err != nil || v == runWanted {
			return err
		}
		return b.discard(other.Run)
	})
}

// discard durably removes a run that is not published. After a crash, the rest of the run is incomplete.
func (b *runBatch) discard(run spool.Run) error {
	key := runKeyOf(run)
	b.changes = append(b.changes, func(tx *bbolt.Tx) error {
		return updateRecord(tx, bucketRuns, string(key), func(r *runRecord) { r.IsPublishing = false })
	})
	err := eachRecord(b.runs.ledger(), bucketHeld, string(key), func(heldKey string, _ heldRecord) error {
		b.obsolete = append(b.obsolete, key.heldName(heldKey[len(key):]))
		return b.change(func(tx *bbolt.Tx) error { return deleteRecord(tx, bucketHeld, heldKey) })
	})
	if err != nil {
		return err
	}
	b.changes = append(b.changes, func(tx *bbolt.Tx) error { return deleteRecord(tx, bucketRuns, string(key)) })
	return b.flush()
}

// prune examines the next n inputs, and forgets each that is older than runAge and has no result in the inbox.
func (b *runBatch) prune(n int) error {
	rs := b.runs
	inputs, err := rs.ledger().recordsFrom(bucketInputs, "", string(rs.lastPruned)+"\x00", n)
	if err != nil {
		return err
	}
	rs.lastPruned = "" // the next call starts over, unless there may be more inputs
	if n > 0 && len(inputs) == n {
		rs.lastPruned = spool.InputID(inputs[n-1].key)
	}
	for _, raw := range inputs {
		input, err := decodeRecord[inputRecord](raw.key, raw.value)
		if err != nil {
			return ledgerFault(err)
		}
		if rs.in.cfg.seams.now().Sub(input.At) <= runAge {
			continue
		}
		if err := b.forgetIfTaken(raw.key); err != nil {
			return err
		}
	}
	return nil
}

// forgetIfTaken forgets an input unless any of its results may be in the inbox.
func (b *runBatch) forgetIfTaken(input string) error {
	l := b.runs.ledger()
	err := eachRecord(l, bucketOutputs, input, func(outputKey string, _ spool.Version) error {
		name := outputKey[jobKeyBytes:]
		if name == "" {
			return nil
		}
		if _, err := b.runs.in.dirs.root.Stat(name); !errors.Is(err, fs.ErrNotExist) {
			return fs.SkipAll
		}
		return nil
	})
	if errors.Is(err, fs.SkipAll) {
		return nil
	}
	if err != nil {
		return err
	}
	err = eachRecord(l, bucketOutputs, input, func(outputKey string, _ spool.Version) error { return b.change(forgetOutput(outputKey)) })
	if err != nil {
		return err
	}
	return b.change(func(tx *bbolt.Tx) error { return deleteRecord(tx, bucketInputs, input) })
}

// change adds a change, and flushes a full chunk.
func (b *runBatch) change(c recordChange) error {
	b.changes = append(b.changes, c)
	if len(b.changes) < chunkRecords {
		return nil
	}
	return b.flush()
}

// flush makes the renames and removals so far durable, and then commits their changes.
func (b *runBatch) flush() error {
	if len(b.changes) == 0 {
		return nil
	}
	in := b.runs.in
	batch := *b
	*b = runBatch{runs: b.runs}
	if err := batch.sync(); err != nil {
		in.counts.syncFailures.Add(1)
		return ledgerFault(err)
	}
	if err := in.publisher.commitRecords(batch.changes, batch.published); err != nil {
		return ledgerFault(err)
	}
	for _, entry := range batch.obsolete {
		_ = disk.RemoveIfExists(in.dirs.stage, entry) // the next recovery retries
	}
	if len(batch.published) == 0 {
		return nil
	}
	publications := make([]Publication, len(batch.published))
	for i, r := range batch.published {
		publications[i] = r.publication()
		in.counts.addPublished(r)
		in.obstacles.recordPublished(r.publishedAs)
	}
	in.cfg.Published(publications)
	return nil
}

func (b *runBatch) sync() error {
	dirs := b.runs.in.dirs
	if b.dirtyStage {
		if err := dirs.stage.Sync(); err != nil {
			return err
		}
	}
	if b.dirtyRoot {
		return dirs.root.Sync()
	}
	return nil
}
