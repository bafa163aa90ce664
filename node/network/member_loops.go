package network

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/consensus"
)

// stateLoop tells gossip, the node and the log what raft says, at every change.
func (m *member) stateLoop() {
	known, leader := map[string]string{}, ""
	for {
		// The channels are taken before the state is read: a change between is
		// seen at the next turn.
		peer, table := m.peer.Changed(), m.peer.FSM().Changed()
		st := m.peer.Status()
		m.pool.Update(func(meta *membership.Meta) {
			meta.Role, meta.HasState, meta.NetworkID = membership.Role(st.Role), st.HasState, cmp.Or(st.NetworkID, meta.NetworkID)
		})
		if st.LeaderID != "" && st.LeaderID != leader {
			leader = st.LeaderID
			m.log.Info("the network has a leader", "leader", cmp.Or(m.leaderName(), leader), "term", st.Term)
		}
		if st.Role == consensus.RoleLeader {
			m.claims.lead(st.Term, time.Now())
		}
		var release <-chan time.Time
		if wait := m.takeView(known); wait > 0 {
			release = time.After(wait)
		}
		select {
		case <-m.ctx.Done():
			return
		case err := <-m.peer.Failed():
			m.host.Fail(err)
			return
		case <-peer:
		case <-table:
		case <-release:
		}
	}
}

// TellKeys has gossip tell which network keys the node has now.
func (n *Network) TellKeys() {
	if m, _ := n.parts(); m != nil {
		m.pool.Update(func(meta *membership.Meta) { meta.Keys = n.guard.KeyNames() })
	}
}

// takeView publishes raft's table, and makes gossip forget the nodes that were removed since the
// last call. known maps the ids of the catalogue to names, and takeView updates it. If the table
// is withheld during a handover, takeView returns when to try again.
func (m *member) takeView(known map[string]string) (wait time.Duration) {
	view := m.peer.FSM().View()
	if view.NetworkID != "" { // first: uploaders say for which network they take the table
		if err := m.joined(view.NetworkID); err != nil {
			m.log.Error("network can't be noted, another one would be taken for it after a restart", "err", err)
		}
	}
	current, _ := m.tables.get()
	if isReplaying(current, view, m.id.Get().NodeID) {
		return 0
	}
	wait = m.gaps.delay(current, view.Table, time.Now(), func(c fsm.Collector) time.Duration {
		if !m.hasOlderMembers() {
			return 0
		}
		return expectedGap(c, known[c.Node], m.pool.Members())
	})
	if wait > 0 {
		m.tables.withhold(view.Table)
		return wait
	}
	m.tables.offer(view.Table)
	now := make(map[string]string, len(view.Nodes))
	for _, n := range view.Nodes {
		now[n.ID] = n.Name
	}
	for id := range known {
		if _, listed := now[id]; !listed {
			m.pool.Forget(id)
			delete(known, id)
		}
	}
	maps.Copy(known, now)
	return 0
}

// joined notes on disk which network this is, the first time that it is known.
// From then on nodes of another network are refused.
func (m *member) joined(networkID string) error {
	if m.id.Get().NetworkID == networkID {
		return nil
	}
	if err := m.id.Joined(networkID); err != nil {
		return err
	}
	m.log.Info("part of a network", "network_id", networkID)
	return nil
}

// followLoop follows the table over HTTP while this node is not in raft's
// configuration: most nodes of a large network cost the leader nothing.
func (m *member) followLoop() {
	following := func() bool { return m.peer.Status().Role == consensus.RoleFollower }
	for {
		changed := m.peer.Changed()
		m.follower.follow(m.ctx, following)
		select {
		case <-m.ctx.Done():
			return
		case <-changed:
		case <-time.After(time.Second):
		}
	}
}

// belongs takes the network of the first node that answers for this node's own,
// which raft would tell it, did it reach it.
func (m *member) belongs(networkID string) error {
	if err := m.id.Belongs(networkID); err != nil {
		return err
	}
	if own := m.id.Get().NetworkID; networkID == "" && own != "" {
		return fmt.Errorf("it is in no network, this node is in %s", own)
	}
	if err := m.joined(networkID); err != nil {
		return err
	}
	m.pool.Update(func(meta *membership.Meta) { meta.NetworkID = networkID })
	return nil
}

// tableServers are the nodes that raft brings the table to, those that are reachable.
func (m *member) tableServers() []string {
	var out []string
	for _, one := range m.pool.Members() {
		if reachable(one) && one.NodeID != m.id.Get().NodeID && inRaft(one.Role) {
			out = append(out, one.HTTP())
		}
	}
	return out
}
