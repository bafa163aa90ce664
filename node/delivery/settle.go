package delivery

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Watermarks travel with files, so a collector learns that a file is settled only from a later
// one. When no later file will follow, the watermarks are sent in a request of their own.
// Otherwise the collector would keep the ledger rows of the last files forever.

const (
	// settleTimeout is how long such requests may delay a shutdown or a fail-over.
	settleTimeout = time.Second
	// settleParallel is how many of them are in flight at a shutdown.
	settleParallel = 64
)

// settler is a [Sender] that can send watermarks without a file, as *transfer.Sender can.
type settler interface {
	Settle(ctx context.Context, to transfer.Peer, outbox spool.SpoolID, marks []spool.Mark) error
}

var _ settler = (*transfer.Sender)(nil)

// settleAll sends the final watermarks of every queue. All goroutines of the uploader have ended.
func (u *Uploader) settleAll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	u.mu.Lock()
	queues := slices.Collect(maps.Values(u.queues))
	u.mu.Unlock()
	var group errgroup.Group
	group.SetLimit(settleParallel)
	for _, q := range queues {
		if !q.hasBegun() {
			continue
		}
		marks, _ := q.marks()
		group.Go(func() error { q.settle(ctx, marks); return nil })
		for _, standIn := range q.standIns {
			group.Go(func() error { standIn.settle(ctx, q.standInMarks()); return nil })
		}
	}
	_ = group.Wait() // always nil
}

// settle sends watermarks to the queue's collector if it is healthy and has returned a receipt.
// A failure only costs the collector some disk space.
func (q *queue) settle(ctx context.Context, marks []spool.Mark) {
	q.mu.Lock()
	peer, wanted := q.peer, q.kind == peerRelay && !q.unhealthyLocked()
	q.mu.Unlock()
	sender, able := q.u.send.(settler)
	if !wanted || !able {
		return
	}
	if err := sender.Settle(ctx, peer, q.u.outbox.SpoolID(), marks); err != nil {
		q.u.cfg.Logger.Debug("final watermarks were not sent", "collector", q.id, "err", err)
	}
}
