package notify

import (
	"regexp"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Version 0.5.0 and older derived some ids from the wording of a problem, and stored events without a code.

// keepStoredIDs gives current problems the ids under which an earlier version reported them. The webhook would
// otherwise receive the recovery of a problem that lasts.
func (t tracker) keepStoredIDs(current map[string]observation) {
	for id, p := range t {
		if _, lasts := current[id]; lasts {
			continue
		}
		if p.restored {
			for newID, o := range current {
				if t[newID] == nil && o.continues(p.event) {
					p.newID = newID
				}
			}
		}
		if o, lasts := current[p.newID]; lasts {
			delete(current, p.newID)
			o.ID = id
			current[id] = o
		}
	}
}

// variableText matches the parts of a reason that a restart can change: the node of a removed collector, and an example.
var variableText = regexp.MustCompile(`^(inbox \S+) on \S+| \(example file: .*`)

// renamed replaces the word that version 0.8.0 and older used for an inbox.
var renamed = strings.NewReplacer("collectors", "inboxes", "collector", "inbox")

// lastingText returns the part of a reason that neither a restart nor an upgrade changes.
func lastingText(reason string) string {
	return variableText.ReplaceAllString(renamed.Replace(reason), "$1")
}

// continues reports whether a stored event with another id describes the observed problem.
func (o observation) continues(stored Event) bool {
	hadWordedID := o.Kind == string(health.KindQueue) || o.Code == spool.CodeUnclaimed || o.Code == spool.CodeConfiguration
	if !hadWordedID || o.Kind != stored.Kind || o.Name != stored.Name {
		return false
	}
	if o.Kind == string(health.KindQueue) && stored.Code == "" && o.Code != "" {
		return true // the reason may name another file or error by now
	}
	return renamed.Replace(stored.Reason) == renamed.Replace(o.Reason) || lastingText(stored.Reason) == lastingText(o.idReason)
}

// siteCause identifies the cause of a stuck site. A stored event may have no code, so its remedy stands for the cause.
func (e Event) siteCause() string {
	if e.Code == "" {
		return e.Remedy
	}
	return spool.Condition{Code: e.Code, Detail: e.Detail}.Cause()
}
