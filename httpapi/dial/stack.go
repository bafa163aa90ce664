package dial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"
)

// The values for the parameter keepAlive of a [Stack], as in [net.Dialer].
const (
	DefaultKeepAlive time.Duration = 0
	NoKeepAlive      time.Duration = -1
)

// Stack is a machine's network stack. A node reaches the network only through it. Its errors and addresses have
// the types that package net uses. A Stack is safe for concurrent use.
type Stack interface {
	// Dial opens a TCP connection to host:port, and returns a [Socket].
	Dial(ctx context.Context, address string, keepAlive time.Duration) (net.Conn, error)
	// Listen opens a TCP listener that returns each connection as a [Socket]. Port 0 selects a free port.
	Listen(ctx context.Context, address string, keepAlive time.Duration) (net.Listener, error)
	// ListenPacket opens a UDP socket.
	ListenPacket(at netip.AddrPort) (net.PacketConn, error)
	// Lookup returns the addresses of a name or an IP address.
	Lookup(ctx context.Context, host string) ([]net.IPAddr, error)
	// Addrs returns the addresses of all interfaces, or nil if they cannot be listed.
	Addrs() []netip.Addr
	// SourceAddr returns the address from which the machine reaches another one. It sends no packets.
	SourceAddr(to netip.AddrPort) (netip.Addr, error)
	// DefaultAddr returns the source address of the default route, IPv4 first. Without a default route, it returns the
	// first address of a connected interface. It sends no packets.
	DefaultAddr() (netip.Addr, error)
	// ClientUser returns the id of the user who has opened a connection from a listener of this Stack.
	// Its cost does not depend on the number of sockets. Every error wraps [ErrUnknownUser].
	ClientUser(accepted net.Conn) (uid int, err error)
	// ServerUser is like ClientUser, for the user who serves a dialled connection.
	ServerUser(dialled net.Conn) (uid int, err error)
}

// Socket is a TCP connection of a [Stack], such as a [*net.TCPConn].
type Socket interface {
	net.Conn
	CloseWrite() error
	SetLinger(seconds int) error
}

// kernel is the Stack of the operating system.
type kernel struct{}

// Dial implements [Stack].
func (kernel) Dial(ctx context.Context, address string, keepAlive time.Duration) (net.Conn, error) {
	return (&net.Dialer{KeepAlive: keepAlive}).DialContext(ctx, "tcp", address)
}

// Listen implements [Stack].
func (kernel) Listen(ctx context.Context, address string, keepAlive time.Duration) (net.Listener, error) {
	return (&net.ListenConfig{KeepAlive: keepAlive}).Listen(ctx, "tcp", address)
}

// ListenPacket implements [Stack].
func (kernel) ListenPacket(at netip.AddrPort) (net.PacketConn, error) {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(at))
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// Lookup implements [Stack].
func (kernel) Lookup(ctx context.Context, host string) ([]net.IPAddr, error) {
	return net.DefaultResolver.LookupIPAddr(ctx, host)
}

// Addrs implements [Stack].
func (kernel) Addrs() []netip.Addr {
	addrs, _ := net.InterfaceAddrs()
	return ipsOf(addrs)
}

func ipsOf(addrs []net.Addr) (ips []netip.Addr) {
	for _, a := range addrs {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			ips = append(ips, prefix.Addr().Unmap())
		}
	}
	return ips
}

// SourceAddr implements [Stack].
func (kernel) SourceAddr(to netip.AddrPort) (netip.Addr, error) {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return netip.Addr{}, err
	}
	ip := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
	return ip, conn.Close()
}

// beyondDefaultRoute has addresses that are reserved for documentation (RFC 5737, RFC 3849), so usually only a default
// route leads to them. They serve only to query the routing table.
var beyondDefaultRoute = []string{"203.0.113.1:9", "[2001:db8::1]:9"}

// DefaultAddr implements [Stack].
func (k kernel) DefaultAddr() (netip.Addr, error) {
	for _, to := range beyondDefaultRoute {
		if ip, err := k.SourceAddr(netip.MustParseAddrPort(to)); err == nil && ip.IsGlobalUnicast() {
			return ip, nil
		}
	}
	ips := connectedAddrs()
	if len(ips) == 0 {
		return netip.Addr{}, errors.New("this machine has no address that other hosts can reach")
	}
	return ips[0], nil
}

// connectedAddrs returns the addresses that other hosts may reach, IPv4 first. They are in the order of the interfaces,
// where the hardware precedes the bridges that programs such as Docker add.
func connectedAddrs() (ips []netip.Addr) {
	interfaces, _ := net.Interfaces() // the caller reports that there is no address
	for _, one := range interfaces {
		if one.Flags&net.FlagRunning == 0 || one.Flags&net.FlagLoopback != 0 {
			continue
		}
		addrs, _ := one.Addrs()
		ips = append(ips, ipsOf(addrs)...)
	}
	ips = slices.DeleteFunc(ips, func(ip netip.Addr) bool { return !ip.IsGlobalUnicast() })
	slices.SortStableFunc(ips, func(a, b netip.Addr) int { return a.BitLen() - b.BitLen() })
	return ips
}
