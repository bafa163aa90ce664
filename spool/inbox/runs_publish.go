package inbox

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"io/fs"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// This file takes the results of a group through R1 to R3, and gives them their outcomes. runs_finish.go has R4 and R5.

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
		run := s.claims.Run
		name := strings.ToLower(s.row.publishedAs)
		if run.Results > 1 || names[name] || inputs[run.Owner()] || inputs[run.Root] {
			return max(1, i)
		}
		names[name] = true
		inputs[run.Owner()] = true
		inputs[run.Root] = true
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

// dropUnwanted drops a result that the inbox does not need, and rejects a result of a discarded run.
func (b *runBatch) dropUnwanted(s *staging) error {
	if !s.mayBeRenamed() {
		return spool.ErrBehind
	}
	v, err := b.runs.verdictOf(s.claims.runPlan)
	if err != nil {
		return err
	}
	if v != runWanted {
		b.drop(s, v)
		return nil
	}
	if s.claims.Run.Results == 1 {
		return nil
	}
	record, _, err := b.runs.recordOf(s.claims.runPlan)
	if record.IsDiscarded {
		return record.discardedError()
	}
	return err
}

// drop acknowledges and removes a result.
func (b *runBatch) drop(s *staging, v verdict) {
	in := b.runs.in
	_ = in.parts.remove(s.row.key) // otherwise it is a leftover, and a later recovery retries
	if v == runRepeated {
		in.counts.duplicates.Add(1)
	} else {
		s.row.isSuperseded = true
		in.cfg.Published([]Publication{s.row.publication()})
	}
	b.acknowledge(s, v == runRepeated)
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
	run := s.claims.Run
	key := s.claims.key()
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
		if err := b.discardOthers(s.claims.runPlan); err != nil {
			return err
		}
		s.row.publishedAs = s.claims.Place.pathOf(s.row.publishedAs, s.claims.Run.Results-1)
		b.acknowledge(s, false)
	}
	return nil
}

// verify performs R2: it checks that a run is complete, and chooses the paths of its results.
func (b *runBatch) verify(last *staging) error {
	c := last.claims
	record, _, err := b.runs.recordOf(c.runPlan)
	switch {
	case err != nil:
		return err
	case record.IsPublishing: // the check has passed before
		c.runPlan = record.runPlan
		c.isPublishing = true
		return nil
	case !record.completes(c.Run):
		return incompleteError(c.Run, record)
	}
	content, err := b.sumResults(last)
	if err != nil {
		return err
	}
	if c.Run.Spread != spool.SpreadOne {
		c.Variant = c.Run.Branch.Sub("content " + content.String())
		if err := b.endFailedRun(c); err != nil {
			return err
		}
		if v, err := b.runs.verdictOf(c.runPlan); err != nil || v != runWanted {
			return cmp.Or(err, b.dropRun(last, v))
		}
	}
	err = c.place(last.row)
	if !errors.Is(err, errSuperseded) {
		return err
	}
	if err := b.giveWayToSuccessor(c); err != nil {
		return err
	}
	return b.dropRun(last, runSuperseded)
}

// sumResults checks that all results of a run are in stage/. It returns a hash of their names and contents.
func (b *runBatch) sumResults(last *staging) (sum spool.Digest, _ error) {
	c := last.claims
	present := 0
	err := c.eachResult(last.row, func(r row) error {
		one := sha256.Sum256(append(r.digest[:], r.name...))
		subtle.XORBytes(sum[:], sum[:], one[:])
		if r.key == last.row.key {
			return nil
		}
		if _, err := b.runs.in.dirs.stage.Stat(c.key().heldName(r.publishedAs)); err != nil {
			return ignoreMissing(err)
		}
		present++
		return nil
	})
	if err == nil && present < c.Run.Results-1 {
		return sum, lostError(c.Run, present)
	}
	return sum, err
}

// dropRun drops a complete run that has turned out to be needless. It records the run as published, so that the inbox holds
// neither a result that is sent again nor the incomplete runs that this run has followed.
func (b *runBatch) dropRun(last *staging, v verdict) error {
	if v == runWanted {
		return nil
	}
	p := last.claims.runPlan
	sharesVariant := v == runRepeated && p.Run.Lane.Inbox != ""
	if sharesVariant {
		b.recordLane(p)
	}
	if p.Run.Results > 1 || v == runSuperseded || sharesVariant {
		b.changes = append(b.changes, func(tx *bbolt.Tx) error {
			return errors.Join(b.runs.recordInput(tx, p), writeRecord(tx, bucketOutputs, p.repeatKeys()[0], p.Run.Version))
		})
		if err := b.discard(p, ""); err != nil {
			return err
		}
		if err := b.discardOthers(p); err != nil {
			return err
		}
	}
	b.drop(last, v)
	return nil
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
	c := last.claims
	if c.isPublishing { // the inbox has this result already
		return b.runs.in.parts.remove(last.row.key)
	}
	if err := b.hold(last); err != nil {
		return err
	}
	c.isPublishing = true
	p := c.runPlan
	if p.Run.Lane.Inbox != "" {
		b.recordLane(p)
	}
	for _, owner := range p.Predecessors {
		b.changes = append(b.changes, b.runs.markSucceeded(owner, p.Run.Version.LatestSeq()))
	}
	b.changes = append(b.changes, func(tx *bbolt.Tx) error {
		err := updateRecord(tx, bucketRuns, string(p.key()), func(r *runRecord) {
			r.runPlan = p
			r.IsPublishing = true
			r.Rejection = ""
		})
		if p.Place.Number != 0 {
			err = errors.Join(err, raiseNumber(tx, p.Place.Number+uint64(p.Run.Results)-1))
		}
		return errors.Join(err, b.runs.recordInput(tx, p))
	})
	return nil
}

// recordInput makes the version of a run the newest one of its input.
func (rs *runStore) recordInput(tx *bbolt.Tx, p runPlan) error {
	run := p.Run
	return updateRecord(tx, bucketInputs, string(run.Owner()), func(r *inputRecord) {
		*r = inputRecord{
			Version:     run.Version,
			First:       run.First,
			Pool:        run.Pool,
			Root:        run.Root,
			Entry:       run.EntryPool(),
			IsCopied:    run.IsCopied,
			Source:      run.Source,
			Deleted:     run.Deleted,
			Place:       cmp.Or(p.Place, r.Place),
			At:          rs.in.cfg.seams.now(),
			Lanes:       r.lanesWith(run),
			SucceededAt: r.SucceededAt,
			HasStale:    r.HasStale || r.Version.Compare(run.Version) != 0,
		}
	})
}

// finishOrGiveUp is finish for the run of a last result. If the only result of a run cannot be moved, the inbox forgets
// the run, because the sender keeps the result. Any other run may be partly published, so maintain keeps trying.
func (b *runBatch) finishOrGiveUp(last *staging) error {
	c := last.claims
	err := b.finish(c)
	if err == nil || errors.Is(err, spool.ErrInDoubt) {
		return err
	}
	_, statErr := b.runs.in.dirs.stage.Stat(c.key().heldName(last.row.publishedAs))
	if isUnmoved := statErr == nil; !isUnmoved || c.Run.Results > 1 {
		return cmp.Or(b.flush(), err)
	}
	if c.isMessage() && errors.Is(err, spool.ErrResultName) { // the next attempt chooses another name
		err = errOccupied
	}
	return cmp.Or(b.discard(c.runPlan, ""), err)
}
