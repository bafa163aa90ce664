package copydir

import (
	"cmp"
	"context"
	"slices"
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
	b.Files++
	b.Bytes += size
	b.Oldest = cmp.Or(b.Oldest, at)
}

func (b *backlog) remove(size int64, at time.Time) {
	b.Files--
	b.Bytes -= size
	b.Oldest = at
	if b.Files <= 0 {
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
	records := &c.ledger.records
	err := c.ledger.eachCurrent(ctx, first, func(e entry, r record) error {
		if c.isDue(e, c.lazyPools(e, r)) {
			c.backlog.add(r.Size, time.UnixMilli(e.At))
			records.markKey(r.Key, isDue|isRecounted, 0)
		}
		return nil
	})
	if err != nil || records.due == 0 {
		return err
	}
	for r := range records.all { // only now, so that a due file never counts as delivered
		if r.is(isRecounted) {
			records.mark(r, 0, isRecounted)
		} else if r.is(isDue) {
			records.mark(r, 0, isDue)
		}
	}
	return nil
}

// markQueued clears isDue for the versions whose entries all feeds have taken. While files are repeated, a version may have
// another entry, so the next count decides.
func (c *Copier) markQueued(taken []entry) {
	hasRepeats := slices.ContainsFunc(taken, func(e entry) bool { return e.Lane == laneRepeat })
	for id := range c.ledger.feeds {
		hasRepeats = hasRepeats || id.Lane == laneRepeat
	}
	if hasRepeats {
		c.backlog.hasSuperseded = true
		return
	}
	for _, e := range taken {
		c.ledger.records.mark(c.ledger.recordOf(e), 0, isDue)
	}
}
