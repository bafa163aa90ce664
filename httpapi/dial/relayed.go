package dial

import (
	"context"
	"crypto/tls"
	"net"
	"time"
)

const (
	// minRelayedPatience is the shortest timeout on a distant relayed connection. The socket does not
	// show the queues and retransmissions behind the intermediary.
	minRelayedPatience = 20 * time.Second
	// relayedRoundTrips lengthens that timeout on a very slow path. It matches four retransmission
	// timeouts of four round trips each.
	relayedRoundTrips = 16
	// relayedWrite limits one write to a distant intermediary, which forwards a TLS record only when it
	// is complete. At 16 kbit/s this size takes 2 s. It fills three packets, and a full TLS record fits in four writes.
	relayedWrite = 3 * (1448 - recordOverhead)
	// maxRecord is the most data that one TLS record holds (RFC 8446, section 5.1).
	maxRecord = 16 << 10
)

// Route opens a connection to address, which is host:port, in place of d.Dial. It may connect
// through intermediaries, and must apply the timeouts of d. An error is a [*net.OpError]. A nil
// Route connects directly.
//
// ctx has the trace hooks of the HTTP request that needs the connection. A Route must not pass ctx to an http.Transport.
type Route func(ctx context.Context, d Dialer, address string) (net.Conn, error)

// Dial calls r, or d.Dial if r is nil. An error wraps a [*net.OpError]; see also [FailedNearby].
func (r Route) Dial(ctx context.Context, d Dialer, address string) (conn net.Conn, err error) {
	start := time.Now()
	if r == nil {
		conn, err = d.Dial(ctx, address)
	} else {
		conn, err = r(ctx, d, address)
	}
	if err != nil && time.Since(start) < nearRoundTrip {
		return nil, nearbyError{err}
	}
	return conn, err
}

// Relay describes the part of a connection that is behind an intermediary, such as a proxy.
type Relay struct {
	From    *Machine      // the near end
	Address string        // host:port of the far end
	Beyond  time.Duration // round trip between the intermediary and the far end
	Total   time.Duration // round trip of the whole path, if it is known instead of Beyond
	Stall   time.Duration // see [Dialer]
	// Reports is set if the caller calls [Conn.Progress] while the far end receives data. Otherwise the
	// arrival of written data is estimated.
	Reports bool
}

// Through returns a Conn whose timeouts and measurements cover the whole path to the far end. conn
// leads to the intermediary and may have any wrappers; see [Unwrap]. If it comes from a [Dialer], the
// Stall of that Dialer must be 0, because a slow far end makes the intermediary stop reading.
func Through(conn net.Conn, r Relay) *Conn {
	if lower := Of(conn); lower != nil && lower.relay != nil {
		r.Beyond += lower.relay.Beyond
	}
	socket := socketOf(conn)
	known := &r.From.orLocal().paths
	now := time.Now()
	c := &Conn{
		Conn:       conn,
		socket:     socket,
		relay:      &r,
		to:         peerOf(socket).Addr(),
		stall:      r.Stall,
		paths:      known,
		peer:       known.relayedPeer(r.Address),
		progressAt: now,
		heardAt:    now,
	}
	c.state, c.observed = readSocket(socket)
	if !c.observed {
		c.state.least = Of(conn).Measure().RoundTrip
		c.state.smoothed = c.state.least
		c.state.variation = c.state.least / 2
	}
	c.relay.Beyond = max(r.Beyond, r.Total-c.state.least)
	c.near = isNear(c.to, c.state.least)
	if !c.near {
		requestBBR(socket)
	}
	c.paths.recordRelayed(c.peer, c.measurementLocked())
	return c
}

// RemoteAddr implements [net.Conn]. For a relayed connection it returns the address of the far end, so
// that no rule about addresses is applied to the intermediary instead.
func (c *Conn) RemoteAddr() net.Addr {
	if c.relay != nil {
		return farAddr(c.relay.Address)
	}
	return c.Conn.RemoteAddr()
}

type farAddr string

func (farAddr) Network() string  { return "tcp" }
func (a farAddr) String() string { return string(a) }

// Progress records that the far end of a relayed connection has received data.
func (c *Conn) Progress() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.progressAt = time.Now()
	c.heardAt = c.progressAt
}

// RecordLimit returns the most data that a TLS record on this connection should hold, or 0 for no limit. A tunnel wraps
// each record in another one. A full record does not fit, and its last bytes would take a write of their own. Writes to
// a distant peer are cut to whole packets instead.
func (c *Conn) RecordLimit() int {
	if c == nil || c.relay == nil || !c.relay.Reports {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isNearLocked() {
		return 0
	}
	return maxRecord - recordOverhead
}

// Abort closes the TCP connection below conn, and then conn. Unlike the Close method of TLS, it
// never waits for the peer.
func Abort(conn net.Conn) {
	_ = socketOf(conn).Close() // it may be closed already
	_ = conn.Close()           // releases the wrappers
}

// socketOf returns the innermost connection of a chain of wrappers.
func socketOf(conn net.Conn) net.Conn {
	for {
		switch c := conn.(type) {
		case *Conn:
			return c.socket
		case *ServerConn:
			conn = c.Conn
		case interface{ NetConn() net.Conn }:
			conn = c.NetConn()
		default:
			return conn
		}
	}
}

// isFarBeyond reports whether the far end is distant from the intermediary.
func (c *Conn) isFarBeyond() bool { return c.relay != nil && c.relay.Beyond >= nearRoundTrip }

// writeRelayed writes to an intermediary. It sets no deadlines, because a TLS connection does not
// survive their expiry.
func (c *Conn) writeRelayed(p []byte) (sent int, err error) {
	c.mu.Lock()
	size := len(p)
	if c.stall > 0 && !c.isNearLocked() {
		size = relayedWrite
	}
	c.mu.Unlock()
	for sent < len(p) && err == nil {
		var n int
		n, err = c.writeWithinLimit(p[sent:min(sent+size, len(p))])
		if sent += n; !c.relay.Reports {
			c.recordBuffered(n)
		}
	}
	return sent, err
}

// relayedPatience returns the shortest timeout for the path behind the intermediary.
func (c *Conn) relayedPatience() time.Duration {
	if !c.isFarBeyond() {
		return 0
	}
	return min(max(minRelayedPatience, relayedRoundTrips*c.relay.Beyond), maxPatience)
}

// relayedPeer returns the state that all relayed connections to an address share.
func (p *paths) relayedPeer(address string) *peer {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.relayed[address] == nil {
		remember(&p.relayed, address, new(peer))
	}
	return p.relayed[address]
}

// recordRelayed records the measurement of the whole path to a relayed peer.
func (p *paths) recordRelayed(to *peer, m Measurement) {
	p.mu.Lock()
	defer p.mu.Unlock()
	to.path = to.path.add(m)
}

// Enclosed is one end of a tunnel that needs no TLS of its own. The tunnel is inside a TLS connection between the
// same two processes, and both have agreed to use that connection's certificates.
type Enclosed struct {
	net.Conn
	// Outer is the state of the enclosing TLS connection at this end.
	Outer tls.ConnectionState
}

// ConnectionState returns Outer. net/http stores it in Request.TLS.
func (c *Enclosed) ConnectionState() tls.ConnectionState { return c.Outer }

// NetConn returns the wrapped connection.
func (c *Enclosed) NetConn() net.Conn { return c.Conn }

// Secured is a connection that TLS protects, such as a [*tls.Conn] or an [*Enclosed].
type Secured interface {
	net.Conn
	ConnectionState() tls.ConnectionState
}
