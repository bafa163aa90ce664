package each

import (
	"context"
	"encoding/hex"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

// Selection is a subset of the dead letters of an inbox. Its methods work as on DeadLetters, but
// do not read the other dead letters.
type Selection struct {
	Aside DeadLetters
	// Select reports whether a dead letter belongs to the subset. It gets only what the directory
	// entry reveals. The entry of a long path holds a hash instead of the name, so name is "" for
	// any entry that looks like such a hash. A nil function selects all dead letters.
	Select func(id spool.ID, name string) bool
}

// Each calls visit for every selected dead letter.
func (s Selection) Each(ctx context.Context, visit func(Dead) error) error {
	return s.Aside.walk(ctx, s, func(_ asideDirs, one Dead) error { return visit(one) })
}

// Retry moves the selected dead letters back to the inbox if match returns true for them.
func (s Selection) Retry(ctx context.Context, match func(Dead) bool) error {
	return s.Aside.change(ctx, s, match, func(d asideDirs, one Dead) error {
		_, err := sidecar.MoveFree(d.dead, one.entry(), d.root, one.Name, nil)
		return err
	})
}

// Remove deletes the selected dead letters for which match returns true.
func (s Selection) Remove(ctx context.Context, match func(Dead) bool) error {
	return s.Aside.change(ctx, s, match, func(d asideDirs, one Dead) error {
		return removeTree(d.dead, one.entry()) // in format version 1, a dead letter can be a directory
	})
}

func (s Selection) includes(id spool.ID, label string) bool {
	if _, err := hex.DecodeString(label); err == nil && len(label) == len(workName("")) {
		label = ""
	}
	return s.Select == nil || s.Select(id, label)
}
