package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Queues implements httpapi.Queues: what waits in every outbox for whom.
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

// outboxOf finds the outbox that a change is about: by name, or the only one.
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

// Unpacked tells what UnpackOutbox did.
type Unpacked struct {
	Files   int `json:"files"`             // back in the outbox
	Renamed int `json:"renamed,omitempty"` // of them: got another name, since theirs was taken
	Again   int `json:"again,omitempty"`   // of them: some collectors may have them already
	Dead    int `json:"dead,omitempty"`    // are still set aside
}

// UnpackOutbox puts every file that waits in a queue of an outbox back into its
// directory, for versions and tools that know no queues. No node may have the outbox
// open. When it returns an error, or ctx ends, it did a part; call it again.
func UnpackOutbox(ctx context.Context, dir string) (Unpacked, error) {
	// An open would make an outbox of any directory, of an inbox, too.
	_, err := os.Stat(filepath.Join(dir, ".relay", "spool-id"))
	if errors.Is(err, fs.ErrNotExist) {
		return Unpacked{}, fmt.Errorf("%s is no outbox: it has no .relay/spool-id", dir)
	}
	if err != nil {
		return Unpacked{}, err
	}
	done, err := outbox.Unpack(ctx, outbox.Config{Dir: dir})
	if errors.Is(err, spool.ErrLocked) {
		return Unpacked{}, fmt.Errorf("a node has the outbox %s open: stop it first", dir)
	}
	return Unpacked(done), err
}
