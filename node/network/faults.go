package network

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// clashGrace is how long two members may share a name before that is a fault. Gossip
	// needs a few seconds to notice that a replaced node is dead.
	clashGrace = 30 * time.Second
	// conflictGrace is how long a registration may conflict before that is a fault. A
	// handover takes up to about 40 s.
	conflictGrace = 2 * time.Minute
)

// Fault returns why this node cannot take its place in the network, if an operator must act.
// Otherwise it returns a healthy condition.
func (n *Network) Fault() spool.Condition {
	m, _ := n.parts()
	if c := n.Outdated(); m == nil || !c.OK() {
		return c
	}
	if err := m.peer.DiskErr(); err != nil {
		return spool.Stuck(spool.CodeDisk, err.Error(), "repair the disk of data_dir, then restart this node; files are still delivered in the meantime")
	}
	for _, r := range m.pool.Refusals() {
		switch {
		case r.Fatal && !r.Clash:
			return spool.Stuck(spool.CodeNetwork, r.Reason, "stop one of the two nodes; to run both, give one an empty data_dir and another name")
		case r.Fatal && time.Since(r.At) >= clashGrace:
			return spool.Stuck(spool.CodeNetwork, r.Reason, "set another `name` on this node and restart it, or stop the other node if this one replaces it")
		}
	}
	return spool.Worst(m.waitFault(), m.splitFault(), m.keyFault(), m.tablelessFault(), n.claimFault(m), m.orphans.Fault(), m.census().recoveryFault())
}

// keyFault reports that a member of a network is alone, and has found only nodes with another network key.
func (m *Member) keyFault() spool.Condition {
	alone := m.pool.Reason() // memberlist keeps only the text of an error
	if m.id.Get().NetworkID == "" || !strings.Contains(alone, keyring.ErrOtherKey.Error()) {
		return spool.Condition{}
	}
	return spool.Stuck(spool.CodeNetwork, alone, message.Format("if the network key was replaced while this member was away or after its backup, "+
		"run %s with a copy of another member's key file, and then %s. If network.join is wrong, correct it and restart. "+
		"Otherwise give all members the same file in network.key_file and restart. "+
		"If the nodes have formed separate networks, their status then says how to keep one of them", addKey, message.Run("key remove").Mention()))
}

// splitFault reports that network.join names members of another network. The larger side is
// healthy, so only a side that is no larger than the other reports it.
func (m *Member) splitFault() spool.Condition {
	foreign := m.pool.ForeignSeeds()
	if len(foreign) == 0 {
		return spool.Condition{}
	}
	own := 0
	for _, one := range m.pool.Members() {
		if one.Reachable() {
			own++
		}
	}
	if own > len(foreign) {
		return spool.Condition{}
	}
	reason := fmt.Sprintf("network.join lists %s, which belongs to another network; this node's data_dir holds network %s, and networks never merge",
		strings.Join(foreign, " and "), m.id.Get().NetworkID)
	return spool.Stuck(spool.CodeNetwork, reason, "if network.join is wrong, correct it and restart. Otherwise choose the network to keep, stop every node of the other networks, "+
		"set their network.join to a member that stays, move their data_dir away and start them again. Their outboxes and inboxes stay; their cluster settings and token records are lost")
}

// conflictFault reports a registration that conflicts until an operator acts.
func (n *Network) conflictFault(r *registrar) spool.Condition {
	reason, since := r.obstacle.conflict()
	if since.IsZero() {
		return spool.Condition{}
	}
	id, hasLasted := r.stored().ID, time.Since(since) >= conflictGrace
	holder, listed := n.tables.newest().Collector(id)
	if !listed || holder.Node == r.nodeID {
		if !hasLasted {
			return spool.Condition{}
		}
		return spool.Stuck(spool.CodeUnregistered, reason, message.Format("give the collector another `port`, or remove the collector that has the address with %s",
			message.RunOnMember("collectors rm", message.Choice("ID"))))
	}
	if !hasLasted && !keyring.IsClient(holder.Node) { // only an operator can take a collector from a client node with a token
		return spool.Condition{}
	}
	if r.obstacle.remedies.Site != "" && keyring.IsClient(holder.Node) {
		// Only a member can know that a restore has undone this device's replacement.
		return spool.Stuck(spool.CodeUnregistered, reason, message.Format(
			"if the network was restored from a backup, %s shows the next step; otherwise, if this device replaces another one, %s",
			message.RunOnMember("sites"), r.obstacle.remedies.NewToken()))
	}
	owner := holder.Node
	if m, _ := n.parts(); m != nil {
		owner = m.peer.DisplayName(owner)
	}
	return spool.Stuck(spool.CodeUnregistered, reason, message.Format("if %s replaces node %s, run %s while %s runs; "+
		"otherwise give the collector another `id`", message.ThisNode(), owner, message.RunOnMember("collectors rm", message.CollectorID(id)), message.ThisNode()))
}

// LoopbackCheck finds collectors that are registered at a loopback address in a network of several
// hosts, and other collectors that senders cannot reach. It is a snapshot for one status report.
type LoopbackCheck struct {
	table    fsm.Table
	self     string // node id
	peers    func() []remotePeer
	tunneled bool // this node sends through gateways, which reach the loopback addresses of members
	network  *Network
	contacts func() map[string]time.Time
	adoption func() bool
	census   func() census
}

// Loopback returns a check against the current table.
func (n *Network) Loopback() LoopbackCheck {
	table, _ := n.tables.get()
	return LoopbackCheck{
		table: table, self: n.id.Get().NodeID, peers: sync.OnceValue(n.remotePeers), tunneled: n.cfg.Network.Tunnel,
		network: n, contacts: sync.OnceValue(n.lastContacts), adoption: sync.OnceValue(n.awaitsAdoption), census: sync.OnceValue(n.census),
	}
}

// Table returns the table that the check uses.
func (l LoopbackCheck) Table() fsm.Table { return l.table }

// Own is stuck if other hosts cannot reach a collector of this node.
func (l LoopbackCheck) Own(cluster fsm.ClusterName, id fsm.CollectorID) spool.Condition {
	c, listed := l.table.Clusters[cluster].Collector(id)
	if !listed || c.Node != l.self || !config.IsLoopback(c.Address) || len(l.peers()) == 0 {
		return spool.Condition{}
	}
	return loopbackFault(c, message.Format("%s", message.ThisNode()))
}

// Remote is stuck if this node cannot reach a collector of a member on another host.
func (l LoopbackCheck) Remote(cluster fsm.ClusterName, id fsm.CollectorID) spool.Condition {
	c, listed := l.table.Clusters[cluster].Collector(id)
	if !listed || l.tunneled || c.Node == "" || c.External || !config.IsLoopback(c.Address) {
		return spool.Condition{}
	}
	for _, p := range l.peers() {
		if p.nodeID == c.Node || p.nodeID == "" {
			return loopbackFault(c, message.Of(p.name))
		}
	}
	return spool.Condition{}
}

// GatewayRemedy returns the remedy for an unreachable collector if this node sends through its servers and
// its last poll of a server has failed. Otherwise it returns nil.
func (l LoopbackCheck) GatewayRemedy() message.Text {
	if !l.tunneled {
		return nil
	}
	if _, c := l.network.parts(); c == nil || c.follower.status() == "" {
		return nil
	}
	return message.Format("if this persists, check %s's servers and the link to them, because all its files pass through a server", message.ThisNode())
}

// AdoptionRemedy returns the remedy for a queue of an unknown collector while sites wait for an adoption.
// Otherwise it returns nil.
func (l LoopbackCheck) AdoptionRemedy() message.Text {
	if !l.adoption() {
		return nil
	}
	return message.Format("the files are kept; if %s replaces the only member of the collector's network, run %s", message.ThisNode(), message.Run("sites adopt"))
}

// awaitsAdoption reports whether this member waits for its network, or sites of another network contact it.
func (n *Network) awaitsAdoption() bool {
	m, _ := n.parts()
	return m != nil && (m.IsWaiting() || m.orphans.HasForeign())
}

func loopbackFault(c fsm.Collector, owner message.Text) spool.Condition {
	orTunnel := ""
	if c.External {
		orTunnel = "; or, behind NAT, set `network.tunnel: true` and restart"
	}
	return spool.Stuck(spool.CodeAddress,
		message.Format("collector %s is registered at the loopback address %s, which nodes on other hosts cannot reach", message.CollectorID(c.ID), c.HostPort()),
		message.Format("on %s, set the `address` of %s to an address that the other hosts can reach, and reload%s", owner, message.Collector(c.ID, ""), orTunnel))
}

// remotePeer is a node on another host. The servers of a client node have no id.
type remotePeer struct{ nodeID, name string }

// remotePeers returns the members, or a client node's servers, that run on other hosts. Failed
// members count, so that the result does not change with their liveness. Servers that are given
// by name do not count, because the name may stand for this host.
func (n *Network) remotePeers() (peers []remotePeer) {
	var local []netip.Addr
	isRemote := func(host string) bool {
		ip, err := netip.ParseAddr(host)
		if ip = ip.Unmap().WithZone(""); err != nil || ip.IsLoopback() {
			return false
		}
		if local == nil {
			local = n.machine.Addrs() // without them, every address but loopback counts as remote
		}
		return !slices.Contains(local, ip)
	}
	for _, server := range n.cfg.Network.Servers {
		if u, err := url.Parse(server); err == nil && isRemote(u.Hostname()) {
			peers = append(peers, remotePeer{name: "the collector's node"})
		}
	}
	if m, _ := n.parts(); m != nil {
		for _, one := range m.pool.Members() {
			host, _, _ := net.SplitHostPort(one.Address)
			if one.NodeID != n.id.Get().NodeID && one.Intent != membership.IntentLeave && isRemote(host) {
				peers = append(peers, remotePeer{one.NodeID, "node " + one.Name})
			}
		}
	}
	return peers
}
