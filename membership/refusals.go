package membership

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	refusalRetention = 2 * time.Minute // a rejected node retries every 30 s
	maxRefusals      = 64              // further refusals are dropped, which bounds the effect of a flood
)

// refusals holds the recently rejected nodes. The pool's mutex guards it.
type refusals map[refusalKey]Refusal

// refusalKey identifies a refusal. It includes the address, because two rejected nodes can have the
// same id.
type refusalKey struct{ nodeID, address, reason string }

// record stores a refusal or refreshes its time, and reports whether it is new. New refusals are
// dropped once maxRefusals are stored.
func (rs refusals) record(r Refusal) bool {
	key := refusalKey{r.NodeID, r.Address, r.Reason}
	_, known := rs[key]
	if !known && len(rs) >= maxRefusals {
		return false
	}
	rs[key] = r
	return !known
}

// expire removes the refusals that have not recurred within refusalRetention.
func (rs refusals) expire(now time.Time) (changed bool) {
	for key, r := range rs {
		if now.Sub(r.At) > refusalRetention {
			delete(rs, key)
			changed = true
		}
	}
	return changed
}

// list returns the refusals and the given name clashes, sorted by name, node id and address.
func (rs refusals) list(clashes []Refusal) []Refusal {
	out := slices.Clone(clashes)
	for _, r := range rs {
		out = append(out, r)
	}
	slices.SortFunc(out, func(a, b Refusal) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.NodeID, b.NodeID),
			cmp.Compare(a.Address, b.Address), cmp.Compare(a.Reason, b.Reason))
	})
	return out
}

// clashes returns a refusal for each live member whose name, ignoring case, is also used by a live
// member with priority (see hasPriority). Nodes that see the same members return the same clashes.
func (t *table) clashes() []Refusal {
	oldest := make(map[string]Member)
	all := t.members()
	for _, m := range all {
		name := strings.ToLower(m.Name)
		if first, ok := oldest[name]; m.Reachable() && (!ok || hasPriority(m, first)) {
			oldest[name] = m
		}
	}
	var out []Refusal
	for _, m := range all {
		first := oldest[strings.ToLower(m.Name)]
		if !m.Reachable() || first.NodeID == m.NodeID {
			continue
		}
		at := m.Since
		if first.Since.After(at) {
			at = first.Since
		}
		out = append(out, Refusal{
			NodeID:  m.NodeID,
			Name:    m.Name,
			Address: m.Address,
			At:      at,
			Clash:   true,
			Fatal:   m.NodeID == t.self.NodeID,
			Reason: fmt.Sprintf("the name %q is already used by the node at %s; rename or stop the node at %s",
				m.Name, first.Address, m.Address),
		})
	}
	return out
}

// hasPriority reports whether a has priority over b for a name. The node with raft state wins, then
// the higher incarnation, then the lower node id. The rule cannot be "whichever joined first": each
// node sees itself join before the other, so the two would disagree.
func hasPriority(a, b Member) bool {
	if a.HasState != b.HasState {
		return a.HasState
	}
	return cmp.Or(cmp.Compare(b.Incarnation, a.Incarnation), cmp.Compare(a.NodeID, b.NodeID)) < 0
}
