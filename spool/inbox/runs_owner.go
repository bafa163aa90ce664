package inbox

import (
	"fmt"
	"path"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// This file decides whose result a file in the inbox is.

// resultAt returns the record of the file at a path. Without a record, the tag says whose result the file is, but not
// whether it was changed.
func (rs *runStore) resultAt(name string, st disk.Stat) (_ resultRecord, isResult bool, _ error) {
	recorded, isRecorded, err := getRecord[resultRecord](rs.ledger(), bucketResults, name)
	keepsAllFiles := rs.in.cfg.OnConflict != ConflictReplace
	if mayBeResult := keepsAllFiles || recorded.Size == st.Size; err != nil || (isRecorded && mayBeResult) {
		return recorded, isRecorded, err
	}
	if keepsAllFiles {
		return resultRecord{}, false, nil
	}
	tag, err := rs.in.tags.tagAt(rs.in.dirs.root, name, name)
	if err != nil {
		return resultRecord{}, false, ledgerFault(err)
	}
	tagged := resultVersionOf(tag)
	if isRecorded && recorded.Input == tagged.input {
		return recorded, true, nil
	}
	if _, isKnown, err := rs.inputOf(tagged.input); err != nil || isKnown {
		return resultRecord{Input: tagged.input, Version: tagged.version}, isKnown, err
	}
	return resultRecord{}, false, nil
}

// inputOfResult returns the record of a result's input.
func (rs *runStore) inputOfResult(r resultRecord) (inputRecord, error) {
	if r.isAdopted() {
		return inputRecord{First: r.First, IsCopied: true}, nil
	}
	input, _, err := rs.inputOf(r.Input)
	return input, err
}

// relation says what a published result is for a run that wants its name.
type relation uint8

const (
	resultForeign  relation = iota
	resultObsolete          // of an older version, of a deleted original, or of an unfinished run of the same job
	resultNewer             // of a newer version, or of the successor of the run's deleted original
	resultVariant           // of a differing run of the same job; see runPlan.Variant
)

// relationTo compares a result of the given input with a run.
func (r resultRecord) relationTo(p runPlan, input inputRecord) relation {
	run := p.Run
	if !r.hasInputOf(run, input) {
		return r.relationToOtherInput(run, input)
	}
	switch order := r.compareVersion(run, input); {
	case order < 0:
		return resultObsolete
	case order > 0:
		return resultNewer
	case r.Input != run.Owner(), r.Branch != run.Branch && r.Branch != "":
		return resultForeign
	case r.Variant != p.Variant:
		return resultVariant
	}
	return resultObsolete
}

// compareVersion orders a result and a run of one input. A retry or a move of a job concerns only the pool that has got it
// from the sender, so it does not make the results of another such pool older.
func (r resultRecord) compareVersion(run spool.Run, input inputRecord) int {
	if r.Input == run.Owner() || input.Entry == run.EntryPool() {
		return r.Version.Compare(run.Version)
	}
	sent := spool.Version{Position: r.Version.Position, Resend: r.Resent}
	return sent.Compare(spool.Version{Position: run.Version.Position, Resend: run.Resent})
}

// relationToOtherInput is relationTo for a result of another file. A job's statement of a deletion concerns only the
// versions that were claimed before that job was claimed or retried.
func (r resultRecord) relationToOtherInput(run spool.Run, input inputRecord) relation {
	if !input.hasSourceOf(run) {
		return resultForeign
	}
	claimed, runClaimed := r.Version.Position.Seq, run.Version.Position.Seq
	isOfDeleted := run.Deleted.Has(input.First.Path) && claimed < run.Version.LatestSeq()
	isRunOfDeleted := input.Deleted.Has(run.First.Path) && runClaimed < r.Version.LatestSeq()
	switch {
	case isOfDeleted && (!isRunOfDeleted || claimed < runClaimed):
		return resultObsolete
	case isRunOfDeleted:
		return resultNewer
	}
	return resultForeign
}

// hasInputOf reports whether a result of the given input belongs to the run's input, whichever pools the two have passed.
func (r resultRecord) hasInputOf(run spool.Run, input inputRecord) bool {
	hasSamePath := input.First == run.First && !run.First.IsShortened()
	switch {
	case r.isAdopted():
		return run.IsCopied && hasSamePath
	case r.Input == run.Owner(), input.Root == run.Root:
		return true
	case !run.IsCopied: // version 0.12.0 states no root
		return hasSamePath && input.Root == "" && input.Version.Position.Seq == run.Version.Position.Seq
	case input.Source != "" && input.Source == run.Source: // the sender has lost its outbox
		return hasSamePath
	}
	return r.Input == spool.OwnerOf(run.Root, input.Pool)
}

// isOtherFormatOf reports whether this input and a run's input can take each other's place, as film.mkv follows a
// deleted film.avi. The results of any other deleted file may be all that is left of it.
func (r inputRecord) isOtherFormatOf(run spool.Run) bool {
	stem := func(name string) string { return strings.TrimSuffix(name, path.Ext(name)) }
	isOtherFormat := r.First.Path != run.First.Path && stem(r.First.Path) == stem(run.First.Path)
	hasSamePools := r.Pool == run.Pool && (r.Entry == "" || r.Entry == run.EntryPool())
	return isOtherFormat && hasSamePools
}

// isCopied also covers the records of version 0.12.0.
func (r inputRecord) isCopied() bool { return r.IsCopied || (r.Root == "" && r.Version.Resend == 0) }

// hasSourceOf reports whether two inputs come from one copied directory, as far as that is known.
func (r inputRecord) hasSourceOf(run spool.Run) bool {
	if !r.isCopied() || !run.IsCopied || r.First.Sender != run.First.Sender {
		return false
	}
	return r.Source == "" || run.Source == "" || r.Source == run.Source
}

// FormerResult is a result that an inbox has published without a record, as version 0.12.0 did without the option results.
type FormerResult struct {
	Path   string
	Size   int64
	Digest spool.Digest
	Input  spool.Input
}

// metaAdopted is the ledger's meta key that exists once the former results have their records.
var metaAdopted = []byte("adopted")

// adoptOnce records the results from Config.FormerResults that are still in the inbox. A new version of their input may then
// replace them if they are unchanged. The caller must not hold workMu.
func (rs *runStore) adoptOnce() {
	if rs.in.cfg.FormerResults == nil {
		return
	}
	rs.adoption.Do(func() {
		if err := rs.adopt(); err != nil {
			rs.in.log.Warn("cannot find out which files are earlier results, so new results do not replace them", "err", err,
				"remedy", "restart the node to try again")
		}
	})
}

func (rs *runStore) adopt() error {
	var isDone bool
	err := rs.ledger().db.View(func(tx *bbolt.Tx) error {
		isDone = tx.Bucket(bucketMeta).Get(metaAdopted) != nil
		return nil
	})
	if err != nil || isDone {
		return err
	}
	var changes []recordChange
	commit := func() error {
		defer func() { changes = nil }()
		return rs.in.publisher.runBetweenGroups(func() error { return rs.in.publisher.commitRecords(changes, nil) })
	}
	err = rs.in.cfg.FormerResults(func(former FormerResult) error {
		st, err := rs.in.dirs.root.Stat(former.Path)
		if err != nil || st.Size != former.Size {
			return nil
		}
		changes = append(changes, former.record)
		if len(changes) < chunkRecords {
			return nil
		}
		return commit()
	})
	if err != nil {
		return fmt.Errorf("read the history: %w", err)
	}
	changes = append(changes, func(tx *bbolt.Tx) error { return putMeta(tx, metaAdopted, []byte{rowVersion}) })
	return commit()
}

func (f FormerResult) record(tx *bbolt.Tx) error {
	existing, exists, err := readRecord[resultRecord](tx, bucketResults, f.Path)
	if err != nil || (exists && !existing.isAdopted()) {
		return err
	}
	return writeRecord(tx, bucketResults, f.Path, resultRecord{First: f.Input, Size: f.Size, Digest: f.Digest})
}
