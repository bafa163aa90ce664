package sending

import (
	"context"
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/delivery"
)

// SkipInQueue makes the first file of an ordered queue a dead letter, as httpapi.Queues specifies.
func (o *Outboxes) SkipInQueue(ctx context.Context, s httpapi.QueueSkip) (httpapi.QueueSkipped, error) {
	r, err := o.outboxOf(httpapi.QueueChange{Spool: s.Spool})
	if err != nil {
		return httpapi.QueueSkipped{}, err
	}
	skipped, err := r.uploader.Skip(ctx, s.Queue, s.Name, s.DryRun)
	switch {
	case errors.Is(err, delivery.ErrNoQueue):
		return httpapi.QueueSkipped{}, fmt.Errorf("%w: %w", httpapi.ErrNotFound, err)
	case errors.Is(err, delivery.ErrNotSkipped):
		return httpapi.QueueSkipped{}, fmt.Errorf("%w: %w", httpapi.ErrConflict, err)
	case err != nil:
		return httpapi.QueueSkipped{}, err
	}
	return httpapi.QueueSkipped{Name: skipped.Name, ID: skipped.ID.String(), Reason: skipped.Reason}, nil
}
