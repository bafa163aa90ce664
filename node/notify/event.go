package notify

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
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
	StatusSilent    Status = "silent" // only for a site
	StatusRecovered Status = "recovered"
)

// kindSite is the kind of the events about sites. The other kinds are those of package health.
const kindSite = "site"

// Event is the beginning or the end of one problem. A recovery repeats the fields of its problem,
// without the remedy.
type Event struct {
	ID     string    `json:"id"` // identifies the cause; the same in a problem and its recovery
	Status Status    `json:"status"`
	Kind   string    `json:"kind"` // node, outbox, inbox, queue or site
	Name   string    `json:"name"`
	Reason string    `json:"reason"`
	Remedy string    `json:"remedy,omitempty"`
	Files  int       `json:"files,omitempty"` // number of affected files, if it is known
	Since  time.Time `json:"since"`           // in UTC
	Until  time.Time `json:"until,omitzero"`  // only in a recovery
}

// Snapshot is the state of a node at one moment.
type Snapshot struct {
	Issues []health.Issue // of the node and its spools
	Sites  []httpapi.Site // empty unless the node is a member
	// IsLeader and HasLeader determine which member reports the sites.
	IsLeader, HasLeader bool
}

// observation is a cause that is present in a snapshot.
type observation struct {
	Event
	// alarming is false for a cause that is only waiting. It is not reported, but a problem that has
	// been reported does not end while its cause is present.
	alarming bool
}

// observations returns the causes in a snapshot by id. silentAfter is how long a silent site must
// have been without contact to be alarming.
func (s Snapshot) observations(node string, now time.Time, silentAfter time.Duration) map[string]observation {
	all := map[string]observation{}
	for _, issue := range s.Issues {
		o := observe(node+" "+issue.Cause, string(issue.Kind), issue.Name, issue.Condition)
		other, shared := all[o.ID] // several queues can have one cause
		if shared && (other.alarming || !o.alarming) {
			o = other
		}
		o.Files = other.Files + issue.Files
		all[o.ID] = o
	}
	for _, site := range s.Sites {
		// A site that falls silent may still be stuck.
		if stuck := observe("site "+site.NodeID, kindSite, site.Name, site.Condition()); stuck.alarming || site.Silent {
			stuck.Files = site.Backlog
			all[stuck.ID] = stuck
		}
		if site.Silent {
			silent := observe("silent site "+site.NodeID, kindSite, site.Name, site.Condition())
			silent.alarming = !silent.alarming && now.Sub(site.LastContact) >= silentAfter // a stuck site has its own event
			silent.Status, silent.Since = StatusSilent, site.LastContact.UTC()
			all[silent.ID] = silent
		}
	}
	return all
}

func observe(cause, kind, name string, c spool.Condition) observation {
	return observation{
		Event:    Event{ID: digest(cause), Status: StatusStuck, Kind: kind, Name: name, Reason: c.Reason, Remedy: c.Remedy, Since: c.Since.UTC()},
		alarming: c.Status == spool.StatusStuck,
	}
}

// digest returns 16 hex digits that identify a text.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

// compareEvents orders the statuses as stuck, silent and recovered, and each status by kind and name.
func compareEvents(a, b Event) int {
	return cmp.Or(strings.Compare(string(b.Status), string(a.Status)), strings.Compare(a.Kind, b.Kind),
		httpapi.CompareNames(a.Name, b.Name), strings.Compare(a.ID, b.ID))
}
