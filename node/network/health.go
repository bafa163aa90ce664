package network

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
)

// knownMembers merges the nodes of the catalogue, gossip and raft's configuration, by id.
func (m *Member) knownMembers() map[string]*httpapi.Member {
	by := map[string]*httpapi.Member{}
	for _, n := range m.peer.FSM().View().Nodes { // the catalogue may list nodes that this node has never seen
		by[n.ID] = &httpapi.Member{NodeID: n.ID, Name: n.Name, HTTP: n.HTTP, State: string(membership.StateFailed), Role: httpapi.RoleFollower}
	}
	for _, g := range m.pool.Members() {
		by[g.NodeID] = gossipMember(g)
	}
	m.raftRoles(by)
	return by
}

// Members is like [Network.Members], without the advice.
func (m *Member) Members() httpapi.Members {
	by := m.knownMembers()
	maps.DeleteFunc(by, func(_ string, one *httpapi.Member) bool { return m.isRemoved(*one) })
	for id, reason := range m.peer.Reasons() {
		if one := by[id]; one != nil {
			one.Reason = strings.TrimSuffix(reason+"; "+one.Reason, "; ")
		}
	}
	out := httpapi.Members{Members: make([]httpapi.Member, 0, len(by))}
	for _, one := range by {
		one.SiteAddresses = m.addresses.Of(one.NodeID)
		out.Members = append(out.Members, *one)
	}
	slices.SortFunc(out.Members, func(x, y httpapi.Member) int {
		return cmp.Or(httpapi.CompareNames(x.Name, y.Name), cmp.Compare(x.NodeID, y.NodeID))
	})
	for _, r := range m.pool.Refusals() {
		out.Refused = append(out.Refused, httpapi.Refusal{Name: r.Name, NodeID: r.NodeID, Address: r.Address, Reason: r.Reason, At: r.At})
	}
	return out
}

// gossipMember returns what gossip knows about a member.
func gossipMember(g membership.Member) *httpapi.Member {
	return &httpapi.Member{
		NodeID:     g.NodeID,
		Name:       g.Name,
		Address:    g.Address,
		HTTP:       g.HTTP(),
		Raft:       g.Raft(),
		State:      string(g.State),
		Role:       cmp.Or(httpapi.Role(g.Role), httpapi.RoleFollower),
		Generation: g.Incarnation,
		Keys:       keyNames(g.Keys),
		Reason:     g.Reason,
	}
}

// keyNames splits the packed network key ids of a member's gossip metadata.
func keyNames(packed string) (names []string) {
	for id := range slices.Chunk([]byte(packed), membership.KeyBytes) {
		names = append(names, keyring.KeyID(id).String())
	}
	return names
}

// raftRoles overrides the gossiped roles with raft's configuration, if this node has it. Gossip is
// never more recent than raft, and is often older.
func (m *Member) raftRoles(by map[string]*httpapi.Member) {
	st := m.peer.Status()
	known := st.Role.InRaft()
	listed := map[string]bool{}
	for _, s := range m.peer.Servers() {
		one := by[s.ID]
		if one == nil {
			one = &httpapi.Member{NodeID: s.ID, State: string(membership.StateFailed)}
			by[s.ID] = one
		}
		listed[s.ID] = true
		if !known {
			continue
		}
		one.Raft = cmp.Or(one.Raft, s.Address)
		one.Role = httpapi.RoleNonvoter
		if s.Voter {
			one.Role = httpapi.RoleVoter
		}
	}
	leader, _ := m.leader()
	if st.Role == consensus.RoleLeader {
		leader.NodeID = m.id.Get().NodeID
	}
	for id, one := range by {
		if known && !listed[id] {
			one.Role = httpapi.RoleFollower
		}
		one.Leader = id == leader.NodeID && one.State != string(membership.StateFailed)
		if one.Leader {
			one.Role = httpapi.RoleLeader
		} else if one.Role == httpapi.RoleLeader {
			one.Role = httpapi.RoleVoter // a former leader whose gossip metadata is stale
		}
	}
}

// memberNames implements naming.Roster.Members. It agrees with [Member.Members], but does not sort.
func (m *Member) memberNames() map[string]string {
	names := map[string]string{}
	for _, s := range m.peer.Servers() {
		names[s.ID] = s.ID
	}
	for _, one := range m.peer.FSM().View().Nodes { // gossip may not know a stopped member
		names[one.ID] = cmp.Or(one.Name, one.ID)
	}
	for _, one := range m.pool.Members() {
		names[one.NodeID] = cmp.Or(one.Name, one.NodeID)
	}
	return names
}

// alive returns a function that reports whether a collector's node is reachable. Collectors that no
// member runs count as alive, because only their senders know whether they respond.
func (m *Member) alive() func(fsm.Collector) bool {
	present := map[string]bool{}
	for _, one := range m.pool.Members() {
		present[one.NodeID] = one.Reachable()
	}
	return func(c fsm.Collector) bool { return c.External || c.Node == "" || present[c.Node] }
}

// left returns the nodes that have permanently left the network. Gossip remembers them for a while,
// but they do not count as failures.
func (m *Member) left() map[string]bool {
	left := map[string]bool{}
	for _, one := range m.pool.Members() {
		left[one.NodeID] = one.State == membership.StateLeft && one.Intent == membership.IntentLeave
	}
	for _, s := range m.peer.Servers() {
		delete(left, s.ID) // not yet removed from raft
	}
	return left
}

// resolve finds a node by its id or its name.
func (m *Member) resolve(node string) (string, error) {
	left := m.left() // the names of these nodes can be reused
	var found []string
	for _, one := range m.Members().Members {
		if one.NodeID == node {
			return node, nil
		}
		if strings.EqualFold(one.Name, node) && !left[one.NodeID] {
			found = append(found, one.NodeID)
		}
	}
	switch len(found) {
	case 0:
		return "", fmt.Errorf("%w: the network has no node %q", httpapi.ErrNotFound, node)
	case 1:
		return found[0], nil
	}
	return "", fmt.Errorf("%w: several nodes are named %q; specify one by its id: %s",
		httpapi.ErrConflict, node, strings.Join(found, ", "))
}

// Health returns the leader's report, or this node's own view if no
// leader is reachable.
func (m *Member) Health(ctx context.Context) (httpapi.Health, error) {
	var out httpapi.Health
	err := m.atLeader(ctx, datadir.NewID(),
		func(context.Context) error {
			raft, err := m.peer.Health()
			out = m.health(raft)
			return err
		},
		func(ctx context.Context, c *httpapi.Client) (err error) {
			out, err = c.Health(ctx)
			return err
		})
	if err != nil && ctx.Err() == nil {
		out = m.health(consensus.Health{})
		out.Healthy = false
		out.Leader = ""
		out.Warnings = append([]string{withoutOutcome(err.Error())}, m.host.Flowing()...)
		err = nil
	}
	out.DependentSites = httpapi.GroupDependentSites(m.sites.List()) // also without a leader
	return out, err
}

// health builds a report from this node's view of the members. raft holds the health of the raft
// servers, which only the leader knows.
func (m *Member) health(raft consensus.Health) httpapi.Health {
	of := map[string]consensus.ServerHealth{}
	for _, s := range raft.Servers {
		of[s.ID] = s
	}
	out := httpapi.Health{
		Healthy:          true,
		Leader:           m.cfg.Name,
		FailureTolerance: raft.FailureTolerance,
		Index:            m.tables.index(),
		Nodes:            []httpapi.NodeHealth{},
	}
	left := m.left()
	c := m.absences.census()
	members := m.Members().Members
	absent := map[string]absence{}
	for _, a := range c.absent {
		absent[a.id] = a
		if !slices.ContainsFunc(members, func(one httpapi.Member) bool { return one.NodeID == a.id }) { // it joined after the backup
			members = append(members, httpapi.Member{NodeID: a.id, Name: a.name, State: string(membership.StateFailed), Role: httpapi.RoleFollower})
		}
	}
	for _, one := range members {
		h := nodeHealth(one)
		a, isAbsent := absent[one.NodeID]
		isOutsider := !h.Alive && !isAbsent // only gossip remembers it
		if left[one.NodeID] || isOutsider {
			continue
		}
		out.Healthy = out.Healthy && h.Alive
		if isAbsent { // a member of an older generation may respond, although gossip lacks it
			h.Alive = h.Alive || a.isRunning
			h.Reason = cmp.Or(h.Reason, c.describe(a))
		}
		if s, ok := of[one.NodeID]; ok {
			h.Lag = &s.Lag
			h.Voter = s.Voter
			if s.LastContact >= 0 {
				contact := float64(s.LastContact) / float64(time.Millisecond)
				h.LastContactMS = &contact
			}
		}
		if h.Voter {
			out.Voters++
		}
		out.Nodes = append(out.Nodes, h)
	}
	addRaftNotes(out.Nodes, m.pool.Members(), c.silent)
	return out
}

func nodeHealth(one httpapi.Member) httpapi.NodeHealth {
	alive := one.State == string(membership.StateAlive) || one.State == string(membership.StateSuspect)
	return httpapi.NodeHealth{
		NodeID: one.NodeID,
		Name:   one.Name,
		State:  one.State,
		Alive:  alive,
		Leader: one.Leader,
		Role:   one.Role,
		Reason: one.Reason,
		Voter:  one.Role == httpapi.RoleVoter || one.Role == httpapi.RoleLeader,
	}
}
