package simnet

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// Network connects hosts. It is safe for concurrent use.
//
// Its methods name a place by the name of a host, by IP:port, or by [Anywhere]. The name of a host stands for the
// traffic between that host and others. Only IP:port also selects traffic inside a host.
type Network struct {
	mu    sync.Mutex // guards the network, its hosts and their sockets; no goroutine waits while it holds mu
	hosts []*Host
	names map[string][]netip.Addr
	cuts  []cut
	conns map[*conn]struct{} // the ends that are open or still have data to send
}

// Anywhere is the place that matches every address.
const Anywhere = "*"

// cut drops the traffic of one direction.
type cut struct{ from, to string }

// endpoint is the address of a socket. The host distinguishes loopback addresses.
type endpoint struct {
	host *Host
	at   netip.AddrPort
}

// maxHosts is the number of addresses in 192.0.2.0/24.
const maxHosts = 254

func newNetwork() *Network {
	return &Network{names: map[string][]netip.Addr{"localhost": {loopback}}, conns: map[*conn]struct{}{}}
}

// Host returns the host with a name, and creates it on first use. The name resolves to the host's address.
func (n *Network) Host(name string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := slices.IndexFunc(n.hosts, func(h *Host) bool { return h.name == name }); i >= 0 {
		return n.hosts[i]
	}
	if len(n.hosts) == maxHosts {
		panic("simnet: all addresses are in use")
	}
	h := &Host{net: n, name: name, addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(len(n.hosts) + 1)})}
	h.machine = dial.NewMachine(h)
	n.hosts = append(n.hosts, h)
	n.names[name] = []netip.Addr{h.addr}
	return h
}

// SetName makes a name resolve to the given addresses. Without addresses, the name is unknown.
func (n *Network) SetName(name string, addresses ...netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.names[name] = addresses
}

// Cut silently drops the traffic from one place to another, in that direction only.
func (n *Network) Cut(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts = append(n.cuts, cut{from, to})
}

// Partition cuts both directions between two groups of places.
func (n *Network) Partition(group, others []string) {
	for _, a := range group {
		for _, b := range others {
			n.Cut(a, b)
			n.Cut(b, a)
		}
	}
}

// Isolate cuts all traffic to and from a place.
func (n *Network) Isolate(place string) { n.Partition([]string{place}, []string{Anywhere}) }

// Heal ends all cuts. Connections then send the data that was held back.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts = nil
	for c := range n.conns {
		c.resendLocked()
	}
}

// Rejoin is like Heal, for the cuts that name a place.
func (n *Network) Rejoin(place string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts = slices.DeleteFunc(n.cuts, func(c cut) bool { return c.from == place || c.to == place })
	for c := range n.conns {
		c.resendLocked()
	}
}

// Reset resets the connections between two places at both ends, as a firewall that has lost its state does.
func (n *Network) Reset(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if (cut{a, b}).matches(c.local, c.remote) || (cut{b, a}).matches(c.local, c.remote) {
			c.receiveResetLocked()
		}
	}
}

func (n *Network) isCutLocked(from, to endpoint) bool {
	return slices.ContainsFunc(n.cuts, func(c cut) bool { return c.matches(from, to) })
}

func (c cut) matches(from, to endpoint) bool {
	crosses := from.host != to.host
	return from.isAt(c.from, crosses) && to.isAt(c.to, crosses)
}

// isAt reports whether a place selects this end of some traffic. crosses says that the other end is on another host.
func (e endpoint) isAt(place string, crosses bool) bool {
	if place == e.host.name {
		return crosses
	}
	return place == Anywhere || place == e.at.String()
}

// delayLocked returns the time that a packet takes from one host to another.
func delayLocked(from, to *Host) time.Duration {
	if from == to {
		return from.localDelay
	}
	return from.delay + to.delay
}
