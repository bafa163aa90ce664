package simnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// BufferBytes is the size of the send buffer and of the receive buffer of a connection. A write waits while both
// are full.
const BufferBytes = 256 << 10

// loopbackRoundTrip is the round trip that a connection without delay reports.
const loopbackRoundTrip = 10 * time.Microsecond

// conn is one end of a TCP connection. It implements [dial.Socket] and [dial.Reporter]. The network's mutex guards it.
type conn struct {
	net           *Network
	local, remote endpoint
	uid           int // the socket's owner; never changes
	peer          *conn
	changed       *sync.Cond
	sender

	received      bytes.Buffer
	reads, writes deadline
	writing       bool // a Write is in progress; others wait, so that their data does not mix

	closed, sentEnd    bool // by Close; by Close or CloseWrite
	receivedEnd, reset bool // by the peer
	resetOnClose       bool
}

func (n *Network) newConnLocked(local, remote endpoint) *conn {
	c := &conn{net: n, local: local, remote: remote, changed: sync.NewCond(&n.mu)}
	c.acknowledgedAt = time.Now()
	n.conns[c] = struct{}{}
	return c
}

// Read implements [net.Conn]. As on Linux, data that arrived before a reset can still be read.
func (c *conn) Read(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, c.opError("read", net.ErrClosed)
		case len(p) == 0:
			return 0, nil
		case c.reads.isExpired():
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		case c.received.Len() > 0:
			n, _ := c.received.Read(p) // fails only if the buffer is empty
			c.peer.transmitLocked()
			return n, nil
		case c.receivedEnd:
			return 0, io.EOF
		case c.reset:
			return 0, c.opError("read", os.NewSyscallError("read", syscall.ECONNRESET))
		}
		c.changed.Wait()
	}
}

// Write implements [net.Conn].
func (c *conn) Write(p []byte) (sent int, _ error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for c.writing {
		c.changed.Wait()
	}
	c.writing = true
	defer func() {
		c.writing = false
		c.changed.Broadcast()
	}()
	for {
		if err := c.writeErrLocked(); err != nil {
			return sent, c.opError("write", err)
		}
		n := min(len(p)-sent, BufferBytes-c.unacknowledged)
		if n > 0 {
			c.sendLocked(segment{kind: dataSegment, data: bytes.Clone(p[sent : sent+n])})
			countTrafficLocked(c.local.host, c.remote.host, n)
		}
		if sent += n; sent == len(p) {
			return sent, nil
		}
		if n == 0 {
			c.changed.Wait()
		}
	}
}

func (c *conn) writeErrLocked() error {
	switch {
	case c.closed:
		return net.ErrClosed
	case c.writes.isExpired():
		return os.ErrDeadlineExceeded
	case c.reset && !c.receivedEnd:
		return os.NewSyscallError("write", syscall.ECONNRESET)
	case c.reset, c.sentEnd:
		return os.NewSyscallError("write", syscall.EPIPE)
	}
	return nil
}

// Close implements [net.Conn]. As on Linux, it resets the connection if received data is unread.
func (c *conn) Close() error {
	return c.change("close", func() {
		c.closed = true
		c.reads.set(time.Time{}, c.changed)
		c.writes.set(time.Time{}, c.changed)
		if c.resetOnClose || c.received.Len() > 0 {
			c.sendResetLocked()
		}
		c.sendEndLocked()
		c.transmitLocked()
	})
}

// CloseWrite implements [dial.Socket].
func (c *conn) CloseWrite() error { return c.change("close", c.sendEndLocked) }

// SetLinger implements [dial.Socket]. After SetLinger(0), Close resets the connection.
func (c *conn) SetLinger(seconds int) error {
	return c.change("set", func() { c.resetOnClose = seconds == 0 })
}

// SetDeadline implements [net.Conn].
func (c *conn) SetDeadline(t time.Time) error {
	return c.change("set", func() {
		c.reads.set(t, c.changed)
		c.writes.set(t, c.changed)
	})
}

// SetReadDeadline implements [net.Conn].
func (c *conn) SetReadDeadline(t time.Time) error {
	return c.change("set", func() { c.reads.set(t, c.changed) })
}

// SetWriteDeadline implements [net.Conn].
func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.change("set", func() { c.writes.set(t, c.changed) })
}

// LocalAddr implements [net.Conn].
func (c *conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.local.at) }

// RemoteAddr implements [net.Conn].
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote.at) }

// Progress implements [dial.Reporter].
func (c *conn) Progress() (_ dial.Progress, ok bool) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return dial.Progress{
		RoundTrip:    max(2*delayLocked(c.local.host, c.remote.host), loopbackRoundTrip),
		Acknowledged: c.acknowledged,
		SinceAck:     time.Since(c.acknowledgedAt),
		Pending:      c.unacknowledged > 0,
	}, !c.closed
}

// change applies a change unless the connection is closed, and wakes its readers and writers.
func (c *conn) change(op string, applyLocked func()) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return c.opError(op, net.ErrClosed)
	}
	applyLocked()
	c.changed.Broadcast()
	return nil
}

func (c *conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}
