package simnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// Host is a machine with one address and a loopback interface. It implements [dial.Stack], and is safe for
// concurrent use.
type Host struct {
	net     *Network
	name    string
	addr    netip.Addr
	machine *dial.Machine

	// The network's mutex guards the fields below.
	delay      time.Duration
	localDelay time.Duration
	listeners  ports[*listener]
	packets    ports[*packetConn]
	ephemeral  int // the number of ports that the host has chosen
	traffic    Traffic
}

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// Linux's range of ephemeral ports.
const firstEphemeral, ephemeralPorts = 32768, 28232

// Machine returns the host as a machine for a node or a client.
func (h *Host) Machine() *dial.Machine { return h.machine }

// Addr returns the address at which other hosts reach the host.
func (h *Host) Addr() netip.Addr { return h.addr }

// SetDelay sets the time that the host's link adds to each packet, in each direction. The default is 0.
func (h *Host) SetDelay(d time.Duration) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.delay = d
}

// SetLocalDelay sets the time that a packet takes inside the host. The default is 0, so a request and its response
// happen at the same time.
func (h *Host) SetLocalDelay(d time.Duration) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.localDelay = d
}

// Traffic counts the data that a host has exchanged with other hosts over connections, in both directions.
type Traffic struct {
	Bytes  int // without the headers of TCP and IP
	Writes int // a small write is one packet on a real link
}

// TakeTraffic returns the host's traffic since the previous call.
func (h *Host) TakeTraffic() Traffic {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	taken := h.traffic
	h.traffic = Traffic{}
	return taken
}

// countTrafficLocked counts one write of a connection between two hosts.
func countTrafficLocked(from, to *Host, bytes int) {
	if from == to {
		return
	}
	for _, h := range []*Host{from, to} {
		h.traffic.Bytes += bytes
		h.traffic.Writes++
	}
}

// Lookup implements [dial.Stack]. It takes no time, and works during a cut.
func (h *Host) Lookup(_ context.Context, host string) (found []net.IPAddr, _ error) {
	ips, err := h.lookup(host)
	for _, ip := range ips {
		found = append(found, net.IPAddr{IP: ip.AsSlice()})
	}
	return found, err
}

// Addrs implements [dial.Stack].
func (h *Host) Addrs() []netip.Addr { return []netip.Addr{loopback, h.addr} }

// SourceAddr implements [dial.Stack].
func (h *Host) SourceAddr(to netip.AddrPort) (netip.Addr, error) { return h.sourceFor(to.Addr()), nil }

// DefaultAddr implements [dial.Stack].
func (h *Host) DefaultAddr() (netip.Addr, error) { return h.addr, nil }

func (h *Host) lookup(host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip.Unmap()}, nil
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if ips := h.net.names[host]; len(ips) > 0 {
		return ips, nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}

// resolve converts host:port to the first address of the host. An empty host is the unspecified address.
func (h *Host) resolve(address string) (netip.AddrPort, error) {
	host, portText, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return netip.AddrPort{}, &net.AddrError{Err: "invalid port", Addr: portText}
	}
	if host == "" {
		return netip.AddrPortFrom(netip.IPv6Unspecified(), uint16(port)), nil
	}
	ips, err := h.lookup(host)
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.AddrPortFrom(ips[0], uint16(port)), nil
}

// sourceFor returns the source address of the host's packets to an address.
func (h *Host) sourceFor(to netip.Addr) netip.Addr {
	switch {
	case !to.IsLoopback():
		return h.addr
	case to.Is6():
		return to
	}
	return loopback
}

// routeLocked returns the endpoint that receives the host's packets to an address. ok is false if no host has it.
func (h *Host) routeLocked(to netip.AddrPort) (_ endpoint, ok bool) {
	if to.Addr().IsLoopback() {
		return endpoint{h, to}, true
	}
	i := slices.IndexFunc(h.net.hosts, func(other *Host) bool { return other.addr == to.Addr() })
	if i < 0 {
		return endpoint{}, false
	}
	return endpoint{h.net.hosts[i], to}, true
}

// ephemeralLocked returns the next port that is free for both TCP and UDP.
func (h *Host) ephemeralLocked() uint16 {
	for {
		port := uint16(firstEphemeral + h.ephemeral%ephemeralPorts)
		h.ephemeral++
		if len(h.listeners[port]) == 0 && len(h.packets[port]) == 0 {
			return port
		}
	}
}

// bindLocked checks that a socket may use an address, and replaces port 0 with a free port.
func (h *Host) bindLocked(at netip.AddrPort, inUse func(netip.AddrPort) bool) (netip.AddrPort, error) {
	ip := at.Addr()
	isOwn := ip.IsUnspecified() || ip.IsLoopback() || ip == h.addr
	switch {
	case !isOwn:
		return at, os.NewSyscallError("bind", syscall.EADDRNOTAVAIL)
	case at.Port() == 0:
		return netip.AddrPortFrom(ip, h.ephemeralLocked()), nil
	case inUse(at):
		return at, os.NewSyscallError("bind", syscall.EADDRINUSE)
	}
	return at, nil
}

// ports holds the bound sockets of one protocol, by port and address.
type ports[S comparable] map[uint16]map[netip.Addr]S

func (p *ports[S]) add(at netip.AddrPort, socket S) {
	if *p == nil {
		*p = ports[S]{}
	}
	if (*p)[at.Port()] == nil {
		(*p)[at.Port()] = map[netip.Addr]S{}
	}
	(*p)[at.Port()][at.Addr()] = socket
}

func (p ports[S]) remove(at netip.AddrPort) { delete(p[at.Port()], at.Addr()) }

// find returns the socket that receives the packets to an address.
func (p ports[S]) find(to netip.AddrPort) (socket S, ok bool) {
	for ip, socket := range p[to.Port()] {
		if ip == to.Addr() || ip.IsUnspecified() {
			return socket, true
		}
	}
	return socket, false
}

func (p ports[S]) inUse(at netip.AddrPort) bool {
	_, taken := p.find(at)
	return taken || (at.Addr().IsUnspecified() && len(p[at.Port()]) > 0)
}
