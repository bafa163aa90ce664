package network

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// originalTimeout limits how long a member that has moved waits for a response from its former address.
const originalTimeout = 2 * time.Second

// checkNotClone returns an error if this member has a new address, and still runs at its former address. Call it
// before raft and gossip open, because the other members would take the clone for a restart. http is the host:port of
// the admin API.
func (n *Network) checkNotClone(ctx context.Context, http string) error {
	ctx, cancel := context.WithTimeout(ctx, originalTimeout)
	defer cancel()
	host := n.formerHost(ctx)
	own := n.id.Get()
	if host == "" || own.IsOutdated() {
		return nil
	}
	_, port, err := net.SplitHostPort(http)
	if err != nil {
		return err
	}
	client, err := n.clients.get(net.JoinHostPort(host, port))
	if err != nil {
		return err
	}
	defer client.Close()
	other, err := client.Status(ctx)
	if err != nil {
		return nil // the member has moved
	}
	isSameNode := other.NodeID == own.NodeID && other.NetworkGeneration == own.NetworkGeneration
	isThisProcess := other.Role == "" // the machine has both addresses
	if !isSameNode || isThisProcess {
		return nil
	}
	return fmt.Errorf("this machine is a clone of member %s, which still runs at %s; "+
		"to move the member, stop it there first; to run both, give this machine another name and an empty data_dir", other.Name, host)
}

// formerHost returns a host that this node had at its last start and has no longer, or "".
func (n *Network) formerHost(ctx context.Context) string {
	if host := n.id.Get().OwnAdvertise; host != "" && len(n.machine.Locate(ctx, host).Foreign) > 0 {
		return host
	}
	for _, cluster := range n.tables.current().Clusters {
		for _, listed := range cluster.Collectors {
			hasAddress := func(c config.Collector) bool { return n.cfg.Reach(c) == listed.Address }
			if listed.Node == n.id.Get().NodeID && !slices.ContainsFunc(n.cfg.Collectors, hasAddress) {
				return listed.Address
			}
		}
	}
	return ""
}
