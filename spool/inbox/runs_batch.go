package inbox

import (
	"errors"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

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
		return errors.Join(b.runs.in.replacements.sync(), dirs.root.Sync())
	}
	return nil
}

// discard durably removes a run that is not published. After a crash, the rest of the run is incomplete. If there is a
// cause, the inbox rejects the run's other results with it.
func (b *runBatch) discard(p runPlan, cause string) error {
	key := p.key()
	now := b.runs.in.cfg.seams.now()
	b.changes = append(b.changes, func(tx *bbolt.Tx) error {
		return updateRecord(tx, bucketRuns, string(key), func(r *runRecord) {
			r.runPlan = p
			r.IsPublishing = false
		})
	})
	err := eachRecord(b.runs.ledger(), bucketHeld, string(key), func(heldKey string, _ heldRecord) error {
		b.obsolete = append(b.obsolete, key.heldName(heldKey[len(key):]))
		return b.change(func(tx *bbolt.Tx) error { return deleteRecord(tx, bucketHeld, heldKey) })
	})
	if err != nil {
		return err
	}
	b.changes = append(b.changes, func(tx *bbolt.Tx) error {
		if cause == "" {
			return deleteRecord(tx, bucketRuns, string(key))
		}
		return writeRecord(tx, bucketRuns, string(key), runRecord{runPlan: p, At: now, Rejection: cause, IsDiscarded: true})
	})
	return b.flush()
}
