package network

import (
	"cmp"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/network/naming"
)

// Names returns the names of the network's present and former nodes and collectors.
func (n *Network) Names() *naming.Book { return n.names }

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

// Former calls [naming.Book.Former].
func (l LoopbackCheck) Former(id fsm.CollectorID) naming.FormerCollector {
	return l.network.names.Former(id)
}

// ActiveSince calls [naming.Book.ActiveSince].
func (l LoopbackCheck) ActiveSince(id fsm.CollectorID, since time.Time) bool {
	return l.network.names.ActiveSince(id, since)
}
