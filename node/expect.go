package node

import (
	"github.com/bucket-relay/bucket-relay/node/expect"
	"github.com/bucket-relay/bucket-relay/node/query"
	"github.com/bucket-relay/bucket-relay/node/status"
)

// newMonitor returns the monitor of the setting expect. It reads the members' histories, and never a site's.
func (n *Node) newMonitor() *expect.Monitor {
	m := expect.New(expect.Config{Name: n.cfg.Name, Table: n.Table, Members: func() []query.Member {
		own := query.HistoryReader{Name: n.cfg.Name, NodeID: n.id.Get().NodeID, History: n.history, NodeNames: n.nodeNames}
		return n.overview.History(own).Members(n.network.OtherMembers())
	}})
	m.Configure(n.cfg.Expect, n.cfg.Notify)
	return m
}

// expectLoop evaluates the expectations after each sample.
func (n *Node) expectLoop() {
	n.reporter.Sampler().Follow(n.life, func(s *status.Snapshot) { n.expected.Observe(n.life, s.Sites) })
}
