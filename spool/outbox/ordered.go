package outbox

import (
	"errors"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// In an ordered outbox (intake.Config.Ordered), the seqs of all waiting files ascend in the order in
// which the files were completed, and a queue hands out its files in the order of their seqs. Every
// step that handles a batch stops at the first file for which it fails.

// errBehind is why a file is not claimed or moved after an earlier file of its batch has failed.
var errBehind = errors.New("an earlier file of the ordered outbox could not be moved")

// continueAboveWaitingIDs makes the ids of this run higher than the ids of all waiting files, even if
// the clock has been set back. Files of different runs are ordered only by their seqs.
func (o *Outbox) continueAboveWaitingIDs() error {
	if !o.cfg.Ordered {
		return nil
	}
	for _, q := range o.Queues() {
		err := disk.Each(q.dir.Dir, func(e disk.Entry) error {
			if epoch, seq, _, ok := spool.CutFileName(e.Name); ok && seq >= firstSeq {
				o.ids.last = max(o.ids.last, keyOf(epoch, seq).seq) // there are no concurrent callers yet
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// finishEarlierMoves completes the moves that a disk error has interrupted. Their files are withheld
// until then, so the files of another move would overtake them.
func (o *Outbox) finishEarlierMoves() error {
	if !o.cfg.Ordered {
		return nil
	}
	o.claiming.mu.Lock()
	defer o.claiming.mu.Unlock()
	if c := o.claiming.unfinished; c != nil && c.source != nil {
		if err := o.finishClaims(); err != nil {
			return err
		}
	}
	return o.retryUnsyncedMoves()
}

// Ordered reports whether the outbox keeps the order of its files.
func (o *Outbox) Ordered() bool { return o.cfg.Ordered }
