package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// fakeNetwork is an in-memory network for pools. It resolves names and carries packets and streams,
// which can be cut, delayed and dropped. It is safe for concurrent use.
//
// Under testing/synctest, create it and its transports inside the bubble. Let a few seconds pass
// after the last Close, because memberlist's last probe ends only by timeout.
type fakeNetwork struct {
	mu      sync.Mutex
	ends    map[netip.AddrPort]*endpoint
	names   map[string][]netip.Addr
	cuts    map[[2]string]bool // from, to: host:port or host
	delay   time.Duration
	loss    float64
	traffic Traffic
}

// Traffic counts what was sent over a fakeNetwork, including dropped packets.
type Traffic struct {
	Packets, PacketBytes uint64 // excludes UDP and IP headers
	Streams, StreamBytes uint64
}

// newFakeNetwork returns an empty network without faults.
func newFakeNetwork() *fakeNetwork {
	return &fakeNetwork{
		ends: make(map[netip.AddrPort]*endpoint), names: make(map[string][]netip.Addr), cuts: make(map[[2]string]bool),
	}
}

// transport returns a transport at ip:port for one pool. The address is released when the pool is
// closed or killed. A pool with an invalid or used address fails to open.
func (n *fakeNetwork) transport(addr string) transport {
	e := &endpoint{
		net: n, packets: make(chan *memberlist.Packet, 1024), streams: make(chan net.Conn, 256), conns: make(map[*conn]bool),
	}
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		e.broken = err
		return e
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ends[at] != nil {
		e.broken = fmt.Errorf("listen on %s: address already in use", addr)
		return e
	}
	e.at = at
	n.ends[at] = e
	return e
}

// SetName makes a name resolve to the given IP addresses. Without addresses, it removes the name.
func (n *fakeNetwork) SetName(name string, ips ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.names, name)
	for _, ip := range ips {
		n.names[name] = append(n.names[name], netip.MustParseAddr(ip))
	}
}

// Alias makes the pool at addr reachable at a second address, as on a host with two interfaces.
func (n *fakeNetwork) Alias(second, addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ends[netip.MustParseAddrPort(second)] = n.ends[netip.MustParseAddrPort(addr)]
}

// Cut drops traffic from one address to another, in that direction only. An address is a host:port,
// or a host for all its ports. Data dropped from a stream is never retransmitted, so its reader
// waits until its deadline.
func (n *fakeNetwork) Cut(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[[2]string{from, to}] = true
}

// Partition cuts both directions between two groups of addresses.
func (n *fakeNetwork) Partition(group, others []string) {
	for _, a := range group {
		for _, b := range others {
			n.Cut(a, b)
			n.Cut(b, a)
		}
	}
}

// Heal undoes all cuts.
func (n *fakeNetwork) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cuts)
}

// SetDelay delays all traffic by d.
func (n *fakeNetwork) SetDelay(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = d
}

// SetLoss drops packets with the given probability, from 0 to 1. It does not affect streams.
func (n *fakeNetwork) SetLoss(probability float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.loss = probability
}

// Kill simulates kill -9 at an address: it closes the streams without notice and releases the
// address. The pool must still be closed.
func (n *fakeNetwork) Kill(addr string) {
	n.mu.Lock()
	at, _ := netip.ParseAddrPort(addr)
	e := n.ends[at]
	n.mu.Unlock()
	if e != nil {
		_ = e.Shutdown() // never fails
	}
}

// Traffic returns the totals since the network was created.
func (n *fakeNetwork) Traffic() Traffic {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.traffic
}

// cutLocked reports whether traffic from one address to another is dropped.
func (n *fakeNetwork) cutLocked(from, to netip.AddrPort) bool {
	if len(n.cuts) == 0 {
		return false
	}
	for _, a := range []string{from.String(), from.Addr().String()} {
		for _, b := range []string{to.String(), to.Addr().String()} {
			if n.cuts[[2]string{a, b}] {
				return true
			}
		}
	}
	return false
}

// endpoint is one address of a fakeNetwork.
type endpoint struct {
	net     *fakeNetwork
	at      netip.AddrPort
	broken  error // why the endpoint cannot be used
	packets chan *memberlist.Packet
	streams chan net.Conn
	conns   map[*conn]bool // open connections; guarded by net.mu
}

var errRefused = errors.New("connection refused")

// FinalAdvertiseAddr implements memberlist.Transport.
func (e *endpoint) FinalAdvertiseAddr(ip string, _ int) (net.IP, int, error) {
	if e.broken != nil {
		return nil, 0, e.broken
	}
	if ip != "" {
		return netip.MustParseAddr(ip).AsSlice(), int(e.at.Port()), nil
	}
	return e.at.Addr().AsSlice(), int(e.at.Port()), nil
}

func (e *endpoint) lookup(_ context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	e.net.mu.Lock()
	defer e.net.mu.Unlock()
	if ips := e.net.names[host]; len(ips) > 0 {
		return slices.Clone(ips), nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}

func (e *endpoint) isOwn(addr netip.AddrPort) bool { return addr == e.at }

func (e *endpoint) routedAddress(context.Context, []string) string { return "" }

func (e *endpoint) externalAddress(_ context.Context, _ string, ips []netip.Addr, _, _ []string) (string, error) {
	return ips[0].String(), nil
}

func (e *endpoint) portAdvice(string) string { return "" }

// WriteTo implements memberlist.Transport. Like UDP, it does not report lost packets.
func (e *endpoint) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return time.Time{}, err
	}
	now := time.Now()
	n := e.net
	n.mu.Lock()
	n.traffic.Packets++
	n.traffic.PacketBytes += uint64(len(b))
	lost := n.ends[e.at] != e || n.cutLocked(e.at, to) || n.loss > 0 && rand.Float64() < n.loss
	delay := n.delay
	n.mu.Unlock()
	if lost {
		return now, nil
	}
	p := &memberlist.Packet{Buf: slices.Clone(b), From: net.UDPAddrFromAddrPort(e.at)}
	if delay > 0 {
		time.AfterFunc(delay, func() { n.deliver(to, p) })
	} else {
		n.deliver(to, p)
	}
	return now, nil
}

// deliver queues a packet, or drops it if there is no receiver or the queue is full.
func (n *fakeNetwork) deliver(to netip.AddrPort, p *memberlist.Packet) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p.Timestamp = time.Now()
	if e := n.ends[to]; e != nil {
		select {
		case e.packets <- p:
		default:
		}
	}
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (e *endpoint) WriteToAddress(b []byte, addr memberlist.Address) (time.Time, error) {
	return e.WriteTo(b, addr.Addr)
}

// PacketCh implements memberlist.Transport.
func (e *endpoint) PacketCh() <-chan *memberlist.Packet { return e.packets }

// StreamCh implements memberlist.Transport.
func (e *endpoint) StreamCh() <-chan net.Conn { return e.streams }

// DialTimeout implements memberlist.Transport. It times out if either direction is cut, and is
// refused if there is no listener.
func (e *endpoint) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	fail := func(err error) error { return &net.OpError{Op: "dial", Net: "tcp", Err: err} }
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, fail(err)
	}
	n := e.net
	n.mu.Lock()
	cut := n.cutLocked(e.at, to) || n.cutLocked(to, e.at)
	delay := 2 * n.delay // round trip
	n.mu.Unlock()
	if cut || delay > timeout {
		<-time.After(timeout)
		return nil, fail(context.DeadlineExceeded)
	}
	<-time.After(delay)
	n.mu.Lock()
	defer n.mu.Unlock()
	other := n.ends[to]
	if other == nil || n.ends[e.at] != e || len(other.streams) == cap(other.streams) {
		return nil, fail(fmt.Errorf("%s: %w", addr, errRefused))
	}
	n.traffic.Streams++
	mine, theirs := newStream(e, other)
	other.streams <- theirs // cannot block: the queue is not full, and senders hold mu
	return mine, nil
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (e *endpoint) DialAddressTimeout(addr memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return e.DialTimeout(addr.Addr, timeout)
}

// Shutdown implements memberlist.Transport.
func (e *endpoint) Shutdown() error {
	e.net.mu.Lock()
	if e.net.ends[e.at] == e {
		delete(e.net.ends, e.at)
	}
	open := slices.Collect(maps.Keys(e.conns))
	e.net.mu.Unlock()
	for _, c := range open {
		_ = c.Close() // never fails
	}
	return nil
}
