package network

import (
	"cmp"
	"log/slog"
	"maps"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/httpapi"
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
func (m *member) memberNames() map[string]string {
	names := map[string]string{}
	for _, one := range m.pool.Members() {
		names[one.NodeID] = one.Name
	}
	for _, one := range m.peer.FSM().View().Nodes { // gossip may not know a stopped member
		names[one.ID] = one.Name
	}
	return names
}

// keepNames makes a client node save the names in the tables that it receives, so that it has them after a start
// without its servers.
func (c *client) keepNames() {
	index, err := openNames[string](filepath.Join(c.cfg.DataDir, datadir.NodeNamesFile), "nodes", c.id.Backlog(), c.log)
	if err != nil {
		c.log.Warn("cannot read the saved names; messages may show the ids of collectors", "err", err)
		return
	}
	c.names = index
	c.follower.onTable = func(table *httpapi.Clusters) {
		if err := index.Replace(table.NodeNames()); err != nil {
			c.log.Warn("cannot save the names of nodes; messages may show the ids of collectors", "err", err)
		}
	}
}

// ReceivedNames returns the names of the nodes that a client node may send to, by id. The caller owns the map,
// which is empty on other nodes.
func (n *Network) ReceivedNames() map[string]string {
	names := map[string]string{}
	if _, c := n.parts(); c != nil && c.names != nil {
		maps.Copy(names, c.names.All())
	}
	return names
}
