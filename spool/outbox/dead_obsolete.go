package outbox

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"

	"github.com/bucket-relay/bucket-relay/spool"
)

// RemoveObsolete is Remove for dead letters that their inbox no longer needs. They count neither as discarded nor as
// finished, and the [Observer] sees no loss.
func (dl *DeadLetters) RemoveObsolete(ctx context.Context, selects DeadSelector, match func(Dead) bool) (int, error) {
	return dl.eachBatch(ctx, selects, match, func(queue string, ds []Dead) (int, error) {
		for i := range ds {
			ds[i].item.isObsolete = true
		}
		return dl.remove(ctx, queue, ds)
	})
}

// Digest reads the content of a dead letter. It may be called only by a function that is given the dead letter.
func (d Dead) Digest() (spool.Digest, error) {
	if d.Queue == "" {
		return spool.Digest{}, errors.ErrUnsupported // version 1
	}
	f, st, err := d.item.queue.open(d.item)
	if err != nil {
		return spool.Digest{}, err
	}
	defer func() { _ = f.Close() }() // it was only read
	h := sha256.New()
	_, err = io.Copy(h, io.NewSectionReader(f, 0, st.Size))
	return spool.Digest(h.Sum(nil)), err
}
