package expect

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/query"
)

const (
	// clockSlack is how much the clocks of two members may differ. Each reading overlaps the previous one by
	// that time, which also covers a delivery that is recorded a moment after its time.
	clockSlack = time.Minute
	// After a reading, a rule rests for restFactor times as long as the reading took, but at most for maxRest.
	restFactor, maxRest = 10, time.Minute
)

// reader keeps the tally of one rule up to date. It is not safe for concurrent use.
type reader struct {
	*tally
	restUntil time.Time
}

// round is one evaluation of all rules.
type round struct {
	surroundings
	names map[string]string // of members and sites, by node id

	mu     sync.Mutex        // guards failed and the tally while members are read concurrently
	failed map[string]string // by node id; a member that failed is not queried again for the other rules
}

func newRound(net surroundings) *round {
	r := &round{surroundings: net, names: map[string]string{}, failed: map[string]string{}}
	for _, site := range net.sites {
		r.names[site.NodeID] = site.Name
	}
	for _, m := range net.members {
		r.names[m.NodeID] = m.Name
	}
	return r
}

// evaluate returns the rule's result. Further deliveries cannot make a file overdue, so it reads the histories
// only if a sender is not satisfied by what it has read before. ok is false if the last result stays in effect.
func (r *reader) evaluate(ctx context.Context, in *round) (_ result, ok bool) {
	now := time.Now()
	r.advance(now)
	s := r.scopeOf(in.surroundings)
	v := r.judge(now, s)
	if v.isOK() {
		return r.report(v, s, now), true
	}
	isFirst := len(r.read) == 0
	if !isFirst && now.Before(r.restUntil) && r.restUntil.Sub(now) <= maxRest {
		return result{}, false
	}
	r.readMembers(ctx, in, s.witnesses, now)
	if !isFirst {
		r.restUntil = now.Add(min(restFactor*time.Since(now), maxRest))
	}
	return r.report(r.judge(now, s), s, now), ctx.Err() == nil
}

// readMembers adds the new records of the witnesses. It reads the other members once, because a collector may
// have moved away from them.
func (r *reader) readMembers(ctx context.Context, in *round, witnesses []string, now time.Time) {
	next := make([]coverage, len(in.members))
	var wg sync.WaitGroup
	for i, m := range in.members {
		c, wasRead := r.read[m.NodeID]
		needed := !wasRead || c.isWitness
		c.isWitness = slices.Contains(witnesses, m.NodeID)
		if next[i] = c; needed || c.isWitness {
			wg.Go(func() { next[i].finish(m.Name, r.readMember(ctx, in, m, &next[i], now), now) })
		}
	}
	wg.Wait()
	clear(r.read)
	for i, m := range in.members {
		r.read[m.NodeID] = next[i]
	}
}

// readMember adds the records that a member has made since its last complete reading.
func (r *reader) readMember(ctx context.Context, in *round, m query.Member, c *coverage, now time.Time) (failure string) {
	in.mu.Lock()
	failure = in.failed[m.NodeID]
	in.mu.Unlock()
	f := httpapi.HistoryFilter{Since: r.lookback(now), Until: now.Add(clockSlack), Cluster: r.Cluster, Match: r.Match}
	if !c.until.After(now) { // otherwise the clock was set back
		f.Since = later(f.Since, c.until.Add(-clockSlack))
	}
	for after := ""; failure == ""; {
		var page httpapi.HistoryPage
		if page, failure = m.Page(ctx, f, after); failure == "" {
			failure = c.addPage(m.Name, page.Node, f.Since, now)
		}
		in.mu.Lock()
		in.failed[m.NodeID] = failure
		for _, d := range page.Deliveries {
			d.Sender = cmp.Or(in.names[d.Sender], d.Sender) // another member may know only the id
			r.add(d)
		}
		in.mu.Unlock()
		if after = page.Next; after == "" {
			break
		}
	}
	return failure
}
