package sending

import (
	"context"
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/delivery"
)

// MoveQueue moves the files of a queue to other queues, as httpapi.Queues specifies.
func (o *Outboxes) MoveQueue(ctx context.Context, c httpapi.QueueChange) (httpapi.QueueChanged, error) {
	return o.changeQueue(c, func(u *delivery.Uploader) (delivery.Changed, error) {
		if c.DryRun {
			return u.CountMove(ctx, c.Queue, c.To)
		}
		return u.Move(ctx, c.Queue, c.To, c.Before)
	})
}

// DropQueue deletes the files of a queue, as httpapi.Queues specifies.
func (o *Outboxes) DropQueue(ctx context.Context, c httpapi.QueueChange) (httpapi.QueueChanged, error) {
	return o.changeQueue(c, func(u *delivery.Uploader) (delivery.Changed, error) {
		if c.DryRun {
			return u.Count(ctx, c.Queue)
		}
		return u.Drop(ctx, c.Queue, c.Before)
	})
}

func (o *Outboxes) changeQueue(c httpapi.QueueChange, change func(*delivery.Uploader) (delivery.Changed, error)) (httpapi.QueueChanged, error) {
	r, err := o.outboxOf(c)
	if err != nil {
		return httpapi.QueueChanged{}, err
	}
	done, err := change(r.uploader)
	switch {
	case errors.Is(err, delivery.ErrNoQueue):
		err = fmt.Errorf("%w: %w", httpapi.ErrNotFound, err)
	case errors.Is(err, delivery.ErrTarget):
		err = fmt.Errorf("%w: %w", httpapi.ErrInvalid, err)
	}
	return httpapi.QueueChanged{Files: done.Files, Left: done.Left}, err
}

// outboxOf returns the outbox that a change names, or the only outbox if it names none.
func (o *Outboxes) outboxOf(c httpapi.QueueChange) (*role, error) {
	roles := o.all()
	for _, r := range roles {
		if r.name == c.Spool || c.Spool == "" && len(roles) == 1 {
			return r, nil
		}
	}
	if c.Spool == "" {
		return nil, fmt.Errorf("%w: the node has %d outboxes; specify one", httpapi.ErrInvalid, len(roles))
	}
	return nil, unknownOutbox(c.Spool)
}

// unknownOutbox returns the error for a name that no outbox has.
func unknownOutbox(name string) error {
	return fmt.Errorf("%w: the node has no outbox named %s; `bucket-relay spools` lists the names", httpapi.ErrNotFound, name)
}
