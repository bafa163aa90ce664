package network

import (
	"cmp"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/config"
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

// OtherMembers returns the other members, sorted by name. It returns nil unless this node is a member.
func (n *Network) OtherMembers() (others []Other) {
	if m, _ := n.parts(); m != nil {
		for _, one := range m.Members().Members {
			if one.NodeID != n.id.Get().NodeID {
				others = append(others, n.otherMember(one))
			}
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
	if o.Client = c; err != nil {
		o.Client, o.Why = nil, err.Error()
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
			if known[node] {
				continue
			}
			known[node] = true
			why := "the node cannot be queried from here; run the command on its host"
			if !c.Tunneled() { // a tunnel's address names no machine
				why += ", " + c.Address
			}
			other := Other{Name: sites[c.Node], NodeID: c.Node, IsSite: true, Why: why}
			if other.Name == "" {
				other.Name, other.IsSite, other.KnownBy = cmp.Or(saved()[c.Node], "node of "+string(c.ID)), false, string(c.ID)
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
