package expect

import (
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

var remedyGap = message.Format("look for the files in the inbox; the problem ends with the next file of each sender, and %s lists the gaps", message.RunOnMember("history"))

// doubt says why a member cannot tell whether a file has arrived.
type doubt struct {
	reason       string
	remedy       message.Text
	failingSince time.Time // set if a member cannot be read, which may end without an operator
}

func (d doubt) exists() bool { return d.reason != "" }

// coverage says how much of one member's history a ruleTracker has.
type coverage struct {
	until      time.Time // when the last complete reading began; zero if there was none
	failure    doubt     // why the last reading failed
	gapUntil   time.Time // the end of the latest gap; zero if there is none
	gap        doubt     // describes that gap
	began      time.Time // the member's first start, if its history reaches back that far
	isRequired bool      // the member was required at the last reading
	responded  bool      // a page was added, so began is known
}

// addPage records the gaps of a page that was requested at the time now, for the period from since. It returns
// a failure if records are missing for a reason that has no period.
func (c *coverage) addPage(member string, page httpapi.HistoryNode, since, now time.Time) (failure string) {
	c.responded = true
	c.began = time.Time{}
	if page.FromStart && page.Since != nil {
		c.began = *page.Since
	}
	if page.Gap == "" {
		return ""
	}
	var until time.Time
	if page.Since != nil && !page.FromStart && page.Since.After(since) {
		until = *page.Since
	}
	for _, g := range page.Gaps {
		if g.Until == nil {
			g.Until = &now
		}
		until = later(until, *g.Until)
	}
	if until.IsZero() {
		return page.Gap
	}
	c.addGap(until, member+" "+page.Gap)
	return ""
}

// addGap records a gap that ends at the given time, unless a later gap is known.
func (c *coverage) addGap(until time.Time, reason string) {
	if until.After(c.gapUntil) {
		c.gapUntil = until
		c.gap = doubt{reason: reason, remedy: remedyGap}
	}
}

// include adds what a reading has found out about the member's history.
func (c *coverage) include(read coverage) {
	if read.responded {
		c.began = read.began
	}
	c.addGap(read.gapUntil, read.gap.reason)
}

// finish records the end of a reading that began at the time now.
func (c *coverage) finish(member, failure string, now time.Time) {
	if failure == "" {
		c.until = now
		c.failure = doubt{}
		return
	}
	if !c.failure.exists() {
		c.failure.failingSince = now
	}
	c.failure.reason = member + " " + failure
	c.failure.remedy = message.Format("start or repair %s; %s shows whether its history can be read", member, message.RunOnMember("history"))
}

// evidence is the coverage that all required members have in common.
type evidence coverage

// hasGapAfter reports whether records from the given time on may be missing.
func (e evidence) hasGapAfter(start time.Time) bool {
	if e.until.IsZero() {
		return true
	}
	return !e.gapUntil.IsZero() && !e.gapUntil.Before(start)
}

// coverageOf combines the coverage of the members with the given node ids.
func (t *ruleTracker) coverageOf(required []string, now time.Time) evidence {
	all := evidence{until: now}
	for i, id := range required {
		c := t.read[id]
		if c.failure.exists() && (!all.failure.exists() || c.until.Before(all.until)) {
			all.until = c.until
			all.failure = c.failure
		}
		if c.gapUntil.After(all.gapUntil) {
			all.gapUntil = c.gapUntil
			all.gap = c.gap
		}
		if i == 0 || c.began.Before(all.began) {
			all.began = c.began
		}
	}
	return all
}

// networkBegan returns the first start of the oldest member, or zero if that is unknown.
func (t *ruleTracker) networkBegan() (began time.Time) {
	for _, c := range t.read {
		if c.began.IsZero() {
			return time.Time{}
		}
		if began.IsZero() || c.began.Before(began) {
			began = c.began
		}
	}
	return began
}
