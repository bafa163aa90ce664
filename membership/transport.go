package membership

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// transport carries gossip and resolves addresses. It is implemented by sockets, and by an
// in-memory transport in tests.
type transport interface {
	memberlist.NodeAwareTransport
	// lookup returns all addresses of a name.
	lookup(ctx context.Context, host string) ([]netip.Addr, error)
	// isOwn reports whether addr is an address of this transport.
	isOwn(addr netip.AddrPort) bool
	// externalAddress returns the address to advertise for a name that resolves to ips on this machine.
	// problem explains why the name could not be used.
	externalAddress(ctx context.Context, name string, ips []netip.Addr, seeds, peers []string) (ip string, problem error)
	// routedAddress returns the address from which this node reaches other machines, or "" if it has none.
	routedAddress(ctx context.Context, hosts []string) string
	// portAdvice returns advice for the operator if the last stream to addr connected but got no
	// gossip response. Otherwise it returns "".
	portAdvice(addr string) string
}

// sockets is the network transport. It uses one port for packets (UDP) and streams (TCP). Shutdown
// closes the streams that it dialled, so that an unresponsive peer cannot block shutdown.
type sockets struct {
	stack      Stack
	udp        udpSocket
	tcp        net.Listener
	security   Security       // or nil
	listenAddr netip.AddrPort // listen address

	packets chan *memberlist.Packet
	streams chan net.Conn
	logger  *log.Logger

	ctx    context.Context // ends with Shutdown
	cancel context.CancelFunc
	loops  sync.WaitGroup

	advice sync.Map // host:port → advice, for targets whose last stream got no gossip response
}

// udpSocket has the methods of [*net.UDPConn] that the transport uses.
type udpSocket interface {
	ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error)
	WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error)
	SetReadBuffer(bytes int) error
	Close() error
}

// openSockets listens on host:port.
func openSockets(ctx context.Context, stack Stack, address string, security Security, logger *log.Logger) (*sockets, error) {
	host, port, err := splitPort(address, -1)
	if err != nil {
		return nil, err
	}
	ip := netip.IPv4Unspecified()
	if host != "" {
		ips, err := lookup(ctx, stack, host)
		if err != nil {
			return nil, fmt.Errorf("listen on %s: %w", address, err)
		}
		ip = ips[0]
	}
	s := &sockets{
		stack:    stack,
		security: security,
		logger:   logger,
		packets:  make(chan *memberlist.Packet),
		streams:  make(chan net.Conn),
	}
	for range portTries {
		if err = s.listen(ctx, netip.AddrPortFrom(ip, uint16(port))); err == nil || port != 0 {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", address, err)
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.loops.Go(s.packetLoop)
	s.loops.Go(s.streamLoop)
	return s, nil
}

const (
	maxPacket        = 64 << 10 // largest UDP payload, in bytes
	receiveBuffer    = 2 << 20  // socket buffer size to request; the same as memberlist's
	defaultKeepAlive = 0        // as in net.Dialer
	portTries        = 10       // attempts to find a port that is free for both TCP and UDP
)

// listen opens TCP and UDP sockets on the same address. Port 0 selects a free port.
func (s *sockets) listen(ctx context.Context, at netip.AddrPort) error {
	tcp, err := s.stack.Listen(ctx, at.String(), defaultKeepAlive)
	if err != nil {
		return err
	}
	s.tcp = tcp
	s.listenAddr = netip.AddrPortFrom(at.Addr(), uint16(tcp.Addr().(*net.TCPAddr).Port))
	udp, err := s.stack.ListenPacket(s.listenAddr)
	if err != nil {
		return errors.Join(err, tcp.Close())
	}
	s.udp = udp.(udpSocket)
	for size := receiveBuffer; size > 0 && s.udp.SetReadBuffer(size) != nil; size /= 2 {
	}
	if s.security != nil {
		s.tcp = s.security.ListenMembers(tcp)
	}
	return nil
}

// packetLoop forwards packets from members to memberlist. It reuses one buffer. memberlist's own
// transport allocates 64 KiB per packet, and even an idle node receives ten packets a second.
func (s *sockets) packetLoop() {
	buf := make([]byte, maxPacket)
	for {
		n, from, err := s.udp.ReadFromUDPAddrPort(buf)
		at := time.Now()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			s.logger.Printf("[ERR] memberlist: Error reading UDP packet: %v", err)
			continue
		}
		from = unmapAddrPort(from)
		data := buf[:n]
		ok := true
		if s.security != nil {
			data, ok = s.security.OpenFrom(data, from)
		}
		if !ok || len(data) == 0 {
			continue // memberlist would log an empty packet as too short
		}
		packet := &memberlist.Packet{Buf: slices.Clone(data), From: net.UDPAddrFromAddrPort(from), Timestamp: at}
		select {
		case s.packets <- packet:
		case <-s.ctx.Done():
			return
		}
	}
}

// streamLoop forwards incoming streams to memberlist.
func (s *sockets) streamLoop() {
	var backoff retry.Backoff
	for {
		conn, err := s.tcp.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			s.logger.Printf("[ERR] memberlist: Error accepting TCP connection: %v", err)
			await.Sleep(s.ctx, backoff.Next(retry.Poll)) // file descriptors may become available
			continue
		}
		backoff.Reset()
		select {
		case s.streams <- conn:
		case <-s.ctx.Done():
			_ = conn.Close() // never used
		}
	}
}

// FinalAdvertiseAddr implements memberlist.Transport. It always returns the listening port.
func (s *sockets) FinalAdvertiseAddr(ip string, _ int) (net.IP, int, error) {
	own := s.listenAddr.Addr()
	if ip != "" {
		var err error
		if own, err = netip.ParseAddr(ip); err != nil {
			return nil, 0, err
		}
	}
	return own.Unmap().AsSlice(), int(s.listenAddr.Port()), nil
}

// PacketCh implements memberlist.Transport.
func (s *sockets) PacketCh() <-chan *memberlist.Packet { return s.packets }

// StreamCh implements memberlist.Transport.
func (s *sockets) StreamCh() <-chan net.Conn { return s.streams }

// WriteTo implements memberlist.Transport.
func (s *sockets) WriteTo(b []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil { // a host name; gossip itself carries only IP addresses
		if _, _, err := net.SplitHostPort(address); err != nil { // only a seed has a default port
			return time.Time{}, err
		}
		resolved, err := resolveSeed(s.ctx, s, address)
		if err != nil {
			return time.Time{}, err
		}
		to = resolved[0]
	}
	to = unmapAddrPort(to)
	if s.security != nil {
		b = s.security.SealFor(b, to)
	}
	_, err = s.udp.WriteToUDPAddrPort(b, to)
	return time.Now(), err
}

// unmapAddrPort converts an IPv4-mapped IPv6 address to IPv4.
func unmapAddrPort(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (s *sockets) WriteToAddress(b []byte, addr memberlist.Address) (time.Time, error) {
	return s.WriteTo(b, addr.Addr)
}

// DialTimeout implements memberlist.Transport.
func (s *sockets) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	dial := func(ctx context.Context) (net.Conn, error) { return s.stack.Dial(ctx, addr, defaultKeepAlive) }
	connect := dial
	if s.security != nil {
		connect = func(ctx context.Context) (net.Conn, error) { return s.security.DialMember(ctx, addr, dial) }
	}
	conn, err := connect(ctx)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(s.ctx, func() { _ = conn.Close() })
	return &outgoingStream{Conn: conn, ended: func(gossip, answered bool) {
		stop()
		switch {
		case gossip:
			s.advice.Delete(addr)
		case answered || s.security != nil:
			s.advice.Store(addr, wrongPortAdvice)
		default:
			s.advice.Store(addr, noKeyAdvice)
		}
	}}, nil
}

// Advice for the operator when a target does not respond with gossip.
const (
	wrongPortAdvice = " (not a gossip port; network.join needs the gossip port, 10090 by default, not the http or raft port)"
	noKeyAdvice     = " (the peer closed the connection; it requires a network key, see network.key_file, or it runs as another user, or " +
		"this is not its gossip port, 10090 by default)"
)

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (s *sockets) DialAddressTimeout(addr memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return s.DialTimeout(addr.Addr, timeout)
}

// Shutdown implements memberlist.Transport.
func (s *sockets) Shutdown() error {
	s.cancel()
	err := errors.Join(s.tcp.Close(), s.udp.Close())
	s.loops.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil // already shut down
	}
	return err
}

func (s *sockets) lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	return lookup(ctx, s.stack, host)
}

func (s *sockets) isOwn(addr netip.AddrPort) bool {
	if addr.Port() != s.listenAddr.Port() {
		return false
	}
	if !s.listenAddr.Addr().IsUnspecified() {
		return addr.Addr() == s.listenAddr.Addr()
	}
	if addr.Addr().IsLoopback() {
		return true
	}
	return slices.Contains(s.stack.Addrs(), addr.Addr())
}

func (s *sockets) portAdvice(addr string) string {
	what, _ := s.advice.Load(addr)
	text, _ := what.(string) // empty if the target speaks gossip
	return text
}

// outgoingStream is an outgoing stream that reports on Close whether the peer spoke the gossip
// protocol. A single goroutine must read and close it.
type outgoingStream struct {
	net.Conn
	ended                  func(gossip, answered bool)
	spokeGossip, responded bool
}

// Read implements net.Conn.
func (d *outgoingStream) Read(b []byte) (int, error) {
	n, err := d.Conn.Read(b)
	if n > 0 {
		d.responded = true
		// Gossip begins with a binary message type, whereas an HTTP response begins with a letter.
		if b[0] < ' ' || b[0] > '~' {
			d.spokeGossip = true
		}
	}
	return n, err
}

// Close implements net.Conn.
func (d *outgoingStream) Close() error {
	d.ended(d.spokeGossip, d.responded)
	return d.Conn.Close()
}
