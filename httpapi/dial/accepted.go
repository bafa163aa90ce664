package dial

import (
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

// A distant client gets between minGrace and maxGrace in addition to each deadline. A server mostly
// receives, so it cannot measure the queues and retransmissions that delay its client.
const (
	minGrace = 20 * time.Second
	maxGrace = time.Minute
)

// ServerConn is the server's end of a connection. Its deadlines limit the time without progress: a
// deadline is renewed while the client keeps sending or acknowledging data, and it is later for a
// distant client. That adapts all timeouts of TLS and net/http to slow links. To interrupt a read or
// a write, set a deadline that is more than a minute in the past.
//
// A ServerConn is safe for concurrent use.
type ServerConn struct {
	net.Conn
	grace     time.Duration // added to each deadline; 0 for a near client
	canResume bool          // see canResumeWrite

	mu          sync.Mutex // guards the fields below
	read, write deadline
	received    int    // bytes since read.progressAt
	delivered   uint64 // socketState.delivered when a write deadline last expired
}

// deadline is the renewable deadline of one direction.
type deadline struct {
	span       time.Duration // the allowed time without progress; 0 if the deadline is final or unset
	progressAt time.Time
}

// Accepted wraps a connection that a listener has just accepted.
func Accepted(conn net.Conn) *ServerConn {
	c := &ServerConn{Conn: conn, canResume: canResumeWrite(conn)}
	if s, _ := readSocket(conn); !isNear(peerOf(conn).Addr(), s.least) {
		c.grace = min(max(8*s.retransmitTimeout(), minGrace), maxGrace)
	}
	return c
}

// Read implements [net.Conn].
func (c *ServerConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if !c.afterRead(n, err) {
			return n, err
		}
	}
}

// Write implements [net.Conn].
func (c *ServerConn) Write(p []byte) (sent int, err error) {
	for {
		n, err := c.Conn.Write(p[sent:])
		sent += n
		if !c.canResume || !errors.Is(err, os.ErrDeadlineExceeded) || !c.renewWrite(n) {
			return sent, err
		}
	}
}

// CloseWrite closes the sending direction, if the connection supports that.
func (c *ServerConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// SetDeadline implements [net.Conn].
func (c *ServerConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline implements [net.Conn].
func (c *ServerConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Conn.SetReadDeadline(c.read.set(t, c.grace))
}

// SetWriteDeadline implements [net.Conn].
func (c *ServerConn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Conn.SetWriteDeadline(c.write.set(t, c.grace))
}

// afterRead records the result of a read and reports whether it has renewed an expired deadline.
func (c *ServerConn) afterRead(n int, err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.received += n
	if c.received >= MinProgress {
		c.read.progressAt = time.Now()
		c.received = 0
	}
	return n == 0 && errors.Is(err, os.ErrDeadlineExceeded) && c.read.renew(c.Conn.SetReadDeadline)
}

// renewWrite renews the expired write deadline if the client has accepted data since it last
// expired. buffered is the number of bytes that the expired write has passed to the kernel.
func (c *ServerConn) renewWrite(buffered int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, observed := readSocket(c.Conn)
	hasProgressed := buffered > 0
	if observed {
		hasProgressed = s.delivered != c.delivered
	}
	if hasProgressed {
		c.write.progressAt = time.Now()
		c.delivered = s.delivered
	}
	return c.write.renew(c.Conn.SetWriteDeadline)
}

// set records the requested deadline t and returns the deadline for the socket.
func (d *deadline) set(t time.Time, grace time.Duration) time.Time {
	*d = deadline{}
	if t.IsZero() {
		return t
	}
	t = t.Add(grace)
	d.span = max(time.Until(t), 0)
	return t
}

// renew moves the deadline to one span after the last progress, and reports whether that is in the
// future.
func (d *deadline) renew(set func(time.Time) error) bool {
	next := d.progressAt.Add(d.span)
	return d.span > 0 && time.Until(next) > 0 && set(next) == nil
}
