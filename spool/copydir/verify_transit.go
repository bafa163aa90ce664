package copydir

import "context"

// transit is a snapshot of the files that are on their way. A verification neither compares nor repairs such a file at that
// target. It still does so at the other targets, so an inbox that is off delays no repair.
type transit struct {
	head     uint64                  // the snapshot knows the versions below this seq
	unqueued map[sum]targetSet       // the files that are due, owed or withheld
	queued   map[string]map[sum]bool // by target, including the dead letters
}

// awaiting returns the targets that have yet to confirm a version.
func (t *transit) awaiting(r record, targets []string) []string {
	if r.Version >= t.head {
		return targets
	}
	awaiting := t.unqueued[r.Key].list()
	for _, target := range targets {
		if t.queued[target][r.Key] {
			awaiting = append(awaiting, target)
		}
	}
	return awaiting
}

// newTransit looks at the places in the order in which a file passes them, so it misses no file.
func (c *Copier) newTransit(ctx context.Context) (*transit, error) {
	t := &transit{unqueued: map[sum]targetSet{}, queued: map[string]map[sum]bool{}}
	if err := c.call(ctx, func() error { return t.addUnqueued(ctx, c.ledger, c.feeds) }); err != nil {
		return nil, err
	}
	for _, targets := range c.latestRoutes().Targets {
		for _, target := range targets {
			queued := map[sum]bool{}
			t.queued[target] = queued
			if err := c.cfg.Outbox.EachUnconfirmed(target, func(name string, _ bool) { queued[sumOf(name)] = true }); err != nil {
				return nil, err
			}
		}
	}
	return t, nil
}

func (t *transit) addUnqueued(ctx context.Context, l *ledger, feeds *feedSet) error {
	t.head = l.head
	for r := range l.records.all {
		t.add(r.Key, r.owed().list())
	}
	for _, w := range l.allWithheld() {
		t.add(sumOf(w.Name), w.To.list())
	}
	return l.eachCurrent(ctx, l.firstCursor(), func(e entry, r record) error {
		var due []string
		pools := feeds.lazyPools(e, r)
		for _, f := range l.feeds {
			if f.Lane != laneSkipped && f.wants(e, pools) {
				due = append(due, f.Target)
			}
		}
		t.add(r.Key, due)
		return nil
	})
}

func (t *transit) add(key sum, targets []string) {
	if len(targets) > 0 {
		t.unqueued[key] = t.unqueued[key].with(targets)
	}
}
