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
		q.startFinalWatermarks(ctx, &group)
	}
	_ = group.Wait() // always nil
}

// startFinalWatermarks adds one request to group for the queue's collector, and one for each of its stand-ins.
func (q *queue) startFinalWatermarks(ctx context.Context, group *errgroup.Group) {
	q.mu.Lock()
	dir := q.dir
	withEarlier := !q.collector.hasEarlierWatermarks
	standIns := q.standIns.usedLocked()
	q.mu.Unlock()
	if dir == nil {
		return
	}
	watermarks, _ := dir.files.Watermarks(withEarlier)
	group.Go(func() error { q.sendWatermarks(ctx, watermarks); return nil })
	for _, standIn := range standIns {
		group.Go(func() error { standIn.sendWatermarks(ctx, standInWatermarks(dir.files)); return nil })
	}
}

// sendWatermarks sends watermarks to the queue's collector, if it is healthy. A failure only
// costs the collector some disk space.
func (q *queue) sendWatermarks(ctx context.Context, watermarks []spool.Watermark) {
	q.mu.Lock()
	target := q.collector.link
	healthy := q.collector.healthy()
	q.mu.Unlock()
	if !healthy || q.followUps.isPending() {
		return
	}
	if err := target.Settle(ctx, q.env.outbox.SpoolID(), watermarks); err != nil {
		q.env.cfg.Logger.Debug("cannot send the final watermarks", "collector", q.id, "err", err)
	}
}
