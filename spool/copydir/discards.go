package copydir

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

// A copy that is missing from the outbox counts as delivered. A drop therefore has these steps:
//
//	D1 create a note in discards/, sync
//	D2 remove the copy
//	D3 flag the record in the log, sync; this may precede D2
//	D4 remove the note, sync

const discardsName = "discards"

func discardNote(key sum, size int64) string { return fmt.Sprintf("%d.%x", size, key[:]) }

// PrepareDiscard implements outbox.Observer. It performs D1.
func (c *Copies) PrepareDiscard(dir disk.Dir, items []outbox.Item) error {
	state, err := sidecar.DurableSub(dir, stateName)
	if err != nil {
		return err
	}
	defer func() { _ = state.Close() }() // DurableSub syncs it
	notes, err := sidecar.DurableSub(state, discardsName)
	if err != nil {
		return err
	}
	defer func() { _ = notes.Close() }() // it is synced below
	for _, it := range items {
		note, err := notes.Create(discardNote(sumOf(it.Name), it.Size), 0o640)
		if err == nil {
			err = note.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		c.Discarded(it.Name, it.Size) // even if D2 fails, so that the note does not outlive its version
	}
	return notes.Sync()
}

// loadDiscards continues the drops that a crash has interrupted.
func (c *Copier) loadDiscards() error {
	return c.withDiscardNotes(func(notes disk.Dir) error {
		return disk.Each(notes, func(e disk.Entry) error {
			digits, _, _ := strings.Cut(e.Name, ".")
			if size, err := strconv.ParseInt(digits, 10, 64); err == nil {
				c.cfg.Copies.update(keyOfStaged(e.Name), func(h *heldCopies) { h.discarded = append(h.discarded, size) })
			}
			return nil
		})
	})
}

// finishDiscards performs D3 and D4.
func (c *Copier) finishDiscards() error {
	discarded := c.cfg.Copies.listDiscarded()
	if err := c.recordDiscarded(discarded); err != nil || len(discarded) == 0 {
		return err
	}
	return c.withDiscardNotes(func(notes disk.Dir) error {
		for key, sizes := range discarded {
			for _, size := range sizes {
				if err := disk.RemoveIfExists(notes, discardNote(key, size)); err != nil {
					return err
				}
			}
		}
		return notes.Sync()
	})
}

// withDiscardNotes calls use unless no copy was ever dropped.
func (c *Copier) withDiscardNotes(use func(notes disk.Dir) error) error {
	notes, err := c.store.Parent.Sub(discardsName, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(use(notes), notes.Close())
}
