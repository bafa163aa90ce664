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

// invalidate makes the next recount read the log.
func (b *backlog) invalidate() { b.isStale = true }

// invalidateAfterPass is invalidate for a change that is too frequent to read the log each time.
func (b *backlog) invalidateAfterPass() { b.hasSuperseded = true }

func (b *backlog) endPass() {
	if b.hasSuperseded {
		b.invalidate()
	}
}

// recount counts the backlog again if it is stale, or if that needs no reading. It also corrects the flag isDue of the records.
func (b *backlog) recount(ctx context.Context, l *ledger, isWanted func(entry, record) bool) error {
	first := l.firstCursor()
	if !b.isStale && first < l.head {
		return nil
	}
	*b = backlog{}
	records := &l.records
	err := l.eachCurrent(ctx, first, func(e entry, r record) error {
		if isWanted(e, r) {
			b.add(r.Size, time.UnixMilli(e.At))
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
func (b *backlog) markQueued(l *ledger, taken []entry) {
	hasRepeats := slices.ContainsFunc(taken, func(e entry) bool { return e.Lane == laneRepeat })
	for id := range l.feeds {
		hasRepeats = hasRepeats || id.Lane == laneRepeat
	}
	if hasRepeats {
		b.invalidateAfterPass()
		return
	}
	for _, e := range taken {
		l.records.mark(l.recordOf(e), 0, isDue)
	}
}
