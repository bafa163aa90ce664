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

// DialConfig says how outgoing connections behave. All fields are needed.
type DialConfig struct {
	Timeout time.Duration // name lookup and TCP handshake together
	Stall   time.Duration // a write that moves nothing for so long is given up
	MaxIdle int           // idle connections kept per peer; 0 closes each after its request
	// Expect is how long a request with Expect: 100-continue waits for the go-ahead
	// before it sends its body all the same (RFC 9110 10.1.1).
	Expect time.Duration
	// Access is for URLs of the scheme https.
	Access Access
}

// idleTimeout is shorter than the 60 s after which our servers close an idle
// connection, so that it is rarely the server's close that ends one.
const idleTimeout = 45 * time.Second

// proofTime is how long both sides may take to connect and prove who they are. A transport goes on
// with that when the request is over, so a node that hangs would hold a connection for each try.
const proofTime = 10 * time.Second

// maxAnswerHeader bounds the headers of an answer in bytes.
const maxAnswerHeader = 64 << 10

// NewTransport is the one place that makes dialers and transports. There is no proxy from the
// environment, no HTTP/2 and no transparent compression: a relay talks to the
// address it was given and to nothing else. Users call RoundTrip or a client
// that follows no redirects.
func NewTransport(cfg DialConfig) *http.Transport {
	dialer := &net.Dialer{
		Timeout: cfg.Timeout,
		// A peer that lost its power while an answer is waited for is noticed within half a minute.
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
		secured = nil // the transport verifies by the machine's authorities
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

// writeChunk is how much a peer has to take within a stall: with a stall of 5 s a peer that
// takes less than 13 KiB/s is cut, which is below what our servers ask for.
const writeChunk = 64 << 10

// stallConn is a connection whose writes fail with os.ErrDeadlineExceeded when
// the peer takes no chunk of 64 KiB within stall. TCP itself would wait for as
// long as the peer acknowledges probes.
type stallConn struct {
	net.Conn
	stall time.Duration
}

// stallLooks is how often a write that waits looks at its progress within a stall.
const stallLooks = 10

// Write gives all of p to the system at once: a call for each chunk would take a tenth more of
// a sender's processor time for a large file.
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

// ReadFrom sends what r yields, with larger reads than io.Copy would make: a large
// file takes a seventh less of the processor.
func (c *stallConn) ReadFrom(r io.Reader) (int64, error) {
	buf := copyBufs.Get().(*[2 * writeChunk]byte)
	defer copyBufs.Put(buf)
	return io.CopyBuffer(struct{ io.Writer }{c}, r, buf[:]) // without ReadFrom, which would call itself
}
