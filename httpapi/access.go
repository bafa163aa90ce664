package httpapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// Dial opens a TCP connection to host:port.
type Dial func(ctx context.Context, address string) (net.Conn, error)

// Access holds what a client needs to reach a node that requires authentication. The zero value
// connects without encryption or credentials.
type Access struct {
	// Secure opens a mutually authenticated connection to the node at address, which is the
	// host:port of a member or a result of [AddressOf]. It uses dial to open TCP connections. It
	// returns ErrPlainOnly if the peer does not encrypt and its address is not in the setting
	// plain_from. Nil disables encryption.
	Secure func(ctx context.Context, address string, dial Dial) (net.Conn, error)
	// Token returns the token to send with each request to address, or "".
	Token func(address string) string
	// LocalToken returns the content of local.token in the data directory of the node at address, or "". A site
	// rejects changes without it, and any node without the network key may need it to identify the caller.
	// It is sent only with unencrypted requests, so address must be on this machine.
	LocalToken func(ctx context.Context, address string) string
	// ShortToken returns a short form of a token, which a member accepts once it has seen the token.
	// Nil means that the token is always sent in full.
	ShortToken func(token string) string
	// OnMemberTime, if not nil, is called with the time in each response from an authenticated member.
	OnMemberTime func(time.Time)
	// MayGoOn reports whether a connection from Secure may be reused. Nil allows all reuse.
	MayGoOn func(net.Conn) bool
	// Route opens connections through a proxy or a tunnel. Nil connects directly.
	Route dial.Route
	// From is the machine that opens the connections. Nil is the machine on which the process runs.
	From *dial.Machine
	// Run identifies the process of a client node. It is nil for other callers.
	Run *Run
	// AwaitsElection makes a member hold a change for some seconds while the network elects a leader, instead of
	// failing it with ErrNoLeader. It suits a caller that does not retry, such as a command.
	AwaitsElection bool
}

// Check closes conn if it must not be reused. The transport that was about to use it then opens a
// new connection.
func (a Access) Check(conn net.Conn) {
	if a.MayGoOn != nil && !a.MayGoOn(conn) {
		_ = conn.Close()
	}
}

// Authorize adds the token to a request that will be encrypted, and the local token to any other request.
func (a Access) Authorize(req *http.Request) { a.authorize(req, false) }

// authorize is like Authorize. If short is set, it prefers the short form of the token.
func (a Access) authorize(req *http.Request, short bool) {
	if a.LocalToken != nil && req.URL.Scheme == "http" {
		if token := a.LocalToken(req.Context(), req.URL.Host); token != "" {
			req.Header.Set("Authorization", LocalScheme+token)
		}
	}
	if a.Token == nil || req.URL.Scheme != "https" {
		return
	}
	if token := a.Token(req.URL.Host); token != "" {
		if short && a.ShortToken != nil {
			token = a.ShortToken(token)
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}
}

// Unnamed is the node id of a collector that belongs to no node, such as a Node.js collector.
const Unnamed = "-"

// AddressOf returns the address of a peer that is not a member. node is the id of a client node, or
// Unnamed. Connections are pooled by this address, so a connection to one node never carries a
// request for another node that later has the same host and port.
func AddressOf(node, address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return address // dialing it will fail
	}
	return net.JoinHostPort(node+"+"+host, port)
}

// CutAddress is the inverse of AddressOf. The node is "" for a member.
func CutAddress(address string) (node, hostPort string) {
	host, port, err := net.SplitHostPort(address)
	node, host, found := strings.Cut(host, "+")
	if err != nil || !found {
		return "", address
	}
	return node, net.JoinHostPort(host, port)
}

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
