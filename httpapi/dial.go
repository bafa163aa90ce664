package httpapi

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"time"
)

// DialConfig configures outgoing connections. All fields are required.
type DialConfig struct {
	Timeout time.Duration // name lookup and TCP handshake together
	Stall   time.Duration // timeout for a write that makes no progress
	MaxIdle int           // idle connections kept per peer; 0 closes each after its request
	// Expect is how long a request with Expect: 100-continue waits for 100 Continue before it sends
	// its body anyway (RFC 9110 10.1.1).
	Expect time.Duration
	// Access secures connections to https URLs.
	Access Access
}

// idleTimeout is shorter than the servers' idle timeout of 60 s, so that the client usually closes
// an idle connection first.
const idleTimeout = 45 * time.Second

// proofTime limits connecting and mutual authentication. The transport continues a dial after its
// request has ended, so without a limit each attempt to a hung node would hold a connection.
const proofTime = 10 * time.Second

// maxAnswerHeader limits the size of response headers in bytes.
const maxAnswerHeader = 64 << 10

// NewTransport returns a transport for connections to other nodes. It ignores proxy environment
// variables, so it connects only to the given address. HTTP/2 and transparent compression are off.
// Call RoundTrip directly, or use a client that does not follow redirects.
func NewTransport(cfg DialConfig) *http.Transport {
	dialer := &net.Dialer{
		Timeout: cfg.Timeout,
		// Keep-alives detect within half a minute that a peer lost power while a response is
		// pending.
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3},
	}
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, "tcp", addr)
		if err != nil {
			return nil, err
		}
		return &stallConn{Conn: conn, stall: cfg.Stall}, nil
	}
	secured := func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, proofTime)
		defer cancel()
		return cfg.Access.Secure(ctx, addr, dial)
	}
	if cfg.Access.Secure == nil {
		secured = nil // the transport then verifies with the system's root certificates
	}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	return &http.Transport{
		Proxy:                  nil,
		DialContext:            func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, addr) },
		DialTLSContext:         secured,
		DisableCompression:     true,
		DisableKeepAlives:      cfg.MaxIdle == 0,
		MaxIdleConns:           0,
		MaxIdleConnsPerHost:    cfg.MaxIdle,
		IdleConnTimeout:        idleTimeout,
		ExpectContinueTimeout:  cfg.Expect,
		MaxResponseHeaderBytes: maxAnswerHeader,
		WriteBufferSize:        16 << 10,
		Protocols:              protocols,
	}
}

// writeChunk is how many bytes a peer must accept per stall timeout. A timeout of 5 s disconnects
// peers slower than 13 KiB/s, which is below the minimum rate that the servers require.
const writeChunk = 64 << 10

// stallConn is a connection whose writes fail with os.ErrDeadlineExceeded if the peer accepts less
// than 64 KiB within stall. TCP alone would wait as long as the peer acknowledges probes.
type stallConn struct {
	net.Conn
	stall time.Duration
}

// stallLooks is how many times per stall timeout a blocked write checks its progress.
const stallLooks = 10

// Write passes all of p to the operating system at once. One call per chunk would cost the sender a
// tenth more CPU time for a large file.
func (c *stallConn) Write(p []byte) (sent int, err error) {
	for taken, looks := 0, 0; looks < stallLooks; {
		if err := c.SetWriteDeadline(time.Now().Add(c.stall / stallLooks)); err != nil {
			return sent, err
		}
		var n int
		n, err = c.Conn.Write(p[sent:])
		if sent += n; !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if looks++; sent-taken >= writeChunk {
			taken, looks = sent, 0
		}
	}
	return sent, err
}

// copyBufs holds the buffers of ReadFrom, so that a stream of large files
// allocates none.
var copyBufs = sync.Pool{New: func() any { return new([2 * writeChunk]byte) }}

// ReadFrom sends the contents of r with larger reads than io.Copy uses, which saves a seventh of
// the CPU time for a large file.
func (c *stallConn) ReadFrom(r io.Reader) (int64, error) {
	buf := copyBufs.Get().(*[2 * writeChunk]byte)
	defer copyBufs.Put(buf)
	return io.CopyBuffer(struct{ io.Writer }{c}, r, buf[:]) // hide ReadFrom to avoid recursion
}
