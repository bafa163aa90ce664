package dial

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"
)

// Machine is the local end of all connections of a node: a network stack, and the measurements that its
// connections share. All outboxes and the admin client therefore agree about a host.
//
// A nil Machine is the machine on which the process runs. A Machine is safe for concurrent use.
type Machine struct {
	stack Stack
	paths paths
}

// local is the machine on which the process runs.
var local = NewMachine(kernel{})

// NewMachine returns a machine that uses stack and has measured nothing yet.
func NewMachine(stack Stack) *Machine { return &Machine{stack: stack} }

func (m *Machine) orLocal() *Machine {
	if m == nil {
		return local
	}
	return m
}

// Stack returns the machine's network stack.
func (m *Machine) Stack() Stack { return m.orLocal().stack }

// Measured returns the measurement of the path to address, which is a host:port that the machine has
// dialed. It performs no I/O.
func (m *Machine) Measured(address string) Measurement { return m.orLocal().paths.measured(address) }

// Plain opens a TCP connection to the first address of a host that responds. Unlike a [Dialer], it
// neither limits nor measures the connection. An error is a [*net.OpError].
func (m *Machine) Plain(ctx context.Context, address string) (net.Conn, error) {
	return m.orLocal().connectAny(ctx, address, func(ctx context.Context, target string) (net.Conn, error) {
		return m.Stack().Dial(ctx, target, DefaultKeepAlive)
	})
}

// LookupHost is like [net.Resolver.LookupHost].
func (m *Machine) LookupHost(ctx context.Context, host string) (addresses []string, _ error) {
	ips, err := m.Stack().Lookup(ctx, host)
	for _, ip := range ips {
		addresses = append(addresses, ip.String())
	}
	return addresses, err
}

// Addrs returns the machine's IP addresses; see [Stack].
func (m *Machine) Addrs() []netip.Addr { return m.Stack().Addrs() }

// locateTimeout limits the lookup of [Machine.Locate].
const locateTimeout = 3 * time.Second

// Location has the addresses of a host. Both lists are empty if the host's name does not resolve.
type Location struct {
	Own     []netip.Addr // addresses of this machine, including all of loopback
	Foreign []netip.Addr // all other addresses, IPv4 first
}

// IsUnknown reports whether the host has no known address.
func (l Location) IsUnknown() bool { return len(l.Own)+len(l.Foreign) == 0 }

// Locate resolves a name or an IP address, and compares the result with the machine's interfaces. The public address
// of a NAT router in front of the machine counts as foreign.
func (m *Machine) Locate(ctx context.Context, host string) (l Location) {
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	found, _ := m.Stack().Lookup(ctx, host) // after an error, the location is unknown
	own := m.Addrs()
	for _, one := range found {
		ip, _ := netip.AddrFromSlice(one.IP) // the resolver returns valid addresses
		ip = ip.Unmap()
		if ip.IsLoopback() || slices.Contains(own, ip) {
			l.Own = append(l.Own, ip)
		} else {
			l.Foreign = append(l.Foreign, ip)
		}
	}
	slices.SortFunc(l.Foreign, netip.Addr.Compare)
	return l
}
