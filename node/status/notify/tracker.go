package notify

import (
	"cmp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/health"
)

const (
	// restartGrace is how long a problem from before a restart may be absent. A node needs time to find
	// that it is still stuck.
	restartGrace = 3 * time.Minute
	// maxRecoveryAge limits how long a webhook that fails keeps the problems that are over.
	maxRecoveryAge = 24 * time.Hour
	// maxSiteCauses limits the messages about a site that stays stuck, because a remedy may name a changing file.
	maxSiteCauses = 8
)

// phase is the state of one problem for one webhook. The sampler decides when a problem is alarming and
// when it has ended. A known problem becomes unreported again if a warning becomes stuck, if its deadline
// advances, or if a stuck site has a new cause.
//
//	──alarming──▶ unreported ──delivered──▶ reported
//	                  │ ended                  │ ended
//	                  ▼                        │
//	              recovered ◀──────────────────┘
//	                  └──delivered──▶ forgotten
type phase int

const (
	unreported phase = iota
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
	newID    string    // the id that this version gives the cause, if it differs from the stored id
	causes   []string  // of the delivered events of a site
}

// tracker holds the reported and unreported problems of one webhook, by event id. It has no clock and does
// no I/O.
type tracker map[string]*problem

// newTracker returns a tracker with the problems that an earlier run reported.
func newTracker(known []Event) tracker {
	t := tracker{}
	for _, e := range known {
		t[e.ID] = &problem{event: e, phase: reported, known: true, restored: true, causes: []string{e.siteCause()}}
	}
	return t
}

// observe advances all problems, given the node's current problems. It may modify current.
func (t tracker) observe(now time.Time, current map[string]observation) {
	t.keepStoredIDs(current)
	for id, o := range current {
		if t[id] == nil && o.alarming {
			t[id] = &problem{event: o.Event, entered: now}
		}
	}
	for id, p := range t {
		if o, lasts := current[id]; lasts && (o.alarming || p.phase != recovered) {
			p.seen(now, o)
		} else if !p.ended(now) {
			delete(t, id)
		}
	}
}

// seen records that the node still has the problem, or has it again.
func (p *problem) seen(now time.Time, o observation) {
	p.absent = o.absent
	p.restored = false
	if !o.alarming {
		return
	}
	isWorse := o.Status == StatusStuck && p.event.Status == StatusWarning
	if p.known && (isWorse || o.Deadline.After(p.event.Deadline)) { // with a later deadline, another file is overdue
		p.phase = unreported
		p.entered = now
	}
	if p.known && o.Kind == string(health.KindSite) && o.Status == StatusStuck {
		switch isNew := p.isNewCause(o); {
		case p.phase == unreported && !isNew: // the pending cause is still to be sent
			return
		case p.phase != unreported && isNew:
			p.phase = unreported
			p.entered = now
		}
	}
	if p.phase != reported { // a recovery repeats what was reported
		o.Since = p.event.Since
		p.event = o.Event
	}
	switch {
	case p.phase == recovered && p.known:
		p.phase = reported
		p.entered = now
	case p.phase == recovered:
		p.phase = unreported
		p.entered = now
	}
}

// isNewCause reports whether a site is stuck for a cause that the webhook does not know. All causes of a site
// share one id, because a site reports only its worst.
func (p *problem) isNewCause(o observation) bool {
	return o.Reason != p.event.Reason && len(p.causes) < maxSiteCauses && !slices.Contains(p.causes, o.siteCause())
}

// ended records that the node no longer has the problem. It reports whether the problem must be kept.
func (p *problem) ended(now time.Time) bool {
	p.absent = cmp.Or(p.absent, now)
	if p.phase == recovered {
		return now.Sub(p.entered) < maxRecoveryAge
	}
	if !p.restored || now.Sub(p.absent) >= restartGrace {
		p.phase = recovered
		p.entered = now
	}
	return true
}

// due returns the events that the webhook does not know and that include accepts, in the order of a
// message.
func (t tracker) due(include func(Event) bool) (events []Event) {
	for _, p := range t {
		e := p.event
		if p.phase == recovered {
			e.Status = StatusRecovered
			e.Remedy = ""
			e.Until = p.absent.UTC().Truncate(time.Second)
		}
		if (p.phase == unreported || p.phase == recovered) && include(e) {
			events = append(events, e)
		}
	}
	slices.SortFunc(events, compareEvents)
	return events
}

// delivered records that the webhook has received events that due has returned since the last observation.
func (t tracker) delivered(events []Event) {
	for _, e := range events {
		if e.Status == StatusRecovered {
			delete(t, e.ID)
			continue
		}
		p := t[e.ID]
		p.phase = reported
		p.known = true
		if e.Kind == string(health.KindSite) {
			p.causes = append(p.causes, e.siteCause())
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
