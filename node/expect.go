package node

import (
	"github.com/bucket-relay/bucket-relay/node/status/expect"
	"github.com/bucket-relay/bucket-relay/node/status/query"
)

// newMonitor returns the monitor of the setting expect. It reads the members' histories, and never a site's.
func (n *Node) newMonitor() *expect.Monitor {
	m := expect.New(expect.Config{
		Name:     n.cfg.Name,
		Table:    n.Table,
		Removals: n.network.Names().Removals,
		Members: func() []query.Member {
			own := query.HistoryReader{Name: n.cfg.Name, NodeID: n.id.Get().NodeID, History: n.history, NodeNames: n.network.Names().PresentNodes}
			return n.overview.History(own).Members(n.network.OtherMembers())
		},
	})
	m.Configure(n.cfg.Expect, n.cfg.Notify)
	return m
}

// expectLoop evaluates the expectations after each sample. The member is waiting until it has evaluated them all, so
// the loop does not wait for a sample after a reload or after the first table.
func (n *Node) expectLoop() {
	sample := n.reporter.Sampler().Latest()
	for sites := sample.Sites; ; {
		table, firstTable := n.network.Table()
		if table.Index > 0 {
			firstTable = nil
		}
		n.expected.Observe(n.life, sites)
		select {
		case <-n.life.Done():
			return
		case <-sample.Outdated():
			sample = n.reporter.Sampler().Latest()
			sites = sample.Sites
		case <-firstTable:
			sites = n.network.Sites()
		case <-n.expected.Configured():
			sites = n.network.Sites()
		}
	}
}
