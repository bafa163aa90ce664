package compress

import (
	"cmp"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// clientConn is a compressed connection to a server. It sends the preface with the first Write and
// does not wait for the reply.
type clientConn struct {
	net.Conn
	r       *frameReader
	w       frameWriter
	started atomic.Bool  // Write has been called
	reply   func() error // reads the server's reply once
}

func newClientConn(conn net.Conn, peer *Peer) *clientConn {
	c := &clientConn{Conn: conn, r: newFrameReader(conn), w: frameWriter{to: conn, out: []byte(preface)}}
	c.reply = sync.OnceValue(func() error { return c.readReply(peer) })
	return c
}

// Read implements net.Conn. It returns ErrDeclined if the server does not accept compression.
func (c *clientConn) Read(p []byte) (int, error) {
	if err := c.reply(); err != nil {
		return 0, err
	}
	return c.r.Read(p)
}

// Write implements net.Conn. It returns ErrDeclined if the server has declined compression and
// closed the connection.
func (c *clientConn) Write(p []byte) (int, error) {
	c.started.Store(true)
	n, err := c.w.Write(p)
	if err == nil {
		return n, nil
	}
	// Any other error comes from a broken connection, so reading the reply does not block.
	if timeout, ok := errors.AsType[net.Error](err); (!ok || !timeout.Timeout()) && errors.Is(c.reply(), ErrDeclined) {
		return n, ErrDeclined
	}
	return n, err
}

// readReply reads the server's first byte and reports the result to peer.
func (c *clientConn) readReply(peer *Peer) error {
	reply, err := c.r.from.ReadByte()
	switch {
	case !c.started.Load(): // the server has closed a connection that was never used
		return cmp.Or(err, io.EOF)
	case err != nil:
		// The link may have failed after the server processed the request, so this is not
		// ErrDeclined. However, some servers close the connection instead of responding 400.
		peer.pause(1)
		return err
	case reply == replyAccepted:
		peer.recordAccepted()
		return nil
	case reply == replyBusy:
		peer.recordDeclined("the inbox has too many compressed connections")
	default:
		peer.recordDeclined("an HTTP proxy is in between, or the receiver is bucket-relay for Node.js")
	}
	return ErrDeclined
}

// NetConn returns the wrapped connection.
func (c *clientConn) NetConn() net.Conn { return c.Conn }

// Unwrap returns the connection that was passed to [Peer.Wrap], and whether conn is compressed.
func Unwrap(conn net.Conn) (inner net.Conn, compressed bool) {
	if c, ok := conn.(*clientConn); ok {
		return c.Conn, true
	}
	return conn, false
}
