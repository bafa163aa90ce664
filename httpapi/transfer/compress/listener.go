package compress

import (
	"bytes"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// The negotiation. The package comment describes it.
const (
	preface       = "RELAY-COMPRESS/1\r\n\r\n"
	replyAccepted = 0x01
	replyBusy     = 0x02
)

// DefaultLimit is how many compressed connections a collector holds.
const DefaultLimit = 2048

// maxDrain limits how many bytes are read from a declined connection.
const maxDrain = 256 << 10

// Listener accepts both compressed and ordinary connections. It is safe for concurrent use.
type Listener struct {
	net.Listener
	slots   chan struct{} // semaphore for compressed connections
	log     *slog.Logger
	warning rate.Sometimes
}

// NewListener wraps ln, whose connections must have completed any TLS handshake. It declines
// compression while limit compressed connections are open, and logs that at most once an hour.
func NewListener(ln net.Listener, limit int, log *slog.Logger) *Listener {
	return &Listener{Listener: ln, slots: make(chan struct{}, limit), log: log, warning: rate.Sometimes{Interval: time.Hour}}
}

// Accept waits for the next connection. The first Read detects whether the connection is
// compressed, so the caller's read deadline covers the negotiation.
func (l *Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &serverConn{Conn: conn, listener: l, w: conn}
	if secured, ok := conn.(tlsStater); ok {
		return securedConn{c, secured}, nil
	}
	return c, nil
}

// serverConn is an accepted connection. Write must not be called during the first Read.
type serverConn struct {
	net.Conn
	listener *Listener
	start    []byte    // the first bytes, while they may still become the preface
	r        io.Reader // nil until the kind of connection is known
	w        io.Writer
	hasSlot  atomic.Bool
	closed   atomic.Bool
}

// Read implements net.Conn.
func (c *serverConn) Read(p []byte) (int, error) {
	for c.r == nil && len(p) > 0 {
		n, err := c.Conn.Read(p)
		if n == 0 {
			return 0, err
		}
		if c.start == nil && p[0] != preface[0] {
			c.r = c.Conn
			return n, err
		}
		c.start = append(c.start, p[:n]...)
		if rest, ok := bytes.CutPrefix(c.start, []byte(preface)); ok {
			c.r = c.negotiate(rest)
			c.start = nil
		} else if !strings.HasPrefix(preface, string(c.start)) {
			c.r = io.MultiReader(bytes.NewReader(c.start), c.Conn)
			c.start = nil
		}
	}
	if len(p) == 0 {
		return 0, nil
	}
	return c.r.Read(p)
}

// negotiate replies to the preface and returns the reader for the rest of the connection. rest
// holds the bytes that arrived with the preface.
func (c *serverConn) negotiate(rest []byte) io.Reader {
	select {
	case c.listener.slots <- struct{}{}:
	default:
		c.decline()
		return bytes.NewReader(nil)
	}
	c.hasSlot.Store(true)
	if c.closed.Load() { // Close may have missed the slot
		c.releaseSlot()
	}
	_, err := c.Conn.Write([]byte{replyAccepted})
	c.w = &frameWriter{to: c.Conn, err: err}
	return newFrameReader(io.MultiReader(bytes.NewReader(rest), c.Conn))
}

// decline asks the client to use an ordinary connection. It waits for the client to close, because
// closing with unread data would reset the connection and might discard the reply.
func (c *serverConn) decline() {
	c.listener.warning.Do(func() {
		c.listener.log.Warn("too many compressed connections; further senders deliver without compression",
			"limit", cap(c.listener.slots), "remedy", "add a collector, or lower max_conn on the uploaders")
	})
	if _, err := c.Conn.Write([]byte{replyBusy}); err == nil {
		_, _ = io.CopyN(io.Discard, c.Conn, maxDrain)
	}
}

// Write implements net.Conn.
func (c *serverConn) Write(p []byte) (int, error) { return c.w.Write(p) }

// Close implements net.Conn.
func (c *serverConn) Close() error {
	c.closed.Store(true)
	c.releaseSlot()
	return c.Conn.Close()
}

func (c *serverConn) releaseSlot() {
	if c.hasSlot.Swap(false) {
		<-c.listener.slots
	}
}

// CloseWrite lets net/http finish sending a response before it closes the connection.
func (c *serverConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// NetConn returns the wrapped connection.
func (c *serverConn) NetConn() net.Conn { return c.Conn }

// tlsStater is a connection that TLS protects, directly or around a tunnel.
type tlsStater interface{ ConnectionState() tls.ConnectionState }

// securedConn is a serverConn over TLS.
type securedConn struct {
	*serverConn
	secured tlsStater
}

// ConnectionState lets net/http set Request.TLS.
func (c securedConn) ConnectionState() tls.ConnectionState { return c.secured.ConnectionState() }
