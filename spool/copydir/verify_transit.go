package copydir

import (
	"context"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
)

// transit is a snapshot of the files that are on their way. A verification neither compares nor repairs such a file at that
// target. It still does so at the other targets, so an inbox that is off delays no repair.
type transit struct {
	head     uint64                          // the snapshot knows the versions below this seq
	unqueued map[ledger.Sum]ledger.TargetSet // the files that are due, owed or withheld
	queued   map[string]map[ledger.Sum]bool  // by target, including the dead letters

	takesModes map[string]bool // by target; see feedSet.takesModes
}

// awaiting returns the targets that have yet to confirm the recorded version of a file.
func (t *transit) awaiting(f *comparedFile) []string {
	r := f.record
	if r.Version >= t.head {
		return f.targets
	}
	awaiting := t.unqueued[r.Key].List()
	for _, target := range f.targets {
		awaitsMode := f.lastChange >= t.head && t.takesModes[target]
		if awaitsMode || t.queued[target][r.Key] {
			awaiting = append(awaiting, target)
		}
	}
	return awaiting
}

// newTransit looks at the places in the order in which a file passes them, so it misses no file.
func (c *Copier) newTransit(ctx context.Context) (*transit, error) {
	t := &transit{
		unqueued:   map[ledger.Sum]ledger.TargetSet{},
		queued:     map[string]map[ledger.Sum]bool{},
		takesModes: map[string]bool{},
	}
	if err := c.call(ctx, func() error { return t.addUnqueued(ctx, c.ledger, c.feeds) }); err != nil {
		return nil, err
	}
	for _, targets := range c.latestRoutes().Targets {
		for _, target := range targets {
			queued := map[ledger.Sum]bool{}
			t.queued[target] = queued
			add := func(name string, _ bool) { queued[ledger.SumOf(name)] = true }
			if err := c.cfg.Outbox.EachUnconfirmed(target, add); err != nil {
				return nil, err
			}
		}
	}
	return t, nil
}

func (t *transit) addUnqueued(ctx context.Context, l *ledger.Ledger, feeds *feedSet) error {
	t.head = l.Head()
	for f := range l.Feeds() {
		t.takesModes[f.Target] = feeds.takesModes(f.Target)
	}
	for r := range l.Records().All {
		t.add(r.Key, r.Owed().List())
	}
	for _, w := range l.AllWithheld() {
		t.add(ledger.SumOf(w.Name), w.To.List())
	}
	return l.EachCurrent(ctx, l.FirstCursor(), func(e ledger.Entry, r ledger.Record) error {
		var due []string
		clusters := feeds.lazyClusterQueues(e, r)
		for f := range l.Feeds() {
			if f.Lane != ledger.LaneSkipped && f.Wants(e, clusters) {
				due = append(due, f.Target)
			}
		}
		t.add(r.Key, due)
		return nil
	})
}

func (t *transit) add(key ledger.Sum, targets []string) {
	if len(targets) > 0 {
		t.unqueued[key] = t.unqueued[key].With(targets)
	}
}
