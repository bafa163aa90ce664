package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

// DefaultPort is the port used for a seed that specifies none.
const DefaultPort = 10090

// Config configures a Pool.
type Config struct {
	// Meta is this node's initial metadata.
	Meta Meta
	// Listen is the host:port for packets (UDP) and streams (TCP). The host is an IP address or a
	// name. An empty host means all IPv4 addresses. Port 0 selects a free port.
	Listen string
	// Advertise is the IP address or DNS name at which other nodes reach this node's gossip port.
	// Gossip carries only IP addresses, so Open resolves a name. A name that resolves to
	// loopback is not used unless the seeds are on loopback too. The default is the listen address.
	// If that is unspecified, the source address of a route is used. A route to a seed or peer precedes the default route.
	Advertise string
	// Peers are the hosts of the members that this node knew before its start. They serve only to choose that address.
	Peers []string
	// NextIncarnation increases the node's stored incarnation and returns it. The pool calls it when Advertise
	// is a name that has moved from another address to this machine. If it is nil, the pool keeps its address.
	NextIncarnation func() (uint64, error)
	// Seeds are the nodes to join through, as host:port or host. Names are resolved on every
	// attempt, and all their addresses except this node's own are tried.
	Seeds []string
	// Stack opens the sockets and resolves names. It is required.
	Stack Stack
	// Security encrypts and authenticates gossip. If it is nil, gossip is sent in plain text.
	Security Security
	// Logger receives membership changes and, at debug level, memberlist's log. Nil discards them.
	Logger *slog.Logger

	transport transport // for tests; nil: sockets
}

// Stack is the machine's network stack. Package httpapi/dial describes the methods. The result of ListenPacket must
// also have the methods of [*net.UDPConn] that take or return a [netip.AddrPort], and SetReadBuffer.
type Stack interface {
	Dial(ctx context.Context, address string, keepAlive time.Duration) (net.Conn, error)
	Listen(ctx context.Context, address string, keepAlive time.Duration) (net.Listener, error)
	ListenPacket(at netip.AddrPort) (net.PacketConn, error)
	Lookup(ctx context.Context, host string) ([]net.IPAddr, error)
	Addrs() []netip.Addr
	SourceAddr(to netip.AddrPort) (netip.Addr, error)
	DefaultAddr() (netip.Addr, error)
}

// Security authenticates and encrypts gossip. It must be safe for concurrent use.
type Security interface {
	// ListenMembers returns a listener that accepts only members.
	ListenMembers(net.Listener) net.Listener
	// DialMember opens a stream with dial and authenticates both ends.
	DialMember(ctx context.Context, address string, dial func(context.Context) (net.Conn, error)) (net.Conn, error)
	// SealFor encrypts a packet, adding at most sealBytes.
	SealFor(packet []byte, to netip.AddrPort) []byte
	// OpenFrom decrypts a packet in place. ok is false if authentication fails.
	OpenFrom(packet []byte, from netip.AddrPort) (plain []byte, ok bool)
}

// sealBytes is the space reserved in a packet for encryption. It includes a margin, because
// memberlist's packets can exceed their configured size by a few bytes.
const sealBytes = 50

// validate reports everything that is wrong with c.
func (c Config) validate() error {
	errs := []error{c.Meta.Validate()}
	if c.transport == nil {
		if _, _, err := splitPort(c.Listen, -1); err != nil {
			errs = append(errs, fmt.Errorf("listen address: %w", err))
		}
	}
	if ip, err := netip.ParseAddr(c.Advertise); err == nil && !dialable(ip) {
		errs = append(errs, fmt.Errorf("%w: %s is an unspecified or multicast address", ErrAdvertise, ip))
	}
	for _, seed := range c.Seeds {
		if _, _, err := splitPort(seed, DefaultPort); err != nil {
			errs = append(errs, fmt.Errorf("seed: %w", err))
		}
	}
	return errors.Join(errs...)
}

// Failure detection settings; see DESIGN.md for their cost. A node becomes suspect if it does not
// respond within probeInterval. It fails after a further suspicionMult to 2×suspicionMult intervals
// of silence. From ten members on, that time is multiplied by log10 of the member count.
const (
	probeInterval    = 200 * time.Millisecond // between probes; each probes one member
	probeTimeout     = 100 * time.Millisecond // before indirect probes start; above the usual round trip
	gossipInterval   = 100 * time.Millisecond // between packets with changes
	pushPullInterval = 12 * time.Second       // between full state exchanges; grows from 32 members on
	suspicionMult    = 3
	streamTimeout    = 5 * time.Second // for dialling a stream, and for each exchange on it
	// retransmitMult, times the number of digits in the member count, is how often each node
	// retransmits a change. With memberlist's default of 4, one of nine nodes missed a change until
	// the next full exchange in 6 of 100 trials. With 8, that happened in 1 of 1000.
	retransmitMult = 8
)

// listConfig returns memberlist's configuration. Compression is off because ids do not compress and
// each packet would allocate a new dictionary.
func listConfig() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.ProbeInterval = probeInterval
	c.ProbeTimeout = probeTimeout
	c.GossipInterval = gossipInterval
	c.PushPullInterval = pushPullInterval
	c.SuspicionMult = suspicionMult
	c.SuspicionMaxTimeoutMult = 2
	c.TCPTimeout = streamTimeout
	// When its probes get no response, memberlist assumes that this node is overloaded, and probes
	// less often. With timeouts this short, a single failed member is enough to cause that. Limit
	// the slowdown to a factor of 2 instead of memberlist's default of 8.
	c.AwarenessMaxMultiplier = 2
	c.RetransmitMult = retransmitMult
	c.EnableCompression = false
	return c
}
