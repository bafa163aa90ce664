package simnet

import (
	"bytes"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"
)

// maxPackets is the number of unread packets from which a socket drops further ones.
const maxPackets = 1024

// packetConn is a UDP socket. The network's mutex guards it.
type packetConn struct {
	endpoint
	changed  *sync.Cond
	received []packet
	reads    deadline
	closed   bool
}

type packet struct {
	from netip.AddrPort
	data []byte
}

// ListenPacket implements [dial.Stack].
func (h *Host) ListenPacket(at netip.AddrPort) (net.PacketConn, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	at, err := h.bindLocked(at, h.packets.inUse)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "udp", Addr: net.UDPAddrFromAddrPort(at), Err: err}
	}
	c := &packetConn{endpoint: endpoint{h, at}, changed: sync.NewCond(&h.net.mu)}
	h.packets.add(at, c)
	return c, nil
}

// ReadFromUDPAddrPort is like [net.UDPConn.ReadFromUDPAddrPort].
func (c *packetConn) ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for {
		switch {
		case c.closed:
			return 0, netip.AddrPort{}, c.opError("read", net.ErrClosed)
		case c.reads.isExpired():
			return 0, netip.AddrPort{}, c.opError("read", os.ErrDeadlineExceeded)
		case len(c.received) > 0:
			p := c.received[0]
			c.received = c.received[1:]
			return copy(b, p.data), p.from, nil
		}
		c.changed.Wait()
	}
}

// WriteToUDPAddrPort is like [net.UDPConn.WriteToUDPAddrPort]. A lost packet is no error.
func (c *packetConn) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	if c.closed {
		return 0, c.opError("write", net.ErrClosed)
	}
	from := c.endpoint
	if from.at.Addr().IsUnspecified() {
		from.at = netip.AddrPortFrom(c.host.sourceFor(to.Addr()), c.at.Port())
	}
	target, exists := c.host.routeLocked(netip.AddrPortFrom(to.Addr().Unmap(), to.Port()))
	if !exists || c.host.net.isCutLocked(from, target) {
		return len(b), nil
	}
	p := packet{from.at, bytes.Clone(b)}
	if delay := delayLocked(c.host, target.host); delay > 0 {
		time.AfterFunc(delay, func() {
			c.changed.L.Lock()
			defer c.changed.L.Unlock()
			target.receiveLocked(p)
		})
	} else {
		target.receiveLocked(p)
	}
	return len(b), nil
}

// receiveLocked passes a packet to the socket at e, unless there is none or its buffer is full.
func (e endpoint) receiveLocked(p packet) {
	if c, listens := e.host.packets.find(e.at); listens && len(c.received) < maxPackets {
		c.received = append(c.received, p)
		c.changed.Broadcast()
	}
}

// ReadFrom implements [net.PacketConn].
func (c *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := c.ReadFromUDPAddrPort(b)
	return n, net.UDPAddrFromAddrPort(from), err
}

// WriteTo implements [net.PacketConn]. The address must be a [*net.UDPAddr].
func (c *packetConn) WriteTo(b []byte, to net.Addr) (int, error) {
	return c.WriteToUDPAddrPort(b, to.(*net.UDPAddr).AddrPort())
}

// Close implements [net.PacketConn].
func (c *packetConn) Close() error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	if c.closed {
		return c.opError("close", net.ErrClosed)
	}
	c.closed = true
	c.host.packets.remove(c.at)
	c.changed.Broadcast()
	return nil
}

// SetDeadline implements [net.PacketConn].
func (c *packetConn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetReadDeadline implements [net.PacketConn].
func (c *packetConn) SetReadDeadline(t time.Time) error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	c.reads.set(t, c.changed)
	return nil
}

// SetWriteDeadline implements [net.PacketConn]. It has no effect, because a write never waits.
func (c *packetConn) SetWriteDeadline(time.Time) error { return nil }

// SetReadBuffer accepts any size. The socket holds maxPackets packets.
func (c *packetConn) SetReadBuffer(int) error { return nil }

// LocalAddr implements [net.PacketConn].
func (c *packetConn) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(c.at) }

func (c *packetConn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "udp", Source: c.LocalAddr(), Err: err}
}
