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

// continueAbove makes the ids of this run higher than the ids of all waiting files, even if the clock
// has been set back. Files of different runs are ordered only by their seqs. Only Open may call it.
func (s *idAllocator) continueAbove(queues []*Queue) error {
	for _, q := range queues {
		err := disk.Each(q.dir.Dir, func(e disk.Entry) error {
			if epoch, seq, _, ok := spool.CutFileName(e.Name); ok && seq >= firstSeq {
				s.last = max(s.last, keyOf(epoch, seq).seq)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// finishEarlier completes the moves that a disk error has interrupted. Their files are withheld
// until then, so the files of another move would overtake them.
func (mv *mover) finishEarlier() error {
	if !mv.ordered {
		return nil
	}
	mv.claims.mu.Lock()
	defer mv.claims.mu.Unlock()
	if c := mv.claims.unfinished; c != nil && c.source != nil {
		if err := mv.claims.finishClaims(); err != nil {
			return err
		}
	}
	return mv.retryUnsynced()
}
