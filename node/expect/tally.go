package expect

import (
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/sendwindow"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// anySender is the only sender of an expectation without from. It is not a valid name.
const anySender = "*"

// rule is a parsed entry of the setting expect.
type rule struct {
	config.Expectation
	from    []spool.Pattern
	windows sendwindow.Windows
}

// newRule parses an entry that package config has validated.
func newRule(e config.Expectation) rule {
	r := rule{Expectation: e}
	r.windows, _ = sendwindow.Parse(e.Window...)
	for _, text := range e.From {
		pattern, _ := spool.ParsePattern(text)
		r.from = append(r.from, pattern)
	}
	return r
}

func (r rule) matches(sender string) bool {
	return slices.ContainsFunc(r.from, func(p spool.Pattern) bool { return p.Matches(sender) })
}

// arrivals summarizes the files of one sender. Adding a delivery again does not change it.
type arrivals struct {
	latest time.Time
	// The remaining fields describe a window.
	before bool // a file arrived after the previous window had opened, and before this window
	onTime bool // a file was picked up and arrived during the window
	early  bool // a file was picked up between the two windows, and arrived during this window
}

// tally has what the members' histories say about one rule. It has no clock and does no I/O.
type tally struct {
	rule
	previous, window sendwindow.Period // the last two windows that have closed
	nextClose        time.Time
	arrived          map[string]arrivals // by sender
	read             map[string]coverage // by the member's node id
}

func newTally(r rule) *tally {
	return &tally{rule: r, arrived: map[string]arrivals{}, read: map[string]coverage{}}
}

// advance forgets what no longer matters at the given time. A tally starts afresh when a window closes, so
// that its verdicts depend only on the histories.
func (t *tally) advance(now time.Time) {
	if t.Every > 0 {
		oldest := t.lookback(now)
		for _, c := range t.read { // a verdict may be as old as the last complete reading
			if c.isWitness && t.lookback(c.until).Before(oldest) {
				oldest = t.lookback(c.until)
			}
		}
		maps.DeleteFunc(t.arrived, func(_ string, a arrivals) bool { return a.latest.Before(oldest) })
	} else if !now.Before(t.nextClose) || now.Before(t.window.Closes) { // the clock may have been set back
		t.previous, t.window, t.nextClose, _ = t.windows.Recent(now)
		clear(t.arrived)
		clear(t.read)
	}
}

// start returns the beginning of the period in which each sender must have delivered a file.
func (t *tally) start(now time.Time) time.Time {
	if t.Every > 0 {
		return now.Add(-t.Every)
	}
	return t.window.Opens
}

// lookback returns the time of the oldest delivery that can affect a verdict or its deadline.
func (t *tally) lookback(now time.Time) time.Time {
	if t.Every > 0 {
		return now.Add(-2 * t.Every)
	}
	return t.previous.Opens
}

// add records a delivery that matches the rule's cluster and pattern.
func (t *tally) add(d httpapi.Delivery) {
	sender := d.Sender
	if len(t.from) == 0 {
		sender = anySender
	} else if !t.matches(sender) {
		return
	}
	if d.Repeated { // a restarted sender has asked for the receipt of a file that may have arrived days ago
		d.Time = pickedUp(d)
	}
	a := t.arrived[sender]
	a.latest = later(a.latest, d.Time)
	switch taken := pickedUp(d); {
	case t.Every > 0:
	case d.Time.Before(t.window.Opens):
		a.before = true
	case !taken.Before(t.window.Opens):
		a.onTime = true
	case !taken.Before(t.previous.Closes):
		a.early = true
	}
	t.arrived[sender] = a
}

// pickedUp returns when the sender's outbox claimed a file, by the sender's clock. It returns the time of
// the delivery for a file that no outbox has sent.
func pickedUp(d httpapi.Delivery) time.Time {
	if id, err := spool.ParseID(d.ID); err == nil {
		if at, ok := outbox.ClaimTime(id); ok {
			return at
		}
	}
	return d.Time
}

// verdict is the result for all senders of a rule.
type verdict struct {
	senders          int       // how many must have delivered a file
	missing, unknown []string  // in the order of the senders
	doubt            doubt     // why the first of unknown is unknown
	deadline         time.Time // the latest deadline that one of missing has passed
}

func (v verdict) isOK() bool { return len(v.missing)+len(v.unknown) == 0 }

// judge returns the verdict at the time now.
func (t *tally) judge(now time.Time, s scope) (v verdict) {
	start, known := t.start(now), t.coverageOf(s.witnesses, now)
	for _, from := range s.senders {
		joined := from.joined
		if from.name == anySender {
			joined = t.networkBegan()
		}
		if joined.After(start) {
			continue
		}
		v.senders++
		a, deadline := t.arrived[from.name], t.window.Closes
		if t.Every > 0 {
			deadline = later(a.latest, joined).Add(t.Every)
		}
		if t.isSatisfied(a, start, joined.After(t.previous.Opens) || known.hasGapAfter(t.previous.Opens)) {
			continue
		}
		if d := t.doubtAbout(from, known, deadline, now); d.exists() {
			if v.unknown = append(v.unknown, from.name); !v.doubt.exists() {
				v.doubt = d
			}
			continue
		}
		v.missing, v.deadline = append(v.missing, from.name), later(v.deadline, deadline)
	}
	return v
}

// isSatisfied reports whether a sender has no overdue file. noPrevious is set if the sender cannot be shown
// to have missed the previous window.
//
// A file that arrives after the window is late. It ends the problem, but does not count for the next window,
// even if it arrives there: either it was picked up before its own window closed, or it was picked up between
// the windows while a file was overdue.
func (t *tally) isSatisfied(a arrivals, start time.Time, noPrevious bool) bool {
	if t.Every > 0 {
		return !a.latest.Before(start)
	}
	return a.onTime || !a.latest.Before(t.window.Closes) || a.early && (a.before || noPrevious)
}

// doubtAbout returns why the histories may lack a sender's file, or the zero doubt.
func (t *tally) doubtAbout(from sender, known evidence, deadline, now time.Time) doubt {
	start := t.start(now)
	switch {
	case from.unrecorded.exists():
		return from.unrecorded
	case known.failure.exists() && known.until.Before(deadline):
		return known.failure
	case t.Every > 0 && known.failure.exists(): // the verdict is as old as the last complete reading
		start = t.start(known.until)
	}
	switch {
	case known.hasGapAfter(start):
		return known.gap
	case known.began.After(start) && from.name != anySender:
		return doubt{
			reason: "the members that receive these files have history only since " + known.began.UTC().Format(time.DateTime) + " UTC",
			remedy: remedyGap,
		}
	}
	return doubt{}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
