package ui

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// forgetAfter is how long node states remain valid without a viewer. It lets a reloaded page still
// show since when a node has been down.
const forgetAfter = 10 * time.Second

// model holds all known state of the relay. Only watchLoop uses it.
type model struct {
	records []*record
	flows   map[flowKey]uint64
	paused  time.Time // zero before the first run
}

func newModel() *model { return &model{flows: map[flowKey]uint64{}} }

// add adds a new node. The caller must start polling it.
func (m *model) add(addr string, configured bool) (*record, error) {
	client, err := httpapi.NewClient(addr)
	if err != nil {
		return nil, err
	}
	r := &record{node: client, configured: configured, state: StateUnknown, since: time.Now()}
	m.records = append(m.records, r)
	return r, nil
}

// begin prepares the model for a run. It resets the counters, so deliveries between runs are not
// counted.
func (m *model) begin(at time.Time) {
	stale := !m.paused.IsZero() && at.Sub(m.paused) > forgetAfter
	for _, r := range m.records {
		r.counts, r.polled, r.timeouts = counts{}, false, 0
		if stale || m.paused.IsZero() {
			r.state, r.since, r.reason = StateUnknown, at, ""
		}
		if r.state == StateUnknown {
			r.timeouts = timeoutsAllowed // without a known state, one timeout marks the node as down
		}
	}
}

func (m *model) pause(at time.Time) { m.paused = at }

func (m *model) close() {
	for _, r := range m.records {
		r.node.Close()
	}
}

// recordFor returns the record that uses c, or nil if the node was removed.
func (m *model) recordFor(c *httpapi.Client) *record {
	for _, r := range m.records {
		if r.node == c {
			return r
		}
	}
	return nil
}

// allPolled reports whether every node has responded or failed in this run.
func (m *model) allPolled() bool {
	return !slices.ContainsFunc(m.records, func(r *record) bool { return !r.polled })
}

// discover adds and removes nodes to match the member list. It returns the added nodes.
func (m *model) discover() []*record {
	if !m.allPolled() {
		return nil // an unpolled node may be a listed member under another address
	}
	m.dropDuplicates()
	members := m.members()
	if members == nil {
		return nil
	}
	m.dropLeft(members)
	var added []*record
	for _, member := range members {
		if m.matchMember(member) || member.HTTP == "" || member.State == "left" || len(m.records) >= MaxNodes {
			continue
		}
		if r, err := m.add(member.HTTP, false); err == nil {
			r.memberName = member.Name
			added = append(added, r)
		}
	}
	return added
}

// matchMember reports whether member may already be in the model. If the matching node has never
// responded, matchMember also records the member's name for it.
func (m *model) matchMember(member httpapi.Member) bool {
	for _, r := range m.records {
		if r.responded && r.status.NodeID == member.NodeID {
			return true
		}
	}
	for _, r := range m.records {
		if member.HTTP != "" && r.address() == member.HTTP {
			if !r.responded {
				r.memberName = member.Name
			}
			return true
		}
	}
	// A failed member may be a configured node that has never responded.
	return member.State != "alive" && slices.ContainsFunc(m.records, func(r *record) bool { return r.configured && !r.responded })
}

// members returns the longest member list of any node that is up, or nil.
func (m *model) members() []httpapi.Member {
	var out []httpapi.Member
	for _, r := range m.records {
		if r.state == StateUp && r.members != nil && len(r.members.Members) > len(out) {
			out = r.members.Members
		}
	}
	return out
}

// dropDuplicates removes discovered nodes that are configured nodes under another address.
func (m *model) dropDuplicates() {
	m.drop(func(r *record) bool {
		return slices.ContainsFunc(m.records, func(o *record) bool {
			return o != r && o.configured && o.responded && r.responded && o.status.NodeID == r.status.NodeID
		})
	})
}

// dropLeft removes discovered nodes that have left the network or were removed from it. A failed
// node stays in the member list, and therefore in the model.
func (m *model) dropLeft(members []httpapi.Member) {
	m.drop(func(r *record) bool {
		return r.state != StateUp && !slices.ContainsFunc(members, func(member httpapi.Member) bool {
			return member.State != "left" && (member.HTTP == r.address() || member.Name == r.displayName() || r.responded && member.NodeID == r.status.NodeID)
		})
	})
}

// drop removes the discovered nodes for which gone returns true.
func (m *model) drop(gone func(*record) bool) {
	var kept []*record
	for _, r := range m.records {
		if r.configured || !gone(r) {
			kept = append(kept, r)
			continue
		}
		if r.stop != nil {
			r.stop()
		}
		r.node.Close()
	}
	m.records = kept
}
