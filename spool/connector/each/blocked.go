package each

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// OrderStatus describes the files that an ordered runner leaves in the inbox.
type OrderStatus struct {
	Retrying BlockedKeys `json:"retrying,omitzero"` // behind a file in backoff
	Dead     BlockedKeys `json:"dead,omitzero"`     // behind a dead letter
	Skipped  Skipped     `json:"skipped,omitzero"`
}

// BlockedKeys summarizes the ordering keys that have files waiting behind a failed file.
type BlockedKeys struct {
	Keys  int    `json:"keys"`
	Files int    `json:"files"` // the waiting files, without the failed ones
	Front string `json:"front"` // the failed file with the lowest number
	Key   string `json:"key"`   // the ordering key of Front
}

func (b *BlockedKeys) add(front numberedFile, files int) {
	if b.Keys == 0 || front.name < b.Front {
		b.Front = front.name
		b.Key = front.key
	}
	b.Keys++
	b.Files += files
}

// Skipped summarizes the entries of the inbox that are not numbered files.
type Skipped struct {
	Entries int    `json:"entries"`
	Example string `json:"example"`
}

func (s *Skipped) add(name string) {
	s.Entries++
	if s.Entries == 1 || name < s.Example {
		s.Example = name
	}
}

// writeOrderStatus writes the file blocked after a change, and reports new skipped entries.
func (r *runner) writeOrderStatus() {
	s := r.ordered.status()
	if s.Skipped.Entries > 0 {
		r.reportOnce(fmt.Sprintf("skipping entries that are not numbered files (example: %q); move them out of the inbox, "+
			"or process them without --ordered", s.Skipped.Example), "not numbered")
	}
	if r.orderStatus != nil && *r.orderStatus == s {
		return
	}
	if err := connector.WriteReport(r.store.each, blockedFile, s); err != nil {
		r.reportOnce("cannot report the blocked keys to the node: "+err.Error(), blockedFile)
		return
	}
	r.orderStatus = &s
}

// One of these lines starts the file ordered. The pattern of Config.Key follows it.
const (
	orderMagic       = "bucket-relay each ordered 1\n"
	senderOrderMagic = "bucket-relay each ordered 2 by-sender\n"
)

// readOrder reports whether the last runner was ordered, and how it derived the keys.
func readOrder(each disk.Dir) (ordered bool, by order, err error) {
	text, err := disk.ReadSmall(each, orderedFile, 1<<20)
	if err != nil {
		return false, by, ignoreMissing(err)
	}
	if pattern, ok := strings.CutPrefix(string(text), senderOrderMagic); ok {
		return true, order{pattern: pattern, bySender: true}, nil
	}
	if pattern, ok := strings.CutPrefix(string(text), orderMagic); ok {
		return true, order{pattern: pattern}, nil
	}
	return false, by, fmt.Errorf("%s/%s has a format that this version of bucket-relay does not support: %.60q", each.Path(), orderedFile, text)
}

// recordOrder durably records whether this runner is ordered, and erases the last runner's status.
func (s *store) recordOrder(cfg Config) error {
	was, by, err := readOrder(s.each)
	if err := errors.Join(err, disk.RemoveIfExists(s.each, blockedFile)); err != nil {
		return err
	}
	if was == cfg.Ordered && by == cfg.order() {
		return nil
	}
	if cfg.BySender {
		return disk.ReplaceFile(s.each, orderedFile, []byte(senderOrderMagic+cfg.Key), 0o640)
	}
	if cfg.Ordered {
		return disk.ReplaceFile(s.each, orderedFile, []byte(orderMagic+cfg.Key), 0o640)
	}
	return errors.Join(s.each.Remove(orderedFile), s.each.Sync())
}

// Front is a failed file that blocks the later files with its ordering key.
type Front struct {
	Name   string // with its number; "" if there is no such file
	IsDead bool   // it is a dead letter; otherwise it waits for a retry
}

// Fronts returns a function that finds the failed file in front of a file in the inbox. It
// reflects the journal at the time of the call, and finds nothing unless the last runner was ordered.
func Fronts(ctx context.Context, inbox string) (find func(name string) Front, err error) {
	var keys keyRule
	h := newFailedByKey()
	find = func(name string) Front {
		if f, ok := parseWaiting(inbox, keys, name); ok {
			if first, isDead := h.first(f.key); first.number < f.number {
				return Front{first.name, isDead}
			}
		}
		return Front{}
	}
	d, err := DeadLetters{Inbox: inbox}.open()
	if err != nil {
		return find, ignoreMissing(err)
	}
	defer func() { err = errors.Join(err, d.close()) }()
	ordered, by, err := readOrder(d.each)
	if err != nil || !ordered {
		return find, err
	}
	keys, err = by.compile()
	if err != nil {
		return find, err
	}
	return find, errors.Join(eachLaterFile(d.each, keys, h.addLater), eachDeadFile(ctx, inbox, d.dead, keys, h.addDead))
}

// parseWaiting returns the number and the ordering key of a file in the inbox. ok is false if they are unknown.
func parseWaiting(inbox string, keys keyRule, name string) (f numberedFile, ok bool) {
	if !keys.bySender {
		return keys.parse(name, "")
	}
	root, err := disk.Open(inbox)
	if err != nil {
		return f, false
	}
	defer func() { _ = root.Close() }()    // nothing was written
	f, ok, _ = keys.read(root, name, name) // ok is false after an error
	return f, ok
}
