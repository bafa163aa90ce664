package httpapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// DialConfig configures outgoing connections. All fields are required.
type DialConfig struct {
	Timeout time.Duration // for the TCP handshake on a LAN; see [dial.Dialer]
	Stall   time.Duration // for written data that makes no progress on a LAN; see [dial.Dialer]
	MaxIdle int           // idle connections kept per peer; 0 closes each after its request
	// Expect is how long a request with Expect: 100-continue waits for 100 Continue before it sends
	// its body anyway (RFC 9110 10.1.1).
	Expect time.Duration
	// Access secures connections to https URLs.
	Access Access
}

// IdleTimeout lets a node that sends a file every few minutes keep its connection, because a new TLS
// handshake costs many times the bytes of a small file. It is shorter than the servers' idle
// timeout, so that the client usually closes an idle connection first.
const IdleTimeout = 10 * time.Minute

// handshakeTimeout limits the time without progress in a TLS handshake, and maxHandshakeTime limits
// the whole handshake. The transport continues a dial after its request has ended, so without a
// limit each attempt to a hung node would hold a connection.
const (
	handshakeTimeout = 10 * time.Second
	maxHandshakeTime = 5 * time.Minute
)

// maxAnswerHeader limits the size of response headers in bytes.
const maxAnswerHeader = 64 << 10

// NewTransport returns a transport for connections to other nodes. It ignores proxy environment
// variables, and uses a proxy only through cfg.Access.Route. HTTP/2 and transparent compression are off.
// Call RoundTrip directly, or use a client that does not follow redirects.
func NewTransport(cfg DialConfig) *http.Transport {
	connect := func(ctx context.Context, addr string) (net.Conn, error) {
		dial.Dialing(ctx)
		conn, err := cfg.Access.Route.Dial(ctx, dial.Dialer{From: cfg.Access.From, Timeout: cfg.Timeout, Stall: cfg.Stall}, addr)
		if err == nil {
			dial.Dialed(ctx, conn)
		}
		return conn, err
	}
	secured := func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, maxHandshakeTime)
		defer cancel()
		ctx, stop := dial.WithResponseTimeout(ctx, handshakeTimeout)
		defer stop()
		conn, err := cfg.Access.Secure(ctx, addr, connect)
		if errors.Is(err, context.Canceled) && ctx.Err() != nil {
			err = context.Cause(ctx) // crypto/tls does not report the cause
		}
		return conn, err
	}
	if cfg.Access.Secure == nil {
		secured = nil // the transport then verifies with the system's root certificates
	}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	return &http.Transport{
		Proxy:                  nil,
		DialContext:            func(ctx context.Context, _, addr string) (net.Conn, error) { return connect(ctx, addr) },
		DialTLSContext:         secured,
		DisableCompression:     true,
		DisableKeepAlives:      cfg.MaxIdle == 0,
		MaxIdleConns:           0,
		MaxIdleConnsPerHost:    cfg.MaxIdle,
		IdleConnTimeout:        IdleTimeout,
		ExpectContinueTimeout:  cfg.Expect,
		MaxResponseHeaderBytes: maxAnswerHeader,
		WriteBufferSize:        16 << 10,
		Protocols:              protocols,
	}
}

// WithResponseTimeout is [context.WithTimeout] for requests that may cross a slow link. The context
// ends when the connection of its current request has made no progress for timeout, or for longer if
// the round trip is long. [context.Cause] then returns [context.DeadlineExceeded].
//
// The requests must use a [Client] or a transport from [NewTransport], one at a time. The timeout does
// not run during name lookup and the TCP handshake, which have their own limits.
func WithResponseTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return dial.WithResponseTimeout(ctx, timeout)
}
