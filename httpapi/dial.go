package httpapi

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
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
	connect := dial.Dialer{Timeout: cfg.Timeout, Stall: cfg.Stall}.Dial
	secured := func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, proofTime)
		defer cancel()
		return cfg.Access.Secure(ctx, addr, connect)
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
		IdleConnTimeout:        idleTimeout,
		ExpectContinueTimeout:  cfg.Expect,
		MaxResponseHeaderBytes: maxAnswerHeader,
		WriteBufferSize:        16 << 10,
		Protocols:              protocols,
	}
}
