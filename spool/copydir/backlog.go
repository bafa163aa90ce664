package copydir

import (
	"cmp"
	"context"
	"time"
)

// Backlog counts the recorded files that have yet to be queued for some target.
type Backlog struct {
	Files  int
	Bytes  int64
	Oldest time.Time // about when the first of them was found; zero if there is none
}

// backlog keeps a Backlog current without reading the log for each change.
type backlog struct {
	Backlog
	hasSuperseded bool // the counts may include superseded versions until the next pass ends
	isStale       bool
}

func (b *backlog) add(size int64, at time.Time) {
	b.Files, b.Bytes, b.Oldest = b.Files+1, b.Bytes+size, cmp.Or(b.Oldest, at)
}

func (b *backlog) remove(size int64, at time.Time) {
	if b.Files, b.Bytes, b.Oldest = b.Files-1, b.Bytes-size, at; b.Files <= 0 {
		b.Backlog = Backlog{}
	}
}

// isDue reports whether any target has yet to get an entry.
func (c *Copier) isDue(e entry, pools func() []string) bool {
	for _, f := range c.ledger.feeds {
		if f.Lane != laneSkipped && f.wants(e, pools) {
			return true
		}
	}
	return false
}

// countBacklog counts the backlog again if it is stale, or if that needs no reading.
func (c *Copier) countBacklog(ctx context.Context) error {
	first := c.ledger.firstCursor()
	if !c.backlog.isStale && first < c.ledger.head {
		return nil
	}
	c.backlog = backlog{}
	return c.ledger.eachCurrent(ctx, first, func(e entry, r record) error {
		if c.isDue(e, c.lazyPools(e, r)) {
			c.backlog.add(r.Size, time.UnixMilli(e.At))
		}
		return nil
	})
}
