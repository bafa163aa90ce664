package httpapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"
)

const (
	// The limits on a LAN for the TCP handshake and for unacknowledged data. Package dial lengthens
	// them on a slow link. A node gets the shorter limits, because it can retry or use another
	// peer. A command gets the longer ones, because it makes only one attempt.
	peerDialTimeout, peerStall       = 3 * time.Second, 8 * time.Second
	commandDialTimeout, commandStall = 10 * time.Second, 30 * time.Second
	// responseTimeout is how long a node may process a request, in addition to any wait that the
	// request specifies.
	responseTimeout = 30 * time.Second
	// distantWaitSlack is added to the timeout of a long poll if package dial has not measured the
	// node as near. On such a link the response may be retransmitted several times, or wait in the
	// link's queue.
	distantWaitSlack = 20 * time.Second
	// continueTimeout is how long a snapshot upload waits for 100 Continue. The node may have to find
	// its leader first.
	continueTimeout = 10 * time.Second
	// bulkTimeout is the additional timeout for a bulk change. It allows about a million renames on
	// a slow disk.
	bulkTimeout = time.Hour
	// MaxResponseBytes limits the size of a response in bytes. A table of 100,000 collectors takes a
	// fifth of it.
	MaxResponseBytes = 64 << 20
)

// Client calls the admin API of one node. Its methods are safe for concurrent use and block until
// the response arrives or the context ends. A request times out only if it makes no progress, so it
// may take any time on a slow link.
//
// Errors: a rejected request returns a *[Problem], which errors.Is matches with its sentinel
// (ErrNotFound, ErrStaticNetwork, …). No response is ErrNoNode. A response that does not come from
// this API is ErrForeign, or a *Problem with the code "http". After ErrNoNode, ErrNoLeader,
// ErrNoQuorum or a context that ended during the call, the change may or may not have been made.
// The request may be retried.
type Client struct {
	base       string // scheme and host, without a trailing slash
	hostPort   string // the address as it is dialed
	http       *http.Client
	access     Access
	queuesNode string // see QueuesAt
	node       string // see At
	isSite     bool   // see NewSiteClient
}

// DefaultPort is the default port of a node's admin API.
const DefaultPort = "10088"

// NewClient returns a client for the node at addr, without connecting. addr is host:port, a bare
// host, which implies DefaultPort, or a URL such as http://host:port, whose default port is 80.
// For an encrypted network, use [NewTokenClient].
func NewClient(addr string) (*Client, error) { return NewClientWith(Access{}, addr) }

// NewClientWith is like NewClient, for a node that may require authentication. If access.Secure is
// set, an address without a scheme uses https.
func NewClientWith(access Access, addr string) (*Client, error) {
	return newClient(DialConfig{Timeout: commandDialTimeout, Stall: commandStall, Access: access}, addr)
}

// NewPeerClient is like NewClientWith, for the requests of a node. It gives up sooner on a peer that
// is unreachable, because the node can retry or use another peer.
func NewPeerClient(access Access, addr string) (*Client, error) {
	return newClient(DialConfig{Timeout: peerDialTimeout, Stall: peerStall, Access: access}, addr)
}

// NewSiteClient is like NewPeerClient, for a member that queries a site. A site is not trusted, so the client applies
// [CheckResponse]. That does not cover the methods that stream their results, such as History.
func NewSiteClient(access Access, addr string) (*Client, error) {
	c, err := NewPeerClient(access, addr)
	if err != nil {
		return nil, err
	}
	c.isSite = true
	return c, nil
}

func newClient(cfg DialConfig, addr string) (*Client, error) {
	access := cfg.Access
	scheme := "http://"
	if access.Secure != nil {
		scheme = "https://"
	}
	if !strings.Contains(addr, "://") {
		addr = scheme + withPort(addr)
	}
	u, err := url.Parse(addr)
	if err != nil {
		return nil, fmt.Errorf("invalid node address: %w", err)
	}
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	hasMoreThanHost := strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.User != nil
	if !isHTTP || u.Hostname() == "" || hasMoreThanHost {
		return nil, fmt.Errorf("invalid node address %q: want %shost:port", addr, scheme)
	}
	if u.Scheme == "https" && access.Secure == nil {
		return nil, fmt.Errorf("the node address %q needs a token; a Go program passes it to NewTokenClient", addr)
	}
	cfg.MaxIdle = 8
	cfg.Expect = continueTimeout
	transport := NewTransport(cfg)
	port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	return &Client{
		base:     u.Scheme + "://" + u.Host,
		hostPort: net.JoinHostPort(u.Hostname(), port),
		http: &http.Client{
			Transport:     transport,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
		access: access,
	}, nil
}

// withPort adds DefaultPort to a host without a port. A bare IPv6 address needs no brackets.
func withPort(addr string) string {
	if _, err := netip.ParseAddr(strings.Trim(addr, "[]")); err == nil {
		return net.JoinHostPort(strings.Trim(addr, "[]"), DefaultPort)
	}
	if addr == "" || strings.ContainsAny(addr, ":/") {
		return addr
	}
	return net.JoinHostPort(addr, DefaultPort)
}

// Addr returns the node's address in the form scheme://host:port.
func (c *Client) Addr() string { return c.base }

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// At returns a client whose requests about queues, pauses, dead letters and resends are forwarded to the named member or
// site. It shares the connections of c. With an empty name, nothing is forwarded.
func (c *Client) At(node string) *Client {
	at := *c
	at.node = node
	at.queuesNode = node
	return &at
}

// pathAt adds the parameter that forwards a request to a node, unless node is empty.
func pathAt(path, node string) string {
	switch {
	case node == "":
		return path
	case strings.Contains(path, "?"):
		return path + "&node=" + url.QueryEscape(node)
	}
	return path + "?node=" + url.QueryEscape(node)
}

// NewTokenClient returns a client for a member of an encrypted network, without connecting. addr is a URL such as
// https://n1:10088, host:port, or a bare host, which implies DefaultPort.
//
// token is the output of "bucket-relay token new". ca is the network's certificate in PEM format, as
// "bucket-relay key ca" prints it. A nil ca selects the system's root certificates, for a member with the setting
// https.cert. The client sends the token only after it has verified the member's certificate for the host in addr.
func NewTokenClient(addr, token string, ca []byte) (*Client, error) {
	token = strings.TrimSpace(token)
	if token == "" {
		return nil, errors.New("the token is empty")
	}
	var roots *x509.CertPool
	if ca != nil {
		roots = x509.NewCertPool()
		if !roots.AppendCertsFromPEM(ca) {
			return nil, errors.New("the network's certificate is not in PEM format")
		}
	}
	c, err := NewClientWith(Access{Secure: secureWith(roots), Token: func(string) string { return token }}, addr)
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(c.base, "https://") {
		return nil, fmt.Errorf("invalid node address %q: a token needs https://host:port", addr)
	}
	return c, nil
}

// secureWith returns an [Access.Secure] that verifies a node by its host name, as a browser does.
func secureWith(roots *x509.CertPool) func(context.Context, string, Dial) (net.Conn, error) {
	return func(ctx context.Context, address string, dial Dial) (net.Conn, error) {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		secured := tls.Client(conn, &tls.Config{RootCAs: roots, ServerName: host})
		if err := secured.HandshakeContext(ctx); err != nil {
			_ = conn.Close() // the handshake's error says more
			return nil, err
		}
		return secured, nil
	}
}
