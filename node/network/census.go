package network

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
)

const (
	// censusInterval is how often censusLoop takes a census while gossip reports no change.
	censusInterval = 5 * time.Second
	// survivorTimeout limits the request for a survivor's table index.
	survivorTimeout = 3 * time.Second
)

// census finds the absent members, and the state of each.
func (m *Member) census() census {
	c := census{now: time.Now(), self: m.id.Get().NodeID, dataDir: m.cfg.DataDir, deadAfter: m.cfg.Network.DeadAfter}
	gossip, running := map[string]membership.Member{}, map[string]membership.Member{}
	for _, g := range m.pool.Members() {
		gossip[g.NodeID] = g
		if g.Reachable() {
			running[strings.ToLower(g.Name)] = g
		}
	}
	table, _ := m.tables.get()
	inboxes, inRaft := inboxesByMember(table), m.peer.Status().Role.InRaft()
	state := voters.State{Collecting: map[string]bool{}}
	for id := range inboxes {
		state.Collecting[id] = true
	}
	if inRaft {
		state.Servers, state.Nodes = m.peer.Servers(), m.peer.FSM().View().Nodes
	} else if m.leaderName() == "" {
		state.Servers = gossipServers(gossip, c.self)
	}
	policy := voters.Policy{MaxVoters: m.cfg.Network.MaxVoters, DeadAfter: c.deadAfter}
	for id, s := range seatsOf(state) {
		g := gossip[id]
		if s.isVoter {
			c.voters++
		}
		if g.Reachable() {
			if s.isServer {
				c.survivors = append(c.survivors, survivor{id: id, name: g.Name, http: g.HTTP(), isVoter: s.isVoter})
			}
			continue
		}
		a := absence{id: id, name: cmp.Or(g.Name, s.name), since: g.Since, isVoter: s.isVoter, inboxes: inboxes[id], kept: policy.KeepReason(id, state)}
		if a.name == "" { // a node that has restarted without a leader has not replayed the catalogue
			a.name = m.names.RecordedNodes()[id]
		}
		if a.name == "" { // a node outside raft may never have seen the member
			a.name, a.isUnnamed = "at "+hostOf(s, a.inboxes, table), true
		}
		// A new generation starts without the other raft servers, and adds each of them when it appears.
		hasRoom := inRaft && len(state.Servers) < policy.MaxVoters
		if isUnseen := g.NodeID == "" && !s.isServer; isUnseen && hasRoom && m.generation.Current() > 0 {
			a.state = stateOlder
		}
		if successor, found := running[strings.ToLower(a.name)]; found {
			a.state, a.replacedAt = stateReplaced, successor.Since
		}
		c.absent = append(c.absent, a)
	}
	c.addOlder(m.watcher.Older(), running)
	c.defers = !inRaft && len(c.survivors) > 0
	c.sort()
	m.absences.complete(&c)
	return c
}

// sort sorts the absent members and the survivors by name, and marks the names that several members have.
func (c *census) sort() {
	slices.SortFunc(c.absent, func(x, y absence) int { return cmp.Or(httpapi.CompareNames(x.name, y.name), cmp.Compare(x.id, y.id)) })
	slices.SortFunc(c.survivors, func(x, y survivor) int { return cmp.Or(httpapi.CompareNames(x.name, y.name), cmp.Compare(x.id, y.id)) })
	counts := map[string]int{}
	for _, a := range c.absent {
		counts[strings.ToLower(a.name)]++
	}
	for i, a := range c.absent {
		c.absent[i].sharesName = a.state == stateReplaced || a.older == olderReplaced || counts[strings.ToLower(a.name)] > 1
	}
}

// seat is a member's place in the network, whether or not the member runs.
type seat struct {
	name              string // from the catalogue; may be empty
	raft              string // host:port; may be empty
	isServer, isVoter bool
}

// hostOf returns the host of a member, from its raft address or its first inbox.
func hostOf(s seat, inboxes []fsm.CollectorID, table fsm.Table) string {
	host, _, _ := net.SplitHostPort(s.raft)
	if host == "" && len(inboxes) > 0 {
		inbox, _ := table.Collector(inboxes[0])
		host = inbox.Address
	}
	return cmp.Or(host, "an unknown address")
}

// seatsOf returns the members of the network by node id. Gossip alone does not make a node a member, because it also
// lists nodes that were rejected or removed. A node outside raft has no catalogue, so it misses members without inboxes.
func seatsOf(state voters.State) map[string]seat {
	seats := map[string]seat{}
	for id := range state.Collecting {
		seats[id] = seat{}
	}
	for _, n := range state.Nodes {
		seats[n.ID] = seat{name: n.Name}
	}
	for _, s := range state.Servers {
		seats[s.ID] = seat{name: seats[s.ID].name, raft: s.Address, isServer: true, isVoter: s.Voter}
	}
	return seats
}

// gossipServers returns the other nodes whose last gossiped role is in raft.
func gossipServers(gossip map[string]membership.Member, self string) (servers []voters.Server) {
	for id, g := range gossip {
		if role := consensus.Role(g.Role); role.InRaft() && id != self && g.Intent != membership.IntentLeave {
			servers = append(servers, voters.Server{ID: id, Voter: role != consensus.RoleNonvoter})
		}
	}
	return servers
}

// inboxesByMember returns the sorted ids of the members' collectors, by node id.
func inboxesByMember(table fsm.Table) map[string][]fsm.CollectorID {
	inboxes := map[string][]fsm.CollectorID{}
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if !c.External && c.Node != "" {
				inboxes[c.Node] = append(inboxes[c.Node], c.ID)
			}
		}
	}
	for ids := range maps.Values(inboxes) {
		slices.Sort(ids)
	}
	return inboxes
}

// censusLoop keeps the absenceWatch current and saved, whether or not anything reads the status.
func (m *Member) censusLoop() {
	m.absences.load(m.cfg.DataDir, m.log)
	for {
		changed := m.pool.Changed()
		c := m.census()
		m.absences.save(c, m.log)
		m.absences.setIndexes(m.askSurvivors(c))
		select {
		case <-m.ctx.Done():
			return
		case <-changed:
		case <-time.After(censusInterval):
		}
	}
}

// askSurvivors returns the table index of each survivor that has responded, if this node must choose among several
// survivors. Without a leader the indexes do not change, so each survivor is asked once, and all choose alike.
func (m *Member) askSurvivors(c census) map[string]uint64 {
	if !c.needsRecovery() || len(c.survivors) < 2 {
		return nil
	}
	indexes := map[string]uint64{}
	for _, s := range c.survivors {
		if index, known := c.indexes[s.id]; known {
			indexes[s.id] = index
		} else if index, ok := m.tableIndexOf(s); ok {
			indexes[s.id] = index
		}
	}
	return indexes
}

// tableIndexOf reports false if the survivor does not respond. The remedy then says so.
func (m *Member) tableIndexOf(s survivor) (uint64, bool) {
	if s.id == m.id.Get().NodeID {
		return m.tables.index(), true
	}
	client, err := m.clients.get(s.http)
	if err != nil {
		return 0, false
	}
	ctx, cancel := context.WithTimeout(m.ctx, survivorTimeout)
	defer cancel()
	status, err := client.Status(ctx)
	return status.Index, err == nil && status.NodeID == s.id
}
