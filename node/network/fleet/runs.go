package fleet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file keeps the runs of one site. clones.go decides from them which machine is the site.

const (
	// maxRuns bounds the recorded runs of a site.
	maxRuns = 16
	// runLifetime is how long a disconnected run keeps its rank before newer runs. Its link may only be down.
	runLifetime = 3 * 24 * time.Hour
	// cloneSilence is how long after its last poll a clone is reported. A rejected site polls every 30 s.
	cloneSilence = 90 * time.Second
)

// run is this member's view of a process of a site. Its AgeMS is unused.
type run struct {
	httpapi.SiteRun
	learned time.Time // when this member learned of the run
	changed time.Time // Changed by the monotonic clock
	poll    *runPoll  // the run's latest poll at this member; nil if it has made none
}

func (r *run) setConnected(connected bool) {
	r.Connected = connected
	r.changed = time.Now()
	r.Changed = laterThan(r.changed.UTC().Truncate(time.Millisecond), r.Changed)
}

func (r *run) isActive() bool  { return r.Connected && !r.Clone }
func (r *run) isPolling() bool { return r.poll != nil && r.poll.state == pollOpen }

// runs lists the runs of a site in the order of their first contacts. Book.mu guards it.
type runs []*run

func (all runs) find(id string) *run {
	if i := slices.IndexFunc(all, func(r *run) bool { return r.ID == id }); i >= 0 {
		return all[i]
	}
	return nil
}

// around returns the runs before and after r, without the clones.
func (all runs) around(r *run) (earlier, later runs) {
	for _, other := range all {
		switch {
		case other.Clone:
		case compareRuns(other, r) < 0:
			earlier = append(earlier, other)
		case compareRuns(other, r) > 0:
			later = append(later, other)
		}
	}
	return earlier, later
}

func compareRuns(a, b *run) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.ID, b.ID)) }

// add records the first contact of a run.
func (all *runs) add(req RunRequest) *run {
	now := time.Now()
	r := &run{learned: now, changed: now}
	r.SiteRun = httpapi.SiteRun{ID: req.run, Address: req.address, Since: now.UTC().Truncate(time.Millisecond), Clone: req.isClone}
	for _, other := range *all {
		r.Since = laterThan(r.Since, other.Since)
	}
	*all = append(*all, r)
	all.trim()
	return r
}

// merge adds the runs that another member has recorded, and reports whether the list has changed.
func (all *runs) merge(records []httpapi.SiteRun) (hasChanged bool) {
	now := time.Now()
	var touched runs
	for _, record := range records {
		changed := now.Add(-time.Duration(max(record.AgeMS, 0)) * time.Millisecond)
		r := all.find(record.ID)
		if r == nil {
			r = &run{SiteRun: record, learned: now, changed: changed}
			*all = append(*all, r)
			touched = append(touched, r)
			continue
		}
		before := r.SiteRun
		if record.Changed.After(r.Changed) {
			r.Address = record.Address
			r.Connected = record.Connected
			r.Changed = record.Changed
			r.changed = changed
		} else if record.Changed.Equal(r.Changed) && record.Connected { // Load has cleared it
			r.Connected = true
			r.changed = changed
		}
		r.Since = earlier(r.Since, record.Since)
		r.Clone = r.Clone || record.Clone
		if r.SiteRun != before {
			touched = append(touched, r)
		}
	}
	all.trim()
	return slices.ContainsFunc(touched, func(r *run) bool { return slices.Contains(*all, r) })
}

// trim sorts the runs, and drops the oldest beyond the limits. The first active run always stays.
func (all *runs) trim() {
	slices.SortFunc(*all, compareRuns)
	first := slices.IndexFunc(*all, (*run).isActive)
	var kept runs
	for i, r := range slices.Backward(*all) {
		limit := (*all)[len(*all)-1].Since.Add(-runLifetime) // not the clock, so that all members agree
		hasExpired := !r.isActive() && r.Since.Before(limit) && r.Changed.Before(limit)
		isSurplus := len(kept) >= maxRuns-1 || hasExpired
		if i == first || !isSurplus {
			kept = append(kept, r)
		}
	}
	slices.Reverse(kept)
	*all = kept
}

// records returns the runs as members share and store them.
func (all runs) records(now time.Time) (records []httpapi.SiteRun) {
	for _, r := range all {
		record := r.SiteRun
		record.AgeMS = now.Sub(r.changed).Milliseconds()
		records = append(records, record)
	}
	return records
}

// cloneAddresses returns the address of each clone that is running.
func (all runs) cloneAddresses(now time.Time) (addresses []string) {
	for _, r := range all {
		if r.Clone && r.Connected && now.Sub(r.changed) < cloneSilence {
			addresses = append(addresses, r.Address)
		}
	}
	return addresses
}

// cloned returns the condition of a listed site while a clone of its machine runs.
func (e entry) cloned() spool.Condition {
	if len(e.clones) == 0 {
		return spool.Condition{}
	}
	addresses := slices.Compact(slices.Sorted(slices.Values(e.clones)))
	reason := fmt.Sprintf("several machines use its identity: its files are reserved for the first machine, last seen at %s, and a clone at %s gets none",
		e.Address, strings.Join(addresses, ", "))
	return spool.Stuck(spool.CodeToken, reason, httpapi.CloneRemedy())
}
