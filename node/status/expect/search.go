package expect

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/status/query"
)

// firstArrivals finds the earliest records of some files.
type firstArrivals struct {
	byFile map[fingerprint]arrival // by claim and by version
	// undated has, by content, the last claimed record without a modification time, as version 0.5.0 wrote it.
	undated map[fingerprint]arrival
}

// want makes add consider the file of a record.
func (f firstArrivals) want(a arrival) {
	f.byFile[a.claim] = arrival{}
	f.byFile[a.version] = arrival{}
	f.undated[a.content] = arrival{}
}

func (f firstArrivals) add(a arrival) {
	for _, key := range [...]fingerprint{a.claim, a.version} {
		if first, isWanted := f.byFile[key]; isWanted && (first.at.IsZero() || a.at.Before(first.at)) {
			f.byFile[key] = a
		}
	}
	if last, isWanted := f.undated[a.content]; isWanted && a.modified.IsZero() && a.taken.After(last.taken) {
		f.undated[a.content] = a
	}
}

// of returns the first arrival of a wanted file.
func (f firstArrivals) of(a arrival) arrival {
	same := []arrival{a, f.byFile[a.claim], f.byFile[a.version]}
	if undated := f.undated[a.content]; !a.modified.IsZero() && undated.taken.After(a.modified) { // the file existed then
		same = append(same, undated)
	}
	same = slices.DeleteFunc(same, func(a arrival) bool { return a.at.IsZero() }) // a member has failed
	return slices.MinFunc(same, func(a, b arrival) int { return a.at.Compare(b.at) }).dated()
}

// searchedHistory is the result of reading one member for first arrivals.
type searchedHistory struct {
	query.Member
	read    coverage
	failure string
}

// searchFirstArrivals reads all members back to the oldest candidate of the rules, and counts the first arrivals.
func (r *round) searchFirstArrivals(ctx context.Context, all []*evaluation) {
	first := firstArrivals{map[fingerprint]arrival{}, map[fingerprint]arrival{}}
	since := r.now
	for _, e := range all {
		for _, files := range e.files {
			for _, c := range files.candidates {
				if !c.searched {
					first.want(c.arrival)
					since = earlier(since, c.earliest)
				}
			}
		}
	}
	histories := make([]searchedHistory, len(r.members))
	var wg sync.WaitGroup
	for i, m := range r.members {
		wg.Go(func() {
			read, failure := r.read(ctx, m, all, since.Add(-clockSlack), func(d httpapi.Delivery) { first.add(arrivalOf(d)) })
			histories[i] = searchedHistory{m, read, failure}
		})
	}
	wg.Wait()
	for _, e := range all {
		gaps := gapsOfFormerCollectors(r.removals(e.Cluster), histories)
		for _, h := range histories {
			if c := e.read[h.NodeID]; c.isRequired {
				h.addGapsTo(&gaps)
				if h.failure != "" {
					c.finish(h.Name, h.failure, r.now)
					e.read[h.NodeID] = c
				}
			}
		}
		e.countFirstArrivals(first, gaps, e.coverageOf(e.scope.required, r.now), r.now)
	}
}

// addGapsTo adds the periods without records. These include the time before the member's first start, because it may
// have replaced a lost machine.
func (h searchedHistory) addGapsTo(gaps *coverage) {
	gaps.addGap(h.read.gapUntil, h.read.gap.reason)
	gaps.addGap(h.read.began, h.Name+" has history only since "+h.read.began.UTC().Format(time.DateTime)+" UTC")
}

// gapsOfFormerCollectors returns the gaps in the records of the nodes whose collectors have left a cluster at the
// given times.
func gapsOfFormerCollectors(removals map[string]time.Time, histories []searchedHistory) (gaps coverage) {
	for node, left := range removals {
		var own coverage
		if i := slices.IndexFunc(histories, func(h searchedHistory) bool { return h.Name == node }); i < 0 || histories[i].failure != "" {
			own.addGap(left, "the history of the former inbox on "+node+" cannot be read")
		} else {
			histories[i].addGapsTo(&own)
		}
		gaps.addGap(earlier(own.gapUntil, left), own.gap.reason)
	}
	return gaps
}

// countFirstArrivals ends the search for the candidates. If an earlier record may be lost, a file still counts
// unless it is flagged. Otherwise a producer of files with old modification times could never satisfy a rule.
func (t *ruleTracker) countFirstArrivals(first firstArrivals, gaps coverage, known evidence, now time.Time) {
	for _, files := range t.files {
		for _, c := range files.candidates {
			if c.searched || c.awaitsRequiredMember(known, now) {
				continue
			}
			if a := first.of(c.arrival); a.flagged && gaps.gapUntil.After(a.earliest) && !a.at.Before(t.start(now)) {
				c.doubt = &doubt{reason: "a possible duplicate has arrived, and " + gaps.gap.reason, remedy: remedyGap}
			} else {
				files.counted = t.with(files.counted, a)
			}
			c.searched = true
		}
	}
}
