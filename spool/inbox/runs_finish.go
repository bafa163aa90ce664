package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// finish performs R4 and R5, up to the next flush. It may be repeated after an error or a crash.
func (b *runBatch) finish(c *nameClaims) error {
	p := c.runPlan
	record, _, err := b.runs.recordOf(p)
	if err != nil {
		return err
	}
	index := record.Moved
	err = b.eachHeld(p, func(held heldRecord) error {
		index++
		return b.move(c, held, index-1)
	})
	if err != nil {
		return err
	}
	if err := b.removeStale(c); err != nil {
		return err
	}
	b.changes = append(b.changes, func(tx *bbolt.Tx) error {
		for _, key := range slices.Compact(append(p.repeatKeys(), p.jobKeyOf(p.Run.Branch))) {
			if err := writeRecord(tx, bucketOutputs, key, p.Run.Version); err != nil {
				return err
			}
		}
		return errors.Join(
			deleteRecord(tx, bucketRuns, string(p.key())),
			updateRecord(tx, bucketInputs, string(p.Run.Owner()), func(r *inputRecord) { r.HasStale = false }),
		)
	})
	return nil
}

// eachHeld visits the results of a run that have no record in the inbox yet. For a numbered inbox, it sorts them as their
// outbox did, so that page 2 precedes page 10.
func (b *runBatch) eachHeld(p runPlan, visit func(heldRecord) error) error {
	l := b.runs.ledger()
	if p.Place.Number == 0 {
		return eachRecord(l, bucketHeld, string(p.key()), func(_ string, held heldRecord) error { return visit(held) })
	}
	var names []string
	err := l.eachChunk(bucketHeld, string(p.key()), func(chunk []rawRecord) error {
		for _, raw := range chunk {
			names = append(names, raw.key[len(p.key()):])
		}
		return nil
	})
	if err != nil {
		return err
	}
	slices.SortFunc(names, spool.CompareNames)
	for _, name := range names {
		held, _, err := getRecord[heldRecord](l, bucketHeld, string(p.key())+name)
		if err != nil {
			return err
		}
		if err := visit(held); err != nil {
			return err
		}
	}
	return nil
}

// move performs R4 for one result: it renames the result into the inbox, and records it there.
func (b *runBatch) move(c *nameClaims, held heldRecord, index int) error {
	r, err := held.row()
	if err != nil {
		return err
	}
	p, run := c.runPlan, c.Run
	wanted := r.publishedAs
	name := p.Place.pathOf(wanted, index)
	r.publishedAs = name
	err = b.rename(c, p.key().heldName(wanted), r)
	r.isSuperseded = errors.Is(err, errOvertaken)
	if err != nil && !r.isSuperseded {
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
		Variant: p.Variant,
		Run:     run.ID,
		Version: run.Version,
		Resent:  run.Resent,
		Size:    r.size,
		Digest:  r.digest,
	}
	return b.change(func(tx *bbolt.Tx) error {
		if !r.isSuperseded {
			if err := recordResult(tx, name, result); err != nil {
				return err
			}
		}
		return errors.Join(
			deleteRecord(tx, bucketHeld, string(p.key())+wanted),
			updateRecord(tx, bucketRuns, string(p.key()), func(r *runRecord) { r.Moved++ }),
		)
	})
}

// rename moves a held result to the path in its row. If its stage file is gone, an earlier call has done so. It returns
// errOvertaken if it drops the result.
func (b *runBatch) rename(c *nameClaims, entry string, r row) error {
	in := b.runs.in
	stage, root := in.dirs.stage, in.dirs.root
	name := r.publishedAs
	staged, err := stage.Stat(entry)
	if err != nil {
		root.MarkUnsynced(name)
		return ignoreMissing(err)
	}
	if st, err := root.Stat(name); err == nil && st.Ino == staged.Ino && staged.Links > 1 { // a power cut has left both names
		root.MarkUnsynced(name)
		b.obsolete = append(b.obsolete, entry)
		return nil
	}
	claimed, err := c.claim(name, r.digest)
	if errors.Is(err, errSuperseded) { // only a run that was interrupted can meet a newer result here
		return takenError(c.Run, name, "a newer result has that name", remedyMove)
	}
	if err != nil {
		return err
	}
	if claimed.yields {
		b.obsolete = append(b.obsolete, entry)
		return errOvertaken
	}
	if claimed.obstacle != "" {
		if err := b.removeObstacle(c, claimed.obstacle); err != nil {
			return err
		}
	}
	err = b.put(entry, r, claimed.replaces)
	if err == nil {
		return nil
	}
	if _, statErr := stage.Stat(entry); statErr != nil {
		return ledgerFault(fmt.Errorf("rename %s: %w", name, errors.Join(err, statErr)))
	}
	if errors.Is(err, fs.ErrExist) || errors.Is(err, spool.ErrUnsafe) {
		return takenError(c.Run, name, "another entry has just taken that name", remedyMove)
	}
	return c.diskError(name, err)
}

// put is the rename of R4. A result that replaces another is watched like an update.
func (b *runBatch) put(entry string, r row, replaces bool) (err error) {
	in := b.runs.in
	s := &staging{row: r}
	if replaces && in.cfg.watchesResults() {
		s.tag, err = in.tags.tagAt(in.dirs.stage, entry, r.publishedAs)
		if err != nil {
			return err
		}
	}
	_, err = in.replacements.around(s, entry, !fingerprintOf(s.tag).isZero(), func() (unpublished bool, err error) {
		err = in.dirs.root.Put(in.dirs.stage, entry, r.publishedAs, replaces)
		return err != nil, err
	})
	return err
}

// removeResult removes an obsolete result. Its absence must not look like the work of a consumer.
func (b *runBatch) removeResult(name string) error {
	if err := b.runs.in.replacements.releasePath(name); err != nil {
		return err
	}
	b.runs.in.counts.obsoleted.Add(1)
	return disk.RemoveIfExists(b.runs.in.dirs.root, name)
}

// removeObstacle durably removes an entry that consists of obsolete results. It checks each file again, because a user may
// have added one since the claim.
func (b *runBatch) removeObstacle(c *nameClaims, entry string) error {
	root := b.runs.in.dirs.root
	err := c.walk(entry, func(name string, st disk.Stat) error {
		remove := root.RemoveDir
		if !st.Mode.IsDir() {
			if err := c.checkFile(name, st, nil); err != nil {
				return err
			}
			remove = b.removeResult
		}
		root.MarkUnsynced(name)
		if err := remove(name); err != nil {
			return c.diskError(name, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return ledgerFault(root.Sync())
}

// recordResult replaces the records of the result at a path.
func recordResult(tx *bbolt.Tx, name string, result resultRecord) error {
	if err := forgetResult(tx, name); err != nil {
		return err
	}
	return errors.Join(writeRecord(tx, bucketResults, name, result), writeRecord(tx, bucketOutputs, result.outputKey(name), result.Version))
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

// removeStale performs R5: it removes the results that a run replaces and lacks. These have passed the same pools.
func (b *runBatch) removeStale(c *nameClaims) error {
	input, _, err := b.runs.inputOf(c.Run.Owner())
	if err != nil {
		return err
	}
	prefix := c.jobKey()
	if input.HasStale {
		prefix = string(c.Run.Owner())
		isCurrent := func(made laneRecord) bool { return made.Version.Compare(c.Run.Version) >= 0 }
		if err := b.forgetLanes(prefix, isCurrent); err != nil {
			return err
		}
	}
	unrecorded := map[string]bool{} // the run has published them, but the changes are not flushed
	for _, r := range b.published {
		unrecorded[r.publishedAs] = true
	}
	folded, err := b.foldedPaths(c.runPlan)
	if err != nil {
		return err
	}
	return b.runs.eachReplaced(c.runPlan, prefix, func(outputKey, name string, result resultRecord) error {
		if unrecorded[name] {
			return nil
		}
		if name != "" && !folded[strings.ToLower(name)] {
			if err := b.removeUnchanged(c, name, result); err != nil {
				return err
			}
		}
		return b.change(forgetOutput(outputKey))
	})
}

// foldedPaths returns the paths that a run has published, in lower case, if the inbox ignores case. A message may have
// entered a directory of another spelling, where the record of an old result would find it.
func (b *runBatch) foldedPaths(p runPlan) (map[string]bool, error) {
	if !b.runs.ignoresCase() {
		return nil, nil
	}
	folded := map[string]bool{}
	for _, r := range b.published {
		folded[strings.ToLower(r.publishedAs)] = true
	}
	return folded, eachRecord(b.runs.ledger(), bucketOutputs, p.jobKey(), func(outputKey string, version spool.Version) error {
		if version == p.Run.Version {
			folded[strings.ToLower(outputKey[jobKeyBytes:])] = true
		}
		return nil
	})
}

// eachReplaced is eachObsolete, and then visits the results of the run's predecessors.
func (rs *runStore) eachReplaced(p runPlan, prefix string, visit func(outputKey, name string, result resultRecord) error) error {
	if err := rs.eachObsolete(p, prefix, visit); err != nil {
		return err
	}
	for _, owner := range p.Predecessors {
		if err := rs.eachObsolete(p, string(owner), visit); err != nil {
			return err
		}
	}
	return nil
}

// eachObsolete visits the entries of the bucket outputs that have a prefix, and that a run makes obsolete. name is "" for
// the entry of a job.
func (rs *runStore) eachObsolete(p runPlan, prefix string, visit func(outputKey, name string, result resultRecord) error) error {
	return eachRecord(rs.ledger(), bucketOutputs, prefix, func(outputKey string, version spool.Version) error {
		name := outputKey[jobKeyBytes:]
		isOlder := version.Compare(p.Run.Version) < 0
		if name == "" && isOlder {
			return visit(outputKey, "", resultRecord{})
		}
		if isOwnJob := outputKey[:jobKeyBytes] == p.jobKey(); name == "" || (!isOlder && !isOwnJob) {
			return nil
		}
		result, exists, err := getRecord[resultRecord](rs.ledger(), bucketResults, name)
		if !exists || result.outputKey(name) != outputKey || result.Run == p.Run.ID {
			return err
		}
		return visit(outputKey, name, result)
	})
}

// removeListed is removeUnchanged for the result that an entry of the bucket outputs lists, if it lists one.
func (b *runBatch) removeListed(c *nameClaims, outputKey string) error {
	name := outputKey[jobKeyBytes:]
	result, exists, err := getRecord[resultRecord](b.runs.ledger(), bucketResults, name)
	if !exists || result.outputKey(name) != outputKey {
		return err
	}
	return b.removeUnchanged(c, name, result)
}

// removeUnchanged removes a result unless its content has changed, and then the directories that it leaves empty.
func (b *runBatch) removeUnchanged(c *nameClaims, name string, result resultRecord) error {
	in := b.runs.in
	root := in.dirs.root
	b.dirtyRoot = true
	root.MarkUnsynced(name)
	listed, err := root.ListedPath(name)
	if err != nil {
		return c.diskError(name, err)
	}
	st, err := root.Stat(name)
	switch {
	case listed != name, errors.Is(err, spool.ErrUnsafe), err == nil && st.Mode.IsDir(): // another entry has taken its place
		return nil
	case errors.Is(err, fs.ErrNotExist): // an earlier call may have stopped before the directories
	case err != nil:
		return c.diskError(name, err)
	default:
		isSame, err := c.isUnchanged(name, st, result)
		if err != nil {
			return err
		}
		if !isSame {
			in.log.Info("kept an outdated result, because it was changed", "file", name)
			return nil
		}
		if err := b.removeResult(name); err != nil {
			return c.diskError(name, err)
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
