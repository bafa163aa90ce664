package expect

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/status/query"
)

const (
	// clockSlack is how much the clocks of two members may differ. Each reading overlaps the previous one by
	// that time, which also covers a delivery that is recorded a moment after its time.
	clockSlack = time.Minute
	// After a reading, a member rests for restFactor times as long as the reading took, but at most for maxRest.
	restFactor, maxRest = 10, time.Minute
)

// round is one evaluation of all rules.
type round struct {
	surroundings
	now   time.Time
	names map[string]string // of members and sites, by node id

	mu sync.Mutex // guards the ruleTrackers while members are read concurrently
}

// evaluation is the part of a round that concerns one rule.
type evaluation struct {
	*ruleTracker
	scope   scope
	verdict verdict
}

func newRound(net surroundings) *round {
	r := &round{surroundings: net, now: time.Now(), names: map[string]string{}}
	for _, site := range net.sites {
		r.names[site.NodeID] = site.Name
	}
	for _, m := range net.members {
		r.names[m.NodeID] = m.Name
	}
	return r
}

// begin judges a rule by what has been read before. Further deliveries cannot make a file overdue, so a verdict
// that is ok needs no reading.
func (r *round) begin(t *ruleTracker) *evaluation {
	t.advance(r.now)
	e := &evaluation{ruleTracker: t, scope: t.scopeOf(r.surroundings)}
	e.verdict = t.judge(r.now, e.scope)
	return e
}

// update reads the histories once for all of the given rules, and judges them again. It reads a second time if a
// verdict depends on files that may be repeats.
func (r *round) update(ctx context.Context, all []*evaluation) {
	r.readNewRecords(ctx, all)
	var unsure []*evaluation
	for _, e := range all {
		e.pruneAll(r.now)
		e.verdict = e.judge(r.now, e.scope)
		if e.verdict.needsSearch {
			unsure = append(unsure, e)
		}
	}
	if len(unsure) == 0 {
		return
	}
	r.searchFirstArrivals(ctx, unsure)
	for _, e := range unsure {
		e.verdict = e.judge(r.now, e.scope)
	}
}

// readNewRecords adds the records that each rule's required members have made since its last reading. A rule also
// gets the records of the other members once, because a collector may have moved away from them.
func (r *round) readNewRecords(ctx context.Context, all []*evaluation) {
	var wg sync.WaitGroup
	for _, e := range all {
		e.keepMembers(r.members)
	}
	r.mu.Lock()
	for _, m := range r.members {
		var readers []*evaluation
		since := r.now
		for _, e := range all {
			c, wasRead := e.read[m.NodeID]
			wasRequired := c.isRequired
			c.isRequired = slices.Contains(e.scope.required, m.NodeID)
			if !wasRead || wasRequired || c.isRequired {
				e.read[m.NodeID] = c
				readers = append(readers, e)
				since = earlier(since, e.unreadSince(c, r.now))
			}
		}
		if len(readers) > 0 {
			wg.Go(func() { r.readInto(ctx, m, readers, since) })
		}
	}
	r.mu.Unlock()
	wg.Wait()
}

// readInto adds a member's records from the given time on to the rules that they match.
func (r *round) readInto(ctx context.Context, m query.Member, readers []*evaluation, since time.Time) {
	byCluster := map[string][]*evaluation{}
	for _, e := range readers {
		byCluster[e.Cluster] = append(byCluster[e.Cluster], e)
	}
	read, failure := r.read(ctx, m, readers, since, func(d httpapi.Delivery) {
		var parsed *arrival
		for _, e := range byCluster[d.Cluster] {
			if sender, ok := e.senderOf(d); ok {
				if parsed == nil {
					parsed = new(arrivalOf(d))
				}
				e.add(sender, *parsed, r.now)
			}
		}
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range readers {
		c := e.read[m.NodeID]
		c.include(read)
		c.finish(m.Name, failure, r.now)
		e.read[m.NodeID] = c
	}
}

// read calls add, with mu held, for a member's records from the given time on. These include all records that the
// rules select. It returns the gaps of that period.
func (r *round) read(
	ctx context.Context, m query.Member, rules []*evaluation, since time.Time, add func(httpapi.Delivery),
) (c coverage, failure string) {
	f := httpapi.HistoryFilter{Since: since, Until: r.now.Add(clockSlack), Cluster: rules[0].Cluster, Match: rules[0].Match}
	for _, e := range rules {
		if e.Cluster != f.Cluster {
			f.Cluster = ""
		}
		if e.Match != f.Match {
			f.Match = ""
		}
	}
	for after := ""; failure == ""; {
		var page httpapi.HistoryPage
		if page, failure = m.Page(ctx, f, after); failure == "" {
			failure = c.addPage(m.Name, page.Node, since, r.now)
		}
		r.mu.Lock()
		for _, d := range page.Deliveries {
			d.Sender = cmp.Or(r.names[d.Sender], d.Sender) // another member may know only the id
			add(d)
		}
		r.mu.Unlock()
		if after = page.Next; after == "" {
			break
		}
	}
	return c, failure
}
