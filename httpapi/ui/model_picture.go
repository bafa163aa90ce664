package ui

import (
	"cmp"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// picture returns a snapshot that shares no memory with the model.
func (m *model) picture() Picture {
	leader := m.leader()
	p := Picture{Nodes: make([]Node, 0, len(m.records)), Flows: flowList(m.flows)}
	hasRaftNode := false
	for _, r := range m.records {
		hasRaftNode = hasRaftNode || r.runsRaft()
		p.Nodes = append(p.Nodes, r.toNode(r == leader))
	}
	if leader != nil {
		p.Leader = leader.displayName()
	}
	p.NoLeader = hasRaftNode && leader == nil
	slices.SortFunc(p.Nodes, func(x, y Node) int {
		return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.Address, y.Address))
	})
	p.Clusters = m.clusters()
	return p
}

// leader returns the leader's record, or nil. A partitioned node may still claim to be the leader.
// In that case, the claimant that more nodes report as leader wins.
func (m *model) leader() *record {
	supporters := map[string]int{}
	for _, r := range m.records {
		if r.state == StateUp {
			supporters[r.status.Leader]++
		}
	}
	var out *record
	for _, r := range m.records {
		if r.isLeader() && (out == nil || supporters[r.displayName()] > supporters[out.displayName()]) {
			out = r
		}
	}
	return out
}

func (r *record) toNode(leader bool) Node {
	n := Node{
		Name: r.displayName(), Address: r.address(), State: r.state, Since: r.since.UTC().Round(0), Reason: r.reason,
		Role: r.status.Role, Leader: leader, Spools: make([]Spool, 0, len(r.spools)),
	}
	if r.state == StateUp {
		n.Ready, n.Reason = r.status.Ready, r.status.Reason
	}
	for _, s := range r.spools {
		n.Spools = append(n.Spools, toSpool(s))
	}
	return n
}

func toSpool(s httpapi.Spool) Spool {
	out := Spool{
		Name: s.Name, Kind: s.Kind, Queued: s.Queued, InFlight: s.InFlight, Dead: s.Dead, OldestS: int(s.OldestS),
		Reason: s.Reason, Targets: make([]Target, 0, len(s.Targets)),
	}
	for _, t := range s.Targets {
		out.Targets = append(out.Targets, Target{
			Collector: t.Collector, Cluster: t.Cluster, Queued: t.Queued, State: t.State, Reason: t.Reason,
		})
	}
	if s.Inbox != nil {
		out.Collector, out.Cluster, out.Published = s.Inbox.Collector, s.Inbox.Cluster, s.Inbox.Published
	}
	return out
}

// clusters returns the clusters in the newest known table.
func (m *model) clusters() []Cluster {
	out := []Cluster{}
	from := m.newest()
	if from == nil {
		return out
	}
	for name, c := range from.clusters.Clusters {
		one := Cluster{Name: name, Mode: c.Mode, Collectors: make([]Collector, 0, len(c.Collectors))}
		for _, col := range c.Collectors {
			node, down := m.nodeOf(col.Node)
			one.Collectors = append(one.Collectors, Collector{ID: col.ID, Node: node, State: col.State, Alive: col.Alive && !down})
		}
		out = append(out, one)
	}
	slices.SortFunc(out, func(x, y Cluster) int { return cmp.Compare(x.Name, y.Name) })
	return out
}

// newest returns the node with the newest table, preferring nodes that are up. It returns nil if
// no node has a table.
func (m *model) newest() *record {
	var out *record
	better := func(x, y *record) bool {
		if up := x.state == StateUp; up != (y.state == StateUp) {
			return up
		}
		return x.clusters.Index > y.clusters.Index
	}
	for _, r := range m.records {
		if r.clusters != nil && (out == nil || better(r, out)) {
			out = r
		}
	}
	return out
}

// nodeOf returns the name for a node ID, and whether that node is known to be down.
func (m *model) nodeOf(id string) (name string, down bool) {
	for _, r := range m.records {
		if r.responded && r.status.NodeID == id {
			return r.displayName(), r.state == StateDown
		}
	}
	for _, member := range m.members() {
		if member.NodeID == id {
			return member.Name, false
		}
	}
	return id, false
}
