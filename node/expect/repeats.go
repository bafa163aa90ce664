package expect

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Only the first arrival of a file counts. No record says whether it is the first, but a file cannot have arrived
// before it was written. A record therefore counts at once for that earliest time, which satisfies a sender whose
// files are new. If its own time would count for more, it also becomes a candidate. The histories are searched for
// earlier records of the candidates only if a verdict depends on them.

// senderFiles has what a tally knows about the files of one sender.
type senderFiles struct {
	counted    arrivals
	candidates map[recordKey]candidate
	pruneAt    int // the number of candidates at which the obsolete ones are removed
}

// recordKey recognizes a record that is read again.
type recordKey struct {
	claim  fingerprint
	micros int64
}

// candidate is a record that may be a repeat.
type candidate struct {
	arrival
	searched bool   // the first arrival of its file is counted, unless doubt is set
	doubt    *doubt // why the search could not tell
}

// add records a delivery that matches the rule.
func (t *tally) add(sender string, a arrival, now time.Time) {
	if a = a.dated(); a.at.Before(t.lookback(now)) { // another rule needs older records
		return
	}
	files := t.files[sender]
	if files == nil {
		files = &senderFiles{candidates: map[recordKey]candidate{}}
		t.files[sender] = files
	}
	atEarliest := a
	if atEarliest.at = a.earliest; t.Every > 0 || a.at.Before(t.window.Opens) || !a.earliest.Before(t.window.Opens) {
		files.counted = t.with(files.counted, atEarliest) // otherwise it would pass for a file before the window
	}
	key := recordKey{a.claim, a.at.UnixMicro()}
	if _, isKnown := files.candidates[key]; isKnown || !t.mayCount(files, a, now) {
		return
	}
	if files.candidates[key] = (candidate{arrival: a}); len(files.candidates) > files.pruneAt {
		t.prune(files, now)
	}
}

// mayCount reports whether a first arrival could help to satisfy its sender, now or later.
func (t *tally) mayCount(files *senderFiles, a arrival, now time.Time) bool {
	return t.with(files.counted, a) != files.counted && (t.Every == 0 || !a.at.Before(t.start(now)))
}

func (t *tally) prune(files *senderFiles, now time.Time) {
	maps.DeleteFunc(files.candidates, func(_ recordKey, c candidate) bool { return !t.mayCount(files, c.arrival, now) })
	files.pruneAt = 2 * len(files.candidates)
}

// awaitsWitness reports whether the search for a candidate must wait, because a witness cannot be read. A file
// without the flag waits only as long as a restart takes, so that the other collectors can satisfy a rule.
func (c candidate) awaitsWitness(known evidence, now time.Time) bool {
	return known.failure.exists() && (c.flagged || now.Sub(known.failure.failingSince) < failureGrace)
}

// prospect says what the candidates of an unsatisfied sender could change.
type prospect struct {
	needsSearch bool  // candidates that have not been searched would satisfy the sender
	doubt       doubt // why the member cannot tell whether the candidates that would satisfy it are repeats
	hasRepeats  bool  // only repeats would satisfy it
}

func (t *tally) prospectOf(files senderFiles, known evidence, now time.Time, isSatisfied func(arrivals) bool) (p prospect) {
	searchable, possible, all := files.counted, files.counted, files.counted
	for _, c := range files.candidates {
		all = t.with(all, c.arrival)
		switch {
		case c.doubt != nil:
			if !p.doubt.exists() || c.doubt.reason < p.doubt.reason { // independent of the map's order
				p.doubt = *c.doubt
			}
		case c.searched:
			continue
		case !c.awaitsWitness(known, now):
			searchable = t.with(searchable, c.arrival)
		}
		possible = t.with(possible, c.arrival)
	}
	if !isSatisfied(possible) {
		return prospect{hasRepeats: isSatisfied(all)}
	}
	if p.needsSearch = isSatisfied(searchable); !p.doubt.exists() {
		p.doubt = known.failure
	}
	return p
}

// firstArrivals finds the earliest records of some files.
type firstArrivals struct {
	byFile map[fingerprint]arrival // by claim and by version
	// undated has, by content, the last claimed record without a modification time, as version 0.5.0 writes it.
	undated map[fingerprint]arrival
}

// want makes add consider the file of a record.
func (f firstArrivals) want(a arrival) {
	f.byFile[a.claim], f.byFile[a.version], f.undated[a.content] = arrival{}, arrival{}, arrival{}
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

// searchFirstArrivals reads all members back to the oldest candidate of the rules, and counts the first arrivals.
func (r *round) searchFirstArrivals(ctx context.Context, all []*evaluation) {
	first, since := firstArrivals{map[fingerprint]arrival{}, map[fingerprint]arrival{}}, r.now
	for _, e := range all {
		for _, files := range e.files {
			e.prune(files, r.now)
			for _, c := range files.candidates {
				if !c.searched {
					first.want(c.arrival)
					since = earlier(since, c.earliest)
				}
			}
		}
	}
	read, failures := make([]coverage, len(r.members)), make([]string, len(r.members))
	var wg sync.WaitGroup
	for i, m := range r.members {
		wg.Go(func() {
			read[i], failures[i] = r.read(ctx, m, all, since.Add(-clockSlack), func(d httpapi.Delivery) { first.add(arrivalOf(d)) })
		})
	}
	wg.Wait()
	for _, e := range all {
		gaps := r.lostRecords(e.Cluster)
		for i, m := range r.members {
			if c := e.read[m.NodeID]; c.isWitness {
				if gaps.include(read[i]); failures[i] != "" {
					c.finish(m.Name, failures[i], r.now)
					e.read[m.NodeID] = c
				}
			}
		}
		e.countFirstArrivals(first, gaps, e.coverageOf(e.scope.witnesses, r.now), r.now)
	}
}

// lostRecords returns the gap that the collectors of a cluster have left when their nodes were removed.
func (r *round) lostRecords(cluster string) (c coverage) {
	for node, left := range r.removals(cluster) {
		if left.After(c.gapUntil) && !r.hasMember(node) {
			c.gapUntil, c.gap = left, doubt{reason: "the history of the former collector on " + node + " is gone", remedy: remedyGap}
		}
	}
	return c
}

// countFirstArrivals ends the search for the candidates. If an earlier record may be lost, a file still counts
// unless it is flagged. Otherwise a producer of files with old modification times could never satisfy a rule.
func (t *tally) countFirstArrivals(first firstArrivals, gaps coverage, known evidence, now time.Time) {
	for _, files := range t.files {
		for key, c := range files.candidates {
			if c.searched || c.awaitsWitness(known, now) {
				continue
			}
			if a := first.of(c.arrival); a.flagged && gaps.gapUntil.After(a.earliest) && !a.at.Before(t.start(now)) {
				c.doubt = &doubt{reason: "a possible duplicate has arrived, and " + gaps.gap.reason, remedy: remedyGap}
			} else {
				files.counted = t.with(files.counted, a)
			}
			c.searched = true
			files.candidates[key] = c
		}
	}
}
