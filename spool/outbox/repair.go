package outbox

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// CorruptError is ErrCorrupt with the digests of the file.
type CorruptError struct {
	Recorded, Found spool.Digest

	mtime time.Time // of the file when it had the digest Found
}

// Error states both digests.
func (e *CorruptError) Error() string {
	return fmt.Sprintf("%v: its SHA-256 was %s and is now %s", ErrCorrupt, e.Recorded, e.Found)
}

// Unwrap returns ErrCorrupt.
func (e *CorruptError) Unwrap() error { return ErrCorrupt }

// Path returns the path of the item's content while the item is in its queue.
func (it Item) Path() string {
	d, name := it.queue.locate(it)
	return filepath.Join(d.Path(), disk.StoredName(name))
}

// DeadPath returns the path that the item's content has once the item is a dead letter.
func (it Item) DeadPath() string {
	if it.Shared() {
		return it.Path()
	}
	return filepath.Join(it.queue.o.dirs.dead.Path(), it.queue.name, disk.StoredName(it.fileName()))
}

// SharedDamage returns the last CorruptError that any queue of an ordered outbox has found in a shared
// file, or nil. A queue that has not read the file needs it to distinguish a repair from a modification.
func (it Item) SharedDamage() *CorruptError {
	found, _ := it.queue.o.bodies.damaged.Load(it.body)
	damage, _ := found.(*CorruptError)
	return damage
}

// recordDamage stores damage for SharedDamage, and returns it.
func (it Item) recordDamage(damage *CorruptError) error {
	if o := it.queue.o; it.Shared() && o.cfg.Ordered {
		o.bodies.damaged.Store(it.body, damage)
	}
	return damage
}

// Recheck decides whether an item for which Open has returned ErrChanged or ErrDiffers can keep its id, and
// with it its position. That is the case if its content matches the recorded digest. Recheck then returns the
// item with its current metadata.
//
// damage is the last CorruptError of the item, or nil. If the content has not changed since then and only
// the modification time is new, an operator has accepted the content with touch. It keeps the id too.
//
// Errors: a *CorruptError if damage is set and the content is not restored, ErrChanged if the file has
// new content or is being written, and disk errors. A file that has had a receipt gets ErrDiffers instead of ErrChanged.
func (q *Queue) Recheck(ctx context.Context, it Item, damage *CorruptError) (Item, error) {
	if err := q.o.calls.enter(); err != nil {
		return it, err
	}
	defer q.o.calls.leave()
	recorded, err := q.recordOf(it)
	if recorded != nil && recorded.isReceipt {
		return q.compareWithReceipt(ctx, it, recorded)
	}
	if damage != nil { // the sealer may have replaced the record since the file was modified
		recorded = &digestRecord{sum: damage.Recorded}
		err = nil
	}
	changed := it.errChanged()
	if recorded == nil {
		return it, cmp.Or(err, changed)
	}
	f, st, err := q.open(it)
	if err != nil {
		return it, err
	}
	defer func() { _ = f.Close() }()
	if busy, _ := f.Writer(); busy { // without leases, the hash below still notices a write
		return it, changed
	}
	current := it.withStat(st)
	sum, err := hashWhile(f, func() error {
		now, err := f.Stat()
		return cmp.Or(ctx.Err(), err, current.checkUnchanged(now))
	})
	switch {
	case err != nil:
		return it, err
	case sum == recorded.sum, damage != nil && sum == damage.Found && !st.MTime.Equal(damage.mtime):
		current.rechecked = &sum
		return current, nil
	case damage != nil:
		return it, it.recordDamage(&CorruptError{Recorded: recorded.sum, Found: sum, mtime: st.MTime})
	}
	return it, changed
}

// recordOf returns the record that the item's content must match, or nil if there is none.
func (q *Queue) recordOf(it Item) (*digestRecord, error) {
	r, err := q.o.digests.lookup(digestIDOf(q.name, it.key(), it.body), it.MTime)
	if err != nil {
		return nil, fmt.Errorf("read digest record: %w", err)
	}
	if it.rechecked != nil && (r == nil || !r.isReceipt) {
		return &digestRecord{sum: *it.rechecked}, nil
	}
	return r, nil
}
