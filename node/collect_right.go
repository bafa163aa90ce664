package node

import (
	"context"
	"fmt"
	"net"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// checkReceiver checks that the client node on a new connection may collect for the cluster that
// the table lists at its address. The table alone is not enough, because a collector stays listed
// when its node gets a narrower token.
func (n *Node) checkReceiver(conn net.Conn, node, hostPort string) error {
	table, _ := n.network.Table()
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if c.Node != node || c.HostPort() != hostPort {
				continue
			}
			if err := keyring.CheckCollector(conn, string(cluster.Name), n.network.TokenScopes); err != nil {
				return fmt.Errorf("%w: %w", httpapi.ErrTokenOver, err)
			}
			return nil
		}
	}
	return fmt.Errorf("the table no longer lists a collector of node %s at %s", node, hostPort)
}

// checkOwnRight rejects a delivery for a cluster that this client node's current token does not
// include. It covers senders of older versions and connections that are older than the token. Such
// a connection is closed, so that the sender sees the current certificate and reports the cause.
func (cc *clientCredentials) checkOwnRight(ctx context.Context, cluster string) error {
	own := cc.inForce.Load()
	if own.token.MayCollect(cluster) {
		return nil
	}
	if from := peerOf(ctx); from.opened.Before(own.since) {
		from.cut()
	}
	return fmt.Errorf("%w: the collector's own token %s lacks %s%s", httpapi.ErrUnavailable, own.token.ID, keyring.ScopeCollect, cluster)
}
