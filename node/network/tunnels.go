package network

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Gateways returns the host:port of the admin API of each other live member, by node id. It is empty
// unless this node is a member.
func (n *Network) Gateways() map[string]string {
	all := map[string]string{}
	if m, _ := n.parts(); m != nil {
		for _, one := range m.pool.Members() {
			if one.Reachable() && one.HTTP() != "" && one.NodeID != n.id.Get().NodeID {
				all[one.NodeID] = one.HTTP()
			}
		}
	}
	return all
}

// checkTunnel validates a registration with the address of a tunnel. The first one in a network is
// rejected until all raft servers support tunnels, because older members cannot send to the collector.
// Later ones are not, because a server that is down would count as outdated.
func (n *Network) checkTunnel(b fsm.CollectorPut) error {
	node, tunneled := fsm.TunnelNode(b.Address)
	if !tunneled {
		return nil
	}
	if node != b.Node || !b.External {
		return fmt.Errorf("%w: address %s is reserved for the tunnel of client node %s", httpapi.ErrInvalid, b.Address, node)
	}
	m, err := n.asMember()
	if err != nil {
		return err
	}
	for _, cluster := range n.tables.newest().Clusters {
		if slices.ContainsFunc(cluster.Collectors, fsm.Collector.Tunneled) {
			return nil
		}
	}
	if old := m.peer.Outdated(fsm.LevelFleet); len(old) > 0 {
		return fmt.Errorf("%w: first upgrade %s", httpapi.ErrOutdated, strings.Join(old, ", "))
	}
	return m.checkLeaderLevel(fsm.LevelFleet)
}
