package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// stateLoop passes every change of raft's state to gossip, the node and the log.
func (m *Member) stateLoop(ctx context.Context) {
	known := map[string]string{}
	var leader string
	for {
		// Get the channels before reading the state, so that a change in between triggers another
		// iteration.
		peer := m.peer.Changed()
		table := m.peer.FSM().Changed()
		st := m.peer.Status()
		if st.HasState {
			m.generation.RecordLog()
		}
		m.pool.Update(func(meta *membership.Meta) {
			meta.Role = membership.Role(st.Role)
			meta.HasState = st.HasState
			meta.NetworkID = cmp.Or(st.NetworkID, meta.NetworkID)
			meta.NetworkGeneration = m.generation.Current()
			meta.RaftHealth = raftHealth(st)
		})
		if st.LeaderID != "" && st.LeaderID != leader {
			leader = st.LeaderID
			m.log.Info("the network has a leader", "leader", cmp.Or(m.leaderName(), m.peer.DisplayName(leader)), "term", st.Term)
		}
		if st.Role == consensus.RoleLeader {
			m.proposer.contenders.lead(st.Term, time.Now())
		}
		m.names.Record(m.memberNames())
		m.publishView(known)
		select {
		case <-ctx.Done():
			return
		case err := <-m.peer.Failed():
			m.host.Fail(err)
			return
		case <-peer:
		case <-table:
		}
	}
}

// publishView publishes raft's table, and makes gossip forget the nodes that were removed since the
// last call. known maps the ids of the catalogue to names, and publishView updates it.
func (m *Member) publishView(known map[string]string) {
	view := m.peer.FSM().View()
	if view.NetworkID != "" { // before the table, because uploaders record which network a table belongs to
		m.generation.RecordLog()
		if err := m.joined(view.NetworkID); err != nil {
			m.log.Error("cannot store the network id; after a restart, this node could join another network", "err", err)
		}
	}
	current, _ := m.tables.get()
	// The catalogue of another network lacks this member too, until the leader's next check adds it.
	if isReplaying(current, view, m.id.Get().NodeID) && !m.hasForeignTable.Load() {
		return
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
}

// isReplaying reports whether a member without a table is still applying log entries from before it
// joined. Those tables lack collectors that exist now. The leader enters a member in the catalogue
// when it joins, so that entry marks the end of the history.
func isReplaying(current fsm.Table, view fsm.View, self string) bool {
	return current.Index == 0 && !slices.ContainsFunc(view.Nodes, func(n fsm.Node) bool { return n.ID == self })
}

// joined stores the network id on disk when it first becomes known. From then on, nodes of other
// networks are rejected.
func (m *Member) joined(networkID string) error {
	if m.id.Get().NetworkID == networkID {
		return nil
	}
	if err := m.generation.Join(networkID, m.newestGeneration(networkID).Generation); err != nil {
		return err
	}
	m.log.Info("joined a network", "network_id", networkID)
	return nil
}

// reachLoop reports the nodes that gossip cannot reach to the uploaders, after every change.
// Suspect nodes are included. That only lowers the rank of their collectors, and takes effect half
// a second before gossip declares them failed.
func (m *Member) reachLoop(ctx context.Context) {
	for {
		changed := m.pool.Changed()
		m.meetGenerations()
		out := map[string]bool{}
		for _, one := range m.pool.Members() {
			if one.State != membership.StateAlive {
				out[one.NodeID] = true
			}
		}
		m.names.Record(m.memberNames())
		m.tables.setUnreachable(out)
		m.host.DownChanged()
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// meetGenerations acts on the generations that gossip has seen.
func (m *Member) meetGenerations() {
	networkID := m.id.Get().NetworkID
	m.generation.Meet(networkID, m.newestGeneration(networkID))
	m.announceGeneration() // the member may still be opening, and so have missed generationChanged
}

// announceGeneration gossips the member's network and generation.
func (m *Member) announceGeneration() {
	m.pool.Update(func(meta *membership.Meta) {
		if id := m.id.Get(); id.NetworkID != "" {
			meta.NetworkID = id.NetworkID
			meta.NetworkGeneration = id.NetworkGeneration
		}
	})
}

// newestGeneration returns the newest generation of a network that gossip knows, if that differs from this member's.
func (m *Member) newestGeneration(networkID string) datadir.Encounter {
	for _, one := range m.pool.OtherGenerations() {
		if one.NetworkID == networkID {
			return datadir.Encounter{Generation: one.NetworkGeneration, Member: one.Name, HTTP: one.HTTP()}
		}
	}
	return datadir.Encounter{}
}

// followLoop follows the table over HTTP while this node is outside raft's configuration. Most
// nodes of a large network therefore put no replication load on the leader. A raft server follows
// too while its disk keeps it from replicating, so that it learns of new collectors and revoked tokens.
func (m *Member) followLoop(ctx context.Context) {
	following := func() bool {
		st := m.peer.Status()
		return st.Role == consensus.RoleFollower || st.NoDisk
	}
	for {
		changed := m.peer.Changed()
		m.follower.follow(ctx, following)
		if !await.SleepOrWake(ctx, time.Second, changed) {
			return
		}
	}
}

// expiryLoop removes the workers of `work` that have vanished, while this member is the leader.
func (m *Member) expiryLoop(ctx context.Context) { m.sites.ExpiryLoop(ctx, m) }

// checkNetwork adopts the network id of the first server that responds, and rejects any other id. A node
// outside raft cannot learn the id from the log.
func (m *Member) checkNetwork(networkID string) error {
	if err := m.id.Belongs(networkID); err != nil {
		return err
	}
	if own := m.id.Get().NetworkID; networkID == "" && own != "" {
		return fmt.Errorf("the server belongs to no network, but this node belongs to network %s", own)
	}
	if err := m.joined(networkID); err != nil {
		return err
	}
	m.meetGenerations() // before the server's table can replace this member's
	if m.id.Get().IsSuperseded() {
		return errors.New("the server belongs to a newer generation of the network")
	}
	return nil
}

// tableServers returns the admin API addresses of the other reachable raft members.
func (m *Member) tableServers() []string {
	var out []string
	for _, one := range m.pool.Members() {
		if one.Reachable() && one.NodeID != m.id.Get().NodeID && consensus.Role(one.Role).InRaft() {
			out = append(out, one.HTTP())
		}
	}
	return out
}
