package delivery

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Watermarks travel with files, so a collector learns that a file is settled only from a later
// one. When no later file will follow, the watermarks are sent in a request of their own.
// Otherwise the collector would keep the ledger rows of the last files forever.

const (
	// settleTimeout is how long watermark-only requests may delay a shutdown or a fail-over.
	settleTimeout = time.Second
	// settleParallel is how many of them are in flight at a shutdown.
	settleParallel = 64
)

// sendFinalWatermarks sends the watermarks of the queues to their collectors and stand-ins. All
// goroutines of the uploader must have ended.
func sendFinalWatermarks(ctx context.Context, queues []*queue) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	var group errgroup.Group
	group.SetLimit(settleParallel)
	for _, q := range queues {
		q.mu.Lock()
		dir, withEarlier, standIns := q.dir, !q.collector.hasEarlierWatermarks, q.failover.standIns
		q.mu.Unlock()
		if dir == nil {
			continue
		}
		watermarks, _ := dir.files.Watermarks(withEarlier)
		group.Go(func() error { sendWatermarks(ctx, q, watermarks); return nil })
		for _, standIn := range standIns {
			group.Go(func() error { sendWatermarks(ctx, standIn, standInWatermarks(dir.files)); return nil })
		}
	}
	_ = group.Wait() // always nil
}

// sendWatermarks sends watermarks to the collector of a queue, if it is healthy. A failure only
// costs the collector some disk space.
func sendWatermarks(ctx context.Context, to *queue, watermarks []spool.Watermark) {
	to.mu.Lock()
	target, healthy := to.collector.link, to.collector.healthy()
	to.mu.Unlock()
	if !healthy {
		return
	}
	if err := target.Settle(ctx, to.u.outbox.SpoolID(), watermarks); err != nil {
		to.u.cfg.Logger.Debug("cannot send the final watermarks", "collector", to.id, "err", err)
	}
}
