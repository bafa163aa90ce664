package inbox

import (
	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
)

// This file keeps the late jobs of a deleted original from mixing with the results of its successor.

// giveWayToSuccessor removes the results of a deleted original whose late run has met a result of its successor. Other jobs
// of a chain may have published them under names that the successor lacks.
func (b *runBatch) giveWayToSuccessor(c *nameClaims) error {
	if c.succeededAt == 0 {
		return nil
	}
	owner := c.Run.Owner()
	err := eachRecord(b.runs.ledger(), bucketOutputs, string(owner), func(outputKey string, _ spool.Version) error {
		if err := b.removeListed(c, outputKey); err != nil {
			return err
		}
		return b.change(forgetOutput(outputKey))
	})
	if err != nil {
		return err
	}
	p := c.runPlan
	b.changes = append(b.changes, func(tx *bbolt.Tx) error { return b.runs.recordInput(tx, p) })
	return b.change(b.runs.markSucceeded(owner, c.succeededAt))
}

// markSucceeded returns the change after which the inbox drops the runs of an input that were claimed before a seq.
func (rs *runStore) markSucceeded(owner spool.InputID, seq uint64) recordChange {
	return func(tx *bbolt.Tx) error {
		r, exists, err := readRecord[inputRecord](tx, bucketInputs, string(owner))
		if !exists {
			return err
		}
		r.SucceededAt = max(r.SucceededAt, seq)
		r.At = rs.in.cfg.seams.now()
		return writeRecord(tx, bucketInputs, string(owner), r)
	}
}
