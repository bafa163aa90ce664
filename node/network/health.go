package network

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
)

// Members merges the members known from gossip, the catalogue and
// raft's configuration, and sorts them by name. The reason of an absent member has the advice about it.
func (n *Network) Members() (httpapi.Members, error) {
	m, err := n.Member()
	if errors.Is(err, httpapi.ErrNotInNetwork) {
		return httpapi.Members{}, nil // no members are known yet
	}
	if err != nil {
		return httpapi.Members{}, err
	}
	out, c, notes := m.Members(), m.census(), map[string]string{}
	for _, a := range c.absent {
		notes[a.id] = c.describe(a) + "; " + m.cfg.Place().Text(c.condition(a).RemedyText())
	}
	for i, one := range out.Members {
		out.Members[i].Reason = cmp.Or(one.Reason, notes[one.NodeID])
	}
	return out, nil
}

// Members is like [Network.Members], without the advice.
func (m *Member) Members() httpapi.Members {
	by := map[string]*httpapi.Member{}
	for _, n := range m.peer.FSM().View().Nodes { // the catalogue may list nodes that this node has never seen
		by[n.ID] = &httpapi.Member{NodeID: n.ID, Name: n.Name, HTTP: n.HTTP, State: string(membership.StateFailed), Role: httpapi.RoleFollower}
	}
	for _, g := range m.pool.Members() {
		by[g.NodeID] = gossipMember(g)
	}
	m.raftRoles(by)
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
		NodeID: g.NodeID, Name: g.Name, Address: g.Address, HTTP: g.HTTP(), Raft: g.Raft(), State: string(g.State),
		Role: cmp.Or(httpapi.Role(g.Role), httpapi.RoleFollower), Generation: g.Incarnation, Keys: keyNames(g.Keys), Reason: g.Reason,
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
		out.Healthy, out.Leader, out.Warnings = false, "", append([]string{withoutOutcome(err.Error())}, m.host.Flowing()...)
		err = nil
	}
	out.DependentSites = httpapi.GroupDependentSites(m.sites.List()) // an older leader omits them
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
		Healthy: true, Leader: m.cfg.Name, FailureTolerance: raft.FailureTolerance, Index: m.tables.index(),
		Nodes: []httpapi.NodeHealth{},
	}
	left, c, members := m.left(), m.census(), m.Members().Members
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
			h.Alive, h.Reason = h.Alive || a.isRunning, cmp.Or(h.Reason, c.describe(a))
		}
		if s, ok := of[one.NodeID]; ok {
			h.Lag, h.Voter = &s.Lag, s.Voter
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
	return out
}

func nodeHealth(one httpapi.Member) httpapi.NodeHealth {
	alive := one.State == string(membership.StateAlive) || one.State == string(membership.StateSuspect)
	return httpapi.NodeHealth{
		NodeID: one.NodeID, Name: one.Name, State: one.State, Alive: alive, Leader: one.Leader, Role: one.Role, Reason: one.Reason,
		Voter: one.Role == httpapi.RoleVoter || one.Role == httpapi.RoleLeader,
	}
}

// NetworkNumbers returns the values of the network metrics. It reports false if there are none.
func (n *Network) NetworkNumbers() (httpapi.NetworkNumbers, bool) {
	m, c := n.parts()
	if c != nil {
		current := c.follower.hasLeader.Load()
		return httpapi.NetworkNumbers{Client: true, HasLeader: current != nil && *current}, current != nil
	}
	if m == nil {
		return httpapi.NetworkNumbers{}, false
	}
	st := m.peer.Status()
	out := httpapi.NetworkNumbers{
		Members: map[string]int{}, Sites: m.sites.List(), FailureTolerance: -1, Leader: st.Role == consensus.RoleLeader, HasLeader: m.leaderName() != "",
		TableIndex: m.tables.index(), Raft: st.Role.InRaft(), Applied: m.peer.FSM().View().Applied, Committed: st.Commit,
	}
	for _, one := range m.Members().Members {
		out.Members[one.State]++
		if nodeHealth(one).Voter {
			out.Voters++
		}
	}
	if h, err := m.peer.Health(); err == nil {
		out.FailureTolerance = h.FailureTolerance
	}
	return out, true
}
