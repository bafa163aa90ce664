package network

import (
	"cmp"
	"log/slog"
	"os"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
)

// openNames opens an index of names. It discards an unreadable file with a warning, because only messages depend on it.
func openNames[E comparable](path, key string, backlog *datadir.Backlog, log *slog.Logger) (*datadir.Index[E], error) {
	index, err := datadir.OpenDeferredIndex[E](path, key, backlog)
	if err != nil && os.Remove(path) == nil {
		log.Warn("cannot read the saved names; messages may show the ids of collectors", "err", err)
		return datadir.OpenDeferredIndex[E](path, key, backlog)
	}
	return index, err
}

// CollectorNodes returns the names of the members and of the invited sites that have collectors, by node id. Unlike
// [Network.Sites], it is cheap enough for each change of the table. It returns nil unless this node is a member.
func (n *Network) CollectorNodes() map[string]string {
	m, _ := n.parts()
	if m == nil {
		return nil
	}
	names := m.memberNames()
	table, _ := n.tables.get()
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if grant, found := table.Grant(c.Token); found {
				names[c.Node] = cmp.Or(names[c.Node], grant.Site)
			}
		}
	}
	return names
}

// memberNames returns the names of the members by node id.
func (m *Member) memberNames() map[string]string {
	names := map[string]string{}
	for _, one := range m.pool.Members() {
		names[one.NodeID] = one.Name
	}
	for _, one := range m.peer.FSM().View().Nodes { // gossip may not know a stopped member
		names[one.ID] = one.Name
	}
	return names
}

// KnownNames returns the last name of each node that this node has known, by id. The result includes nodes that
// have left. A client node knows the nodes that it may send to, and the members that have sent it files. The
// caller owns the map.
func (n *Network) KnownNames() map[string]string { return n.names.all() }

// ReceivedNames is like KnownNames on a client node, which does not know whether a node has left. On other
// nodes the map is empty.
func (n *Network) ReceivedNames() map[string]string {
	if n.cfg.Kind() != config.KindClient {
		return map[string]string{}
	}
	return n.names.all()
}

// RecordMemberName records on a client node the name that a member has stated. It does not block.
func (n *Network) RecordMemberName(id, name string) {
	if n.cfg.Kind() == config.KindClient {
		n.names.add(map[string]string{id: name})
	}
}
