package ui

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// forgetAfter is how long the states of the nodes stay true while nobody looks:
// a page that is loaded anew shows since when a node has been down.
const forgetAfter = 10 * time.Second

// board is everything that is known about the relay. It belongs to watchLoop.
type model struct {
	records []*record
	flows   map[flowKey]uint64
	paused  time.Time // zero before the first run
}

func newModel() *model { return &model{flows: map[flowKey]uint64{}} }

// add puts a node on the board that is not on it. The caller starts to ask it.
func (m *model) add(addr string, configured bool) (*record, error) {
	client, err := httpapi.NewClient(addr)
	if err != nil {
		return nil, err
	}
	r := &record{node: client, configured: configured, state: StateUnknown, since: time.Now()}
	m.records = append(m.records, r)
	return r, nil
}

// begin readies the board for a run. Nobody counted what passed meanwhile.
func (m *model) begin(at time.Time) {
	stale := !m.paused.IsZero() && at.Sub(m.paused) > forgetAfter
	for _, r := range m.records {
		r.counts, r.polled, r.timeouts = counts{}, false, 0
		if stale || m.paused.IsZero() {
			r.state, r.since, r.reason = StateUnknown, at, ""
		}
		if r.state == StateUnknown {
			r.timeouts = timeoutsAllowed // the first silence says all that there is to know
		}
	}
}

func (m *model) pause(at time.Time) { m.paused = at }

func (m *model) close() {
	for _, r := range m.records {
		r.node.Close()
	}
}

// of finds the node that a client speaks to; nil when it is on the board no more.
func (m *model) recordFor(c *httpapi.Client) *record {
	for _, r := range m.records {
		if r.node == c {
			return r
		}
	}
	return nil
}

// asked reports whether every node has answered, or failed to, in this run.
func (m *model) allPolled() bool {
	return !slices.ContainsFunc(m.records, func(r *record) bool { return !r.polled })
}

// learn makes the board agree with the lists of members that the nodes tell. It
// returns the nodes that are new on it.
func (m *model) discover() []*record {
	if !m.allPolled() {
		return nil // one of the list may be the very member, by another address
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

// knows reports whether a member is on the board, and tells a node there that
// was not heard yet what it is called.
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
	// A node of the configuration that never answered may be this one.
	return member.State != "alive" && slices.ContainsFunc(m.records, func(r *record) bool { return r.configured && !r.responded })
}

// members is the list of the node that answers and knows most members; nil when
// none tells any.
func (m *model) members() []httpapi.Member {
	var out []httpapi.Member
	for _, r := range m.records {
		if r.state == StateUp && r.members != nil && len(r.members.Members) > len(out) {
			out = r.members.Members
		}
	}
	return out
}

// dropTwins removes learned nodes that are others by another address.
func (m *model) dropDuplicates() {
	m.drop(func(r *record) bool {
		return slices.ContainsFunc(m.records, func(o *record) bool {
			return o != r && o.configured && o.responded && r.responded && o.status.NodeID == r.status.NodeID
		})
	})
}

// dropLeft removes learned nodes that left the network, or were removed from it.
// One that is only dead stays on the list of members, and on the board.
func (m *model) dropLeft(members []httpapi.Member) {
	m.drop(func(r *record) bool {
		return r.state != StateUp && !slices.ContainsFunc(members, func(member httpapi.Member) bool {
			return member.State != "left" && (member.HTTP == r.address() || member.Name == r.displayName() || r.responded && member.NodeID == r.status.NodeID)
		})
	})
}

// drop removes those learned nodes for which gone is true.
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
