package notify

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
	"github.com/bucket-relay/bucket-relay/node/status"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Message is the JSON body that a webhook receives.
type Message struct {
	Text   string    `json:"text"`            // a summary for chat services
	Node   string    `json:"node,omitempty"`  // name of the node that sends the message
	Time   time.Time `json:"time,omitzero"`   // in UTC
	Events []Event   `json:"events,omitzero"` // problems first, then recoveries
}

// Status is what an Event reports.
type Status string

// The statuses of an event.
const (
	StatusStuck     Status = "stuck"
	StatusWarning   Status = "warning"
	StatusSilent    Status = "silent" // only for a site
	StatusRecovered Status = "recovered"
)

// statusOrder is the order of the events in a message.
var statusOrder = []Status{StatusStuck, StatusWarning, StatusSilent, StatusRecovered}

// Event is the beginning or the end of one problem. A recovery repeats the fields of its problem,
// without the remedy.
type Event struct {
	ID     string    `json:"id"` // identifies the cause; the same in a problem and its recovery
	Status Status    `json:"status"`
	Kind   string    `json:"kind"` // as in httpapi.ListedProblem
	Name   string    `json:"name"`
	Reason string    `json:"reason"`
	Remedy string    `json:"remedy,omitempty"`
	Files  int       `json:"files,omitempty"` // number of affected files, if it is known
	Since  time.Time `json:"since"`           // in UTC
	Until  time.Time `json:"until,omitzero"`  // only in a recovery
	// Deadline is the latest deadline that an expected file has missed, in UTC. The event is repeated if it advances.
	Deadline time.Time `json:"deadline,omitzero"`
	// CollectorName names the collector of a queue or inbox, such as "prices on shop-4". Name has its id.
	CollectorName string `json:"collector_name,omitempty"`
	// Code and Detail are those of the condition. A recovery has no Detail.
	Code   spool.Code      `json:"reason_code,omitempty"`
	Detail *message.Detail `json:"detail,omitempty"`
}

// observation is a problem that the node has, as a webhook would receive it.
type observation struct {
	Event
	// alarming is false for a problem that is brief, or whose severity raises no alarm. It is not reported, but a problem
	// that has been reported does not end while it is observed.
	alarming bool
	absent   time.Time // see status.Problem.Absent
	idReason string    // Reason with the ids of collectors, as version 0.4.0 and older reported it
}

// observations returns the problems in a snapshot by id. silentAfter is how long a silent site must
// have been without contact to be alarming.
func observations(s *status.Snapshot, node string, silentAfter time.Duration) map[string]observation {
	all := map[string]observation{}
	for _, p := range s.Problems {
		idReason := p.Reason
		p.Condition = s.View.Condition(p.Condition)
		o := observe(p.ID(node), p)
		o.CollectorName = s.NameOf(p.Subject)
		o.idReason = idReason
		all[o.ID] = o
	}
	for _, site := range s.Sites {
		stuckCause, silentCause := status.SiteCauses(site)
		silent, wasSilent := s.Problems[silentCause]
		if !wasSilent && !site.Silent {
			continue
		}
		// While a site is silent, neither of its problems ends: it may still be stuck.
		stuck := observe(digest(stuckCause), s.Problems[stuckCause])
		o := observe(digest(silentCause), silent)
		o.Status = StatusSilent
		o.Since = site.SilentSince().UTC()
		o.alarming = silent.Lasting && !site.CutOff && s.Time.Sub(site.SilentSince()) >= silentAfter
		all[stuck.ID] = stuck
		all[o.ID] = o
	}
	return all
}

func observe(id string, p status.Problem) observation {
	reported := StatusStuck
	if p.Severity() == spool.SeverityWarning {
		reported = StatusWarning
	}
	return observation{
		Event: Event{
			ID:       id,
			Status:   reported,
			Kind:     string(p.Kind),
			Name:     p.Name,
			Reason:   p.Reason,
			Remedy:   p.Remedy,
			Files:    p.Files,
			Since:    p.Since.UTC(),
			Deadline: p.Deadline.UTC(),
			Code:     p.Code,
			Detail:   p.Detail,
		},
		alarming: p.Alarming,
		absent:   p.Absent,
	}
}

// nameRecoveries names the collectors that had no known name when their problems were reported. It modifies events.
func nameRecoveries(s *status.Snapshot, events []Event) []Event {
	for i := range events {
		if e := &events[i]; e.Status == StatusRecovered {
			if e.CollectorName == "" {
				e.CollectorName = s.NameOf(health.Subject{Kind: health.Kind(e.Kind), Name: e.Name})
				e.Reason = e.currentReason(s.View)
			}
			e.Detail = nil
		}
	}
	slices.SortFunc(events, compareEvents)
	return events
}

// currentReason renders the reason again, with the names that are known now.
func (e Event) currentReason(view display.View) string {
	if e.Detail == nil {
		return view.Stored(e.Reason)
	}
	return view.Condition(spool.Condition{Reason: e.Reason, Detail: e.Detail}).Reason
}

// label returns what a text calls the subject of the event.
func (e Event) label() string { return cmp.Or(e.CollectorName, e.Name) }

func (e Event) isOfNetwork() bool { return health.Kind(e.Kind).IsOfNetwork() }

// digest returns 16 hex digits that identify a text.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

// compareEvents orders events by status, kind and name.
func compareEvents(a, b Event) int {
	return cmp.Or(slices.Index(statusOrder, a.Status)-slices.Index(statusOrder, b.Status), strings.Compare(a.Kind, b.Kind),
		httpapi.CompareNames(a.label(), b.label()), strings.Compare(a.ID, b.ID))
}
