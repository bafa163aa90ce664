package copydir

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// A copy that is missing from the outbox counts as delivered. A drop therefore has these steps:
//
//	D1 create a flag file in discards/, sync
//	D2 remove the copy
//	D3 record the discard in the log, sync; this may precede D2
//	D4 remove the flag file, sync
//
// The drop cannot wait for D3, because the copier may hang in the copied directory. A crash between D1 and D2 shows a file
// as discarded that is still sent. On a full disk, the outbox continues without D1.

const discardsName = "discards"

func discardFlag(key ledger.Sum, size int64) string { return fmt.Sprintf("%d.%x", size, key[:]) }

// PrepareDiscard implements outbox.Observer. It performs D1.
func (c *Copies) PrepareDiscard(dir disk.Dir, items []outbox.Item) error {
	state, err := connector.DurableSub(dir, stateName)
	if err != nil {
		return err
	}
	defer func() { _ = state.Close() }() // DurableSub syncs it
	discards, err := connector.DurableSub(state, discardsName)
	if err != nil {
		return err
	}
	defer func() { _ = discards.Close() }() // it is synced below
	for _, it := range items {
		if err := createEmpty(discards, discardFlag(ledger.SumOf(it.Name), it.Size)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		c.Discarded(it.Name, it.Size) // even if D2 fails, so that the flag file does not outlive its version
	}
	return discards.Sync()
}

// loadDiscards continues the drops that a crash has interrupted.
func (c *Copies) loadDiscards(state disk.Dir) error {
	return inSub(state, discardsName, func(discards disk.Dir) error {
		return disk.Each(discards, func(e disk.Entry) error {
			digits, _, _ := strings.Cut(e.Name, ".")
			if size, err := strconv.ParseInt(digits, 10, 64); err == nil {
				c.update(keyOfStaged(e.Name), func(h *heldCopies) { h.discarded = append(h.discarded, size) })
			}
			return nil
		})
	})
}

// finishDiscards performs D3 and D4.
func (c *Copies) finishDiscards(state disk.Dir, l *ledger.Ledger) error {
	discarded := c.listDiscarded()
	if err := c.recordDiscarded(l, discarded); err != nil || len(discarded) == 0 {
		return err
	}
	return inSub(state, discardsName, func(discards disk.Dir) error {
		for key, sizes := range discarded {
			for _, size := range sizes {
				if err := disk.RemoveIfExists(discards, discardFlag(key, size)); err != nil {
					return err
				}
			}
		}
		return discards.Sync()
	})
}

// finishLastDiscards is finishDiscards after the last step. It loads the log again, because that step may have been interrupted.
func (c *Copies) finishLastDiscards(state disk.Dir) error {
	if len(c.listDiscarded()) == 0 || checkLog(state) != nil {
		return nil
	}
	l, err := ledger.Open(state)
	if err != nil {
		return err
	}
	return errors.Join(c.finishDiscards(state, l), l.Close())
}

// recordDiscarded performs D3. A copy of another size was an earlier version.
func (c *Copies) recordDiscarded(l *ledger.Ledger, discarded map[ledger.Sum][]int64) error {
	for key, sizes := range discarded {
		if r := l.Record(key); mayHaveSize(r, sizes) {
			l.Discard(key)
		}
		if err := l.CommitIfLarge(); err != nil {
			return err
		}
	}
	if err := l.Commit(); err != nil {
		return err
	}
	for key, sizes := range discarded {
		c.update(key, func(h *heldCopies) { h.discarded = h.discarded[len(sizes):] })
	}
	return nil
}

// mayHaveSize reports whether a version has one of the sizes. 0 matches, because the size of a vanished copy is unknown.
func mayHaveSize(r ledger.Record, sizes []int64) bool {
	return slices.Contains(sizes, r.Size) || slices.Contains(sizes, 0)
}

func createEmpty(dir disk.Dir, name string) error {
	f, err := dir.Create(name, 0o640)
	if err != nil {
		return err
	}
	return f.Close()
}
