package node

import "github.com/bucket-relay/bucket-relay/node/status/notify"

// reachableMembers implements notify.Config.Peers.
func (n *Node) reachableMembers() (peers []notify.Peer) {
	for _, other := range n.network.OtherMembers() {
		if other.Client != nil && !other.Lost {
			peers = append(peers, notify.Peer{Name: other.Name, Notified: other.Client.Notified})
		}
	}
	return peers
}
