package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/delivery"
)

// Queues implements httpapi.Queues. It lists the queues of every outbox.
func (n *Node) Queues(context.Context) (httpapi.QueueList, error) {
	list := httpapi.QueueList{Queues: []httpapi.Queue{}}
	ups := n.outboxes.all()
	for _, r := range ups {
		list.Queues = append(list.Queues, r.uploader.Queues(r.name)...)
	}
	markLoopbackQueues(n.network.Loopback(), list.Queues)
	return list, nil
}

// MoveQueue implements httpapi.Queues.
func (n *Node) MoveQueue(ctx context.Context, c httpapi.QueueChange) (httpapi.QueueChanged, error) {
	return n.changeQueue(c, func(u *delivery.Uploader) (delivery.Changed, error) {
		if c.DryRun {
			return u.CountMove(ctx, c.Queue, c.To)
		}
		return u.Move(ctx, c.Queue, c.To, c.Before)
	})
}

// DropQueue implements httpapi.Queues.
func (n *Node) DropQueue(ctx context.Context, c httpapi.QueueChange) (httpapi.QueueChanged, error) {
	return n.changeQueue(c, func(u *delivery.Uploader) (delivery.Changed, error) {
		if c.DryRun {
			return u.Count(ctx, c.Queue)
		}
		return u.Drop(ctx, c.Queue, c.Before)
	})
}

func (n *Node) changeQueue(c httpapi.QueueChange, change func(*delivery.Uploader) (delivery.Changed, error)) (httpapi.QueueChanged, error) {
	r, err := n.outboxOf(c)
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
func (n *Node) outboxOf(c httpapi.QueueChange) (*uploaderRole, error) {
	ups := n.outboxes.all()
	for _, r := range ups {
		if r.name == c.Spool || c.Spool == "" && len(ups) == 1 {
			return r, nil
		}
	}
	if c.Spool == "" {
		return nil, fmt.Errorf("%w: the node has %d outboxes: say which", httpapi.ErrInvalid, len(ups))
	}
	return nil, fmt.Errorf("%w: outbox %s", httpapi.ErrNotFound, c.Spool)
}
