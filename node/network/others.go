package network

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// Other is another node of the network.
type Other struct {
	Name, NodeID string
	Client       *httpapi.Client // nil if the node cannot be queried
	Why          string          // why Client is nil
	Lost         bool            // gossip cannot reach the node, but it may still respond
	IsSite       bool            // the node is a client node; see Network.Sites
	// KnownBy is the id of a collector whose node is not listed. Name is then a saved name, or describes the node.
	KnownBy string
}

// Others returns the other nodes. A client node knows only its servers. In that case oneIsEnough is
// true, because each server can query all nodes.
func (n *Network) Others() (others []Other, oneIsEnough bool) {
	if n.cfg.Kind() == config.KindClient {
		for _, server := range n.selectedServers() {
			others = append(others, n.other(Other{Name: server}, server))
		}
		return others, true
	}
	known := map[string]bool{n.id.Get().NodeID: true}
	others = n.OtherMembers()
	for _, o := range others {
		known[o.NodeID] = true
	}
	return append(others, n.nonMembers(known)...), false
}

// OtherMembers returns the other members, sorted by name. It omits the members that have left for good. It returns nil
// unless this node is a member.
func (n *Network) OtherMembers() (others []Other) {
	m, _ := n.parts()
	if m == nil {
		return nil
	}
	left := m.left()
	for _, one := range m.Members().Members {
		if one.NodeID != n.id.Get().NodeID && !left[one.NodeID] {
			others = append(others, n.otherMember(one))
		}
	}
	return others
}

func (n *Network) otherMember(one httpapi.Member) Other {
	o := Other{Name: cmp.Or(one.Name, one.NodeID), NodeID: one.NodeID, Lost: one.State == string(membership.StateFailed)}
	switch {
	case one.State == string(membership.StateLeft):
		o.Why = "the node is stopped"
	case one.HTTP == "":
		o.Why = "the node's address is unknown"
	default:
		return n.other(o, one.HTTP)
	}
	return o
}

func (n *Network) other(o Other, address string) Other {
	c, err := n.clients.get(address)
	o.Client = c
	if err != nil {
		o.Client = nil
		o.Why = err.Error()
	}
	return o
}

// nonMembers returns the nodes that run collectors but are not members. The addresses of their admin
// APIs are unknown.
func (n *Network) nonMembers(known map[string]bool) (others []Other) {
	for _, c := range n.cfg.Collectors {
		known[string(c.ID)] = true // a static table does not name a collector's node
	}
	sites := map[string]string{}
	for _, s := range n.Sites() {
		if s.Name != s.NodeID {
			sites[s.NodeID] = s.Name
		}
	}
	table, _ := n.tables.get()
	saved := sync.OnceValue(n.names.RecordedNodes) // a starting member lists no sites yet
	for _, cl := range table.Clusters {
		for _, c := range cl.Collectors {
			node := cmp.Or(c.Node, string(c.ID))
			if known[node] || c.IsReservation() { // an invited site has no node before it joins
				continue
			}
			known[node] = true
			why := "the node cannot be queried from here; run the command on its host"
			if !c.Tunneled() { // a tunnel's address names no machine
				why += ", " + c.Address
			}
			other := Other{Name: sites[c.Node], NodeID: c.Node, IsSite: true, Why: why}
			if other.Name == "" {
				other.Name = cmp.Or(saved()[c.Node], "node of "+string(c.ID))
				other.IsSite = false
				other.KnownBy = string(c.ID)
			}
			others = append(others, other)
		}
	}
	slices.SortFunc(others, func(a, b Other) int { return httpapi.CompareNames(a.Name, b.Name) })
	return others
}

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

// Members merges the members known from gossip, the catalogue and
// raft's configuration, and sorts them by name. The reason of an absent member has the advice about it.
func (n *Network) Members() (httpapi.Members, error) {
	m, err := n.Member()
	if errors.Is(err, httpapi.ErrNotInNetwork) {
		return httpapi.Members{}, nil // no members are known yet
	}
	if err != nil {
		return httpapi.Members{}, err
	}
	out := m.Members()
	c := m.absences.census()
	notes := map[string]string{}
	for _, a := range c.absent {
		notes[a.id] = c.describe(a) + "; " + m.cfg.Place().Text(m.absenceCondition(c, a).RemedyText())
	}
	for i, one := range out.Members {
		out.Members[i].Reason = cmp.Or(one.Reason, notes[one.NodeID])
	}
	return out, nil
}

// Sites returns the client nodes that this member knows, sorted by name, without blocking. It returns
// nil on other kinds of nodes.
func (n *Network) Sites() []httpapi.Site {
	if m, _ := n.parts(); m != nil {
		return m.sites.List()
	}
	return nil
}

// lastContacts returns the time of each site's last contact, by node id. Only members know it.
func (n *Network) lastContacts() map[string]time.Time {
	contacts := map[string]time.Time{}
	for _, s := range n.Sites() {
		contacts[s.NodeID] = s.LastContact
	}
	return contacts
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
			peers = append(peers, remotePeer{name: "the inbox's node"})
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

// Gossip or an outdated catalogue may still list a node that is no longer a member. No view
// may query such a node (see OtherMembers). Gossip reports a leave, and the catalogue a removal. Without a leader, a
// member outside raft cannot learn of a removal, and keeps the node listed as down.

// removalCheckInterval is the time between two checks for each known member, so that the leader gets at most one request
// per second in a network of any size.
const removalCheckInterval = time.Second

// removalLoop asks the leader about the unreachable nodes that this node cannot classify. A node outside raft sees no
// removal, and a node that enters raft later may skip it.
func (m *Member) removalLoop(ctx context.Context) {
	for ctx.Err() == nil {
		known := m.knownMembers()
		m.findRemoved(ctx, m.doubtfulMembers(known))
		await.Sleep(ctx, max(censusInterval, time.Duration(len(known))*removalCheckInterval))
	}
}

// doubtfulMembers returns the ids of the unreachable nodes whose membership neither raft nor gossip has settled.
func (m *Member) doubtfulMembers(known map[string]*httpapi.Member) (ids []string) {
	isSettled := m.left()
	if m.peer.Status().Role.InRaft() {
		for _, n := range m.peer.FSM().View().Nodes {
			isSettled[n.ID] = true
		}
		for _, s := range m.peer.Servers() {
			isSettled[s.ID] = true
		}
	}
	for id, one := range known {
		if !nodeHealth(*one).Alive && !isSettled[id] {
			ids = append(ids, id)
		}
	}
	return ids
}

// findRemoved records which of the given nodes the leader does not count as members. Without a leader it changes nothing.
func (m *Member) findRemoved(ctx context.Context, doubtful []string) {
	if len(doubtful) == 0 {
		m.removed.Store(nil)
		return
	}
	if m.leaderName() == "" {
		return
	}
	health, err := m.Health(ctx)
	if err != nil || health.Leader == "" {
		return
	}
	removed := slices.DeleteFunc(doubtful, func(id string) bool {
		return slices.ContainsFunc(health.Nodes, func(n httpapi.NodeHealth) bool { return n.NodeID == id })
	})
	m.removed.Store(&removed)
	for _, id := range removed {
		m.pool.Forget(id)
	}
}

// isRemoved reports whether the leader has said that an unreachable node is no member.
func (m *Member) isRemoved(one httpapi.Member) bool {
	removed := m.removed.Load()
	return removed != nil && !nodeHealth(one).Alive && slices.Contains(*removed, one.NodeID)
}

// RetiredInbox is a former collector of a member or site that has left the network.
type RetiredInbox struct {
	Node, Cluster, ID string    // Node is a name
	Left              time.Time // when this node saw the collector leave the table
}

// RetiredInboxes returns the former collectors that this node has known and whose nodes have left, in no order.
func (n *Network) RetiredInboxes() (retired []RetiredInbox) {
	isPresent := map[string]bool{n.cfg.Name: true}
	others, _ := n.Others()
	for _, other := range others {
		isPresent[other.Name] = true
	}
	for _, site := range n.Sites() {
		isPresent[site.Name] = true
	}
	for id, c := range n.names.FormerCollectors() {
		if !isPresent[c.NodeName] {
			retired = append(retired, RetiredInbox{Node: c.NodeName, Cluster: c.Cluster, ID: id, Left: time.UnixMilli(c.LeftMS)})
		}
	}
	return retired
}
