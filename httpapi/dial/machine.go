package dial

import (
	"context"
	"net"
	"net/netip"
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
