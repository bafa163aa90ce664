package notify

import (
	"slices"
	"time"
)

const (
	// alarmDelay is how long a problem must last to be reported.
	alarmDelay = 10 * time.Second
	// recoveryDelay is how long a problem must be absent to be over. A problem that returns sooner,
	// as it does between retries, is reported only once.
	recoveryDelay = 30 * time.Second
	// restartGrace replaces recoveryDelay for a problem from before a restart. A node needs time to
	// find that it is still stuck.
	restartGrace = 3 * time.Minute
	// leaderDelay is how long a follower waits until it assumes that the leader has reported a change.
	// It exceeds the longest delay by the rate limit.
	leaderDelay = 2 * time.Minute
	// maxRecoveryAge limits how long a webhook that fails keeps the problems that are over.
	maxRecoveryAge = 24 * time.Hour
)

// phase is the state of one problem for one webhook.
//
//	fresh ──alarmDelay──▶ unreported ──delivered──▶ reported
//	  │ absent                │ absent                 │ absent
//	  ▼                       ▼                        ▼
//	forgotten             recovered ◀──────────────────┘
//	                          └──delivered──▶ forgotten
type phase int

const (
	fresh phase = iota
	unreported
	reported
	recovered
)

type problem struct {
	event    Event
	phase    phase
	entered  time.Time // when the phase began
	known    bool      // the webhook has been told that the problem exists
	absent   time.Time // since when the cause has been absent; zero while it is present
	restored bool      // the cause has not been seen since the node started
}

// tracker holds the problems of one webhook, by event id. It has no clock and does no I/O.
type tracker map[string]*problem

// newTracker returns a tracker with the problems that an earlier run reported.
func newTracker(known []Event) tracker {
	t := tracker{}
	for _, e := range known {
		t[e.ID] = &problem{event: e, phase: reported, known: true, restored: true}
	}
	return t
}

// observe advances all problems, given the causes that are present now.
func (t tracker) observe(now time.Time, present map[string]observation) {
	for id, o := range present {
		if t[id] == nil && o.alarming {
			if o.Since.IsZero() {
				o.Since = now.UTC().Truncate(time.Second)
			}
			t[id] = &problem{event: o.Event, entered: now}
		}
	}
	for id, p := range t {
		if o, ok := present[id]; ok && (o.alarming || p.phase == unreported || p.phase == reported) {
			p.seen(now, o)
		} else if !p.missed(now) {
			delete(t, id)
		}
	}
}

// seen records that the problem's cause is present.
func (p *problem) seen(now time.Time, o observation) {
	p.absent, p.restored = time.Time{}, false
	if !o.alarming {
		return
	}
	if p.phase != reported { // a recovery repeats what was reported
		o.Since = p.event.Since
		p.event = o.Event
	}
	switch {
	case p.phase == recovered && p.known:
		p.phase, p.entered = reported, now
	case p.phase == recovered, p.phase == fresh && now.Sub(p.entered) >= alarmDelay:
		p.phase, p.entered = unreported, now
	}
}

// missed records that the problem's cause is absent. It reports whether the problem must be kept.
func (p *problem) missed(now time.Time) bool {
	if p.absent.IsZero() {
		p.absent = now
	}
	delay := recoveryDelay
	if p.restored {
		delay = restartGrace
	}
	switch {
	case p.phase == recovered:
		return now.Sub(p.entered) < maxRecoveryAge
	case now.Sub(p.absent) < delay:
		return true
	case p.phase == fresh:
		return false
	}
	p.phase, p.entered = recovered, now
	return true
}

// due returns the events that the webhook does not know and that include accepts, in the order of a
// message. The argument of include is the time at which the event became due.
func (t tracker) due(include func(Event, time.Time) bool) (events []Event) {
	for _, p := range t {
		e := p.event
		if p.phase == recovered {
			e.Status, e.Remedy, e.Until = StatusRecovered, "", p.absent.UTC().Truncate(time.Second)
		}
		if (p.phase == unreported || p.phase == recovered) && include(e, p.entered) {
			events = append(events, e)
		}
	}
	slices.SortFunc(events, compareEvents)
	return events
}

// delivered records that the webhook has received events from the latest call of due.
func (t tracker) delivered(events []Event) {
	for _, e := range events {
		if e.Status == StatusRecovered {
			delete(t, e.ID)
		} else {
			t[e.ID].phase, t[e.ID].known = reported, true
		}
	}
}

// known returns the problems that the webhook believes to exist.
func (t tracker) known() (events []Event) {
	for _, p := range t {
		if p.known {
			events = append(events, p.event)
		}
	}
	return events
}
