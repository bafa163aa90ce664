package history

import (
	"cmp"
	"slices"
	"time"
)

// The causes of gaps, as clauses about the node.
const (
	causeDropped    = "it could not write its history"
	causePowerCut   = "its machine lost power or crashed"
	causeLedger     = "its history lacks files that an inbox has published"
	causeDamage     = "a part of its history is damaged"
	causeUnreadable = "a part of its history cannot be read: " // followed by the error
)

// Gap is a period in which the history may lack events.
type Gap struct {
	From, Until time.Time // inclusive; zero means no bound
	Cause       string
	Events      int64 // the number of dropped events; 0 if it is unknown
}

// overlaps reports whether the gap overlaps a period. since is inclusive, until is exclusive, and a zero
// time is no bound.
func (g Gap) overlaps(since, until time.Time) bool {
	return (g.Until.IsZero() || !g.Until.Before(since)) && (until.IsZero() || g.From.Before(until))
}

// exists reports whether g is not the zero Gap.
func (g Gap) exists() bool { return g.Cause != "" }

// with returns a gap that covers g and other. g may be the zero Gap.
func (g Gap) with(other Gap) Gap {
	if !g.exists() {
		return other
	}
	if other.From.Before(g.From) {
		g.From = other.From
	}
	endsLater := !g.Until.IsZero() && other.Until.After(g.Until)
	if other.Until.IsZero() || endsLater {
		g.Until = other.Until
	}
	g.Events += other.Events
	return g
}

// events returns the lines that record the gap.
func (g Gap) events() []Event {
	return []Event{{At: g.From, Kind: missed, Until: g.Until, Size: g.Events, Reason: g.Cause}, {At: g.Until, Kind: resumed}}
}

// gapOf returns the gap that an event of kind missed records. previous is the time of the line before it,
// because version 0.4.0 recorded only when it could write again.
func gapOf(e Event, previous time.Time) Gap {
	if e.Until.IsZero() {
		return between(previous, e.At, causeDropped).counting(e.Size)
	}
	return Gap{From: e.At, Until: e.Until, Cause: cmp.Or(e.Reason, causeDropped), Events: e.Size}
}

func (g Gap) counting(events int64) Gap {
	g.Events = events
	return g
}

// between returns the gap of the lines that are missing between two lines with the given times.
func between(before, after time.Time, cause string) Gap {
	if !after.IsZero() && after.Before(before) {
		before, after = after, before
	}
	if !before.IsZero() {
		before = before.Add(-disorder)
	}
	return Gap{From: before, Until: after, Cause: cause}
}

// brokenSegments returns the gaps of the segments that are unreadable, missing or cut short.
func brokenSegments(all []span) (gaps []Gap) {
	for i, p := range all {
		cause := causeDamage
		switch {
		case p.err != nil:
			cause = causeUnreadable + p.err.Error()
		case i == len(all)-1:
			continue
		case p.size > 0 && !p.torn && all[i+1].number == p.number+1 && all[i+1].follows <= p.size:
			continue
		}
		gaps = append(gaps, between(lastTime(all[:i+1]), resumption(all[i+1:]), cause))
	}
	return gaps
}

// resumption returns a time after which the given segments are complete, or zero if there is none. A
// segment's first event may be older than the segment, for example if Reconcile has written it.
func resumption(all []span) time.Time {
	for _, p := range all {
		if p.first.After(p.since) {
			return p.first
		}
		if !p.since.IsZero() {
			return p.since
		}
	}
	return time.Time{}
}

// maxGaps limits the gaps in one result.
const maxGaps = 10

// addGap appends a gap. It instead extends an overlapping gap with the same cause, or the last gap if the
// list is full.
func addGap(gaps []Gap, g Gap) []Gap {
	i := slices.IndexFunc(gaps, func(other Gap) bool { return other.Cause == g.Cause && other.overlaps(g.From, g.Until) })
	if i < 0 {
		if len(gaps) < maxGaps {
			return append(gaps, g)
		}
		i = maxGaps - 1
	}
	gaps[i] = gaps[i].with(g)
	return gaps
}

// DroppedEvents returns the number of events that are known to be missing in the gaps.
func DroppedEvents(gaps []Gap) (n int64) {
	for _, g := range gaps {
		n += g.Events
	}
	return n
}

// String describes the gap, as a phrase that follows the node's name.
func (g Gap) String() string {
	const form = "2006-01-02 15:04:05"
	// rounded outwards
	from := g.From.UTC().Format(form)
	until := g.Until.Add(time.Second - 1).UTC().Format(form)
	period := "from " + from + " to " + until + " UTC"
	switch {
	case g.From.IsZero() && g.Until.IsZero():
		period = "at any time"
	case g.From.IsZero():
		period = "before " + until + " UTC"
	case g.Until.IsZero():
		period = "after " + from + " UTC"
	}
	return "may lack records " + period + ", because " + g.Cause
}
