package expect

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/node/status/query"
	"github.com/bucket-relay/bucket-relay/spool"
)

// anySender is the only sender of an expectation without from. It is not a valid name.
const anySender = "*"

// rule is a parsed entry of the setting expect.
type rule struct {
	config.Expectation
	match   spool.Pattern
	from    []spool.Pattern
	windows sendwindow.Windows
}

// newRule parses an entry that package config has validated.
func newRule(e config.Expectation) rule {
	r := rule{Expectation: e}
	r.match, _ = spool.ParsePattern(e.Match)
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

// senderOf returns the sender for which a delivery to the rule's cluster counts. ok is false if it does not match.
func (r rule) senderOf(d httpapi.Delivery) (sender string, ok bool) {
	switch {
	case !r.match.Matches(d.Name) && (d.PublishedAs == "" || !r.match.Matches(d.PublishedAs)):
		return "", false
	case len(r.from) == 0:
		return anySender, true
	}
	return d.Sender, r.matches(d.Sender)
}

// ruleTracker has what the members' histories say about one rule. It has no clock and does no I/O.
type ruleTracker struct {
	rule
	previous, window sendwindow.Period // the last two windows that have closed
	nextClose        time.Time
	files            map[string]*senderFiles // by sender
	read             map[string]coverage     // by the member's node id
}

func newRuleTracker(r rule) *ruleTracker {
	return &ruleTracker{rule: r, files: map[string]*senderFiles{}, read: map[string]coverage{}}
}

// advance forgets what no longer matters at the given time. A ruleTracker starts afresh when a window closes, so
// that its verdicts depend only on the histories.
func (t *ruleTracker) advance(now time.Time) {
	if t.Every > 0 {
		oldest := t.lookback(now)
		for _, c := range t.read { // a verdict may be as old as the last complete reading
			if c.isRequired && t.lookback(c.until).Before(oldest) {
				oldest = t.lookback(c.until)
			}
		}
		maps.DeleteFunc(t.files, func(_ string, files *senderFiles) bool {
			t.prune(files, now)
			return len(files.candidates) == 0 && files.counted.latest.Before(oldest)
		})
	} else if !now.Before(t.nextClose) || now.Before(t.window.Closes) { // the clock may have been set back
		t.previous, t.window, t.nextClose, _ = t.windows.Recent(now)
		clear(t.files)
		clear(t.read)
	}
}

// start returns the beginning of the period in which each sender must have delivered a file.
func (t *ruleTracker) start(now time.Time) time.Time {
	if t.Every > 0 {
		return now.Add(-t.Every)
	}
	return t.window.Opens
}

// lookback returns the time of the oldest delivery that can affect a verdict or its deadline.
func (t *ruleTracker) lookback(now time.Time) time.Time {
	if t.Every > 0 {
		return now.Add(-2 * t.Every)
	}
	return t.previous.Opens
}

// unreadSince returns the time from which the rule needs the records of a member with the given coverage.
func (t *ruleTracker) unreadSince(c coverage, now time.Time) time.Time {
	if c.until.After(now) { // the clock was set back
		return t.lookback(now)
	}
	return later(t.lookback(now), c.until.Add(-clockSlack))
}

// isDueSoon reports whether a rule that is satisfied should share a reading. Rules with every would otherwise each
// read the same period at their own times.
func (t *ruleTracker) isDueSoon(now time.Time) bool {
	for _, c := range t.read {
		if t.Every > 0 && c.isRequired && now.Sub(c.until) >= t.Every/2 {
			return true
		}
	}
	return false
}

// keepMembers forgets the coverage of all other members.
func (t *ruleTracker) keepMembers(members []query.Member) {
	maps.DeleteFunc(t.read, func(id string, _ coverage) bool {
		return !slices.ContainsFunc(members, func(m query.Member) bool { return m.NodeID == id })
	})
}

// verdict is the result for all senders of a rule.
type verdict struct {
	senders          int       // how many must have delivered a file
	missing, unknown []string  // in the order of the senders
	doubt            doubt     // why the first of unknown is unknown
	deadline         time.Time // the latest deadline that one of missing has passed
	repeating        []string  // the missing senders that have delivered only repeats
	needsSearch      bool      // the verdict is not final, because it depends on candidates that have not been searched
}

func (v verdict) isOK() bool { return len(v.missing)+len(v.unknown) == 0 }

// judge returns the verdict at the time now.
func (t *ruleTracker) judge(now time.Time, s scope) (v verdict) {
	start := t.start(now)
	known := t.coverageOf(s.required, now)
	for _, from := range s.senders {
		joined := from.joined
		if from.name == anySender {
			joined = t.networkBegan()
		}
		if joined.After(start) {
			continue
		}
		v.senders++
		files := *cmp.Or(t.files[from.name], &senderFiles{})
		deadline := t.window.Closes
		if t.Every > 0 {
			deadline = later(files.counted.latest, joined).Add(t.Every)
		}
		noPrevious := joined.After(t.previous.Opens) || known.hasGapAfter(t.previous.Opens)
		isSatisfied := func(s arrivals) bool { return t.isSatisfied(s, start, noPrevious) }
		if isSatisfied(files.counted) {
			continue
		}
		p := t.prospectOf(files, known, now, isSatisfied)
		v.needsSearch = v.needsSearch || p.needsSearch
		d := t.doubtAbout(from, known, deadline, now)
		if !d.exists() {
			d = p.doubt
		}
		if d.exists() {
			v.unknown = append(v.unknown, from.name)
			if !v.doubt.exists() {
				v.doubt = d
			}
			continue
		}
		v.missing = append(v.missing, from.name)
		v.deadline = later(v.deadline, deadline)
		if p.hasRepeats {
			v.repeating = append(v.repeating, from.name)
		}
	}
	return v
}

// doubtAbout returns why the histories may lack a sender's file, or the zero doubt.
func (t *ruleTracker) doubtAbout(from sender, known evidence, deadline, now time.Time) doubt {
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

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
