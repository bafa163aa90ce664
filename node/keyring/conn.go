package keyring

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Errors of Accept and Dial.
var (
	// ErrPlain is returned when encryption is required and the peer does not use it.
	ErrPlain = errors.New("the peer does not use encryption; give it the network key, or a token and an https:// address")
	// ErrOtherKey is returned when either side does not trust the other's certificate.
	ErrOtherKey = errors.New("the peer has a different network key")
	// ErrUntrusted is returned when a client such as a browser or curl does not trust this node's
	// CA.
	ErrUntrusted = message.Errorf("the client does not trust this node's certificate; give it the output of %s, for example with curl --cacert", message.Run("key ca").Mention())
	// ErrPeerHasNoKey is returned when a non-member connects to a listener for members.
	ErrPeerHasNoKey = errors.New("the peer has no network key")
	// ErrRevoked is returned for a client node whose certificate was issued for a revoked token.
	ErrRevoked = errors.New("the peer's token was revoked")
	// ErrCertificateExpired is returned for a client node whose certificate has expired, because its token
	// expired or because no member renewed the certificate for a month.
	ErrCertificateExpired = errors.New("the peer's certificate has expired, because its token expired or no member renewed the certificate")
)

const (
	tlsHandshake    = 0x16                   // first byte of TLS; none of our plaintext protocols starts with it
	plainRetryDelay = 30 * time.Second       // delay before TLS is tried again on a plaintext address
	closeTime       = 250 * time.Millisecond // limit for sending the TLS close alert to a stalled peer
	// maxHandshakeBytes is how many bytes a peer may send before it is authenticated. Up to maxPending
	// peers can do so concurrently. Members need 1,000 to 2,000 bytes, plus a few hundred for each
	// additional network key.
	maxHandshakeBytes = 32 << 10
)

// errHandshakeTooLarge is returned for a handshake that is longer than maxHandshakeBytes.
var errHandshakeTooLarge = errors.New("the peer's TLS handshake is too large")

// Errors for a certificate that fails verification. They omit the certificate's contents.
var (
	errOtherNode      = errors.New("the address now belongs to another node: the peer's certificate is not for the expected node")
	errBadCertificate = errors.New("the peer's certificate is malformed or invalid")
)

// config returns the server TLS configuration for conn, which uses the current network keys. If members
// is set, it rejects peers without the network key.
func (i *Identity) config(conn *peekedConn, members bool) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		s := i.state.Load()
		if members {
			return s.forMembers(tls.RequireAndVerifyClientCert, i.Now), nil
		}
		conn.isFromNode = wantsNodeCertificate(hello)
		if conn.isFromNode || s.ring == nil {
			return s.forMembers(tls.VerifyClientCertIfGiven, i.Now), nil
		}
		cert := i.certificateFor(hello, s)
		return &tls.Config{MinVersion: tls.VersionTLS12, SessionTicketsDisabled: true, Certificates: []tls.Certificate{*cert}}, nil
	}}
}

// forMembers returns the server TLS configuration for connections from other nodes. It disables
// session tickets, because a resumed session could outlive the network key that authenticated it.
func (s *state) forMembers(auth tls.ClientAuthType, now func() time.Time) *tls.Config {
	c := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true,
		ClientCAs:              s.roots,
		ClientAuth:             auth,
		Time:                   now,
	}
	if s.own != nil {
		c.Certificates = []tls.Certificate{*s.own}
	}
	if auth == tls.RequireAndVerifyClientCert {
		c.VerifyConnection = func(conn tls.ConnectionState) error {
			if !peerOf(conn.PeerCertificates[0]).Member {
				return ErrPeerHasNoKey
			}
			return nil
		}
	}
	return c
}

// Accept secures an incoming connection. It blocks until the handshake completes or the
// connection's deadline passes. The first byte distinguishes TLS from plaintext. A connection that starts
// with a PROXY header fails with ErrProxyHeader.
//
// If members is set, a TLS peer must have the network key, and a plaintext connection fails with
// ErrPlain unless plain is set. Otherwise Accept admits every peer, including plaintext ones, and
// the caller must authorize each request. A [*dial.Enclosed] is already secured then. After an error,
// the caller must close conn.
func (i *Identity) Accept(conn net.Conn, members, plain bool) (net.Conn, error) {
	if _, isEnclosed := conn.(*dial.Enclosed); isEnclosed && !members {
		return conn, nil
	}
	first, isProxyHeader, err := peek(conn)
	if err != nil {
		return nil, err
	}
	read := &peekedConn{Conn: conn, first: first, left: unlimited}
	if isProxyHeader {
		rejectProxyHeader(read, proxyRejection)
		return nil, ErrProxyHeader
	}
	if first[0] != tlsHandshake {
		if members && !plain {
			return nil, ErrPlain
		}
		return read, nil
	}
	read.left = maxHandshakeBytes
	secured := tls.Server(read, i.config(read, members))
	if err := secured.HandshakeContext(context.Background()); err != nil {
		if !members && !read.isFromNode && isAlert(err) {
			return nil, ErrUntrusted
		}
		return nil, translateTLSError(err)
	}
	read.left = unlimited
	if members {
		return &tlsConn{Conn: secured}, nil
	}
	return secured, nil // not wrapped, because net/http checks for *tls.Conn
}

// isAlert reports whether the peer aborted the handshake with a TLS alert. OpenSSL sends the alert
// unencrypted when encryption is already required, so it appears here as a local error.
func isAlert(err error) bool {
	input, ok := errors.AsType[*net.OpError](err)
	return ok && (input.Op == "remote error" || input.Op == "local error")
}

// peekedConn is a connection that replays the bytes that Accept has peeked at.
type peekedConn struct {
	net.Conn
	first []byte
	left  int // remaining read limit in bytes, or unlimited
	// isFromNode is the result of wantsNodeCertificate. The handshake sets it.
	isFromNode bool
}

const unlimited = -1

func (u *peekedConn) Read(p []byte) (int, error) {
	if len(u.first) > 0 && len(p) > 0 {
		n := copy(p, u.first)
		u.first = u.first[n:]
		return n, nil
	}
	if u.left == unlimited {
		return u.Conn.Read(p)
	}
	if u.left == 0 {
		return 0, errHandshakeTooLarge
	}
	n, err := u.Conn.Read(p[:min(len(p), u.left)])
	u.left -= n
	return n, err
}

// NetConn returns the wrapped connection.
func (u *peekedConn) NetConn() net.Conn { return u.Conn }

// CloseWrite lets net/http finish sending a response before it closes the connection.
func (u *peekedConn) CloseWrite() error {
	if half, ok := u.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// Dialer opens a connection to a fixed address.
type Dialer = func(context.Context) (net.Conn, error)

// Dial opens an authenticated connection to the member or client node with the certificate name
// name. address is the host:port that dial connects to. Its host name is sent for proxies to route by,
// and has no part in the verification. dial may be called more than once.
//
// If plain is set, Dial falls back to plaintext for a peer that does not support TLS, and skips TLS
// for that address for a while. Nodes with and without the network key can thus work together while
// it is rolled out. A man in the middle can then read all traffic.
func (i *Identity) Dial(ctx context.Context, address, name string, plain bool, dial Dialer) (net.Conn, error) {
	if since, ok := i.plain.Load(address); plain && ok && time.Since(since.(time.Time)) < plainRetryDelay {
		return dial(ctx)
	}
	secured, err := i.dialTLS(ctx, address, name, dial)
	if err == nil {
		i.plain.Delete(address)
		return secured, nil
	}
	if !plain || !errors.Is(err, ErrPlain) {
		return nil, err
	}
	i.plain.Store(address, time.Now())
	return dial(ctx)
}

// ownToken returns the id and the send scopes of the token for which a client node's certificate was issued. It returns ""
// on a member and without a certificate.
func (s *state) ownToken() string {
	if s.ring != nil || s.own == nil {
		return ""
	}
	return tokenOf(s.own.Leaf) + " " + strings.Join(s.own.Leaf.Subject.OrganizationalUnit, " ")
}

// clientCertificateFor returns the certificate to present when a server requests one. A client node
// omits a certificate that would be rejected, so that it can still use its token to get a new one.
func (s *state) clientCertificateFor(request *tls.CertificateRequestInfo, now time.Time) (*tls.Certificate, error) {
	if s.ring == nil && (now.After(s.own.Leaf.NotAfter) || request.SupportsCertificate(s.own) != nil) {
		return new(tls.Certificate), nil
	}
	return s.own, nil
}

// tlsConn is a TLS connection whose Close does not wait the five seconds that crypto/tls allows a
// stalled peer. Its Read translates certificate rejections, which in TLS 1.3 arrive after the
// handshake.
type tlsConn struct {
	*tls.Conn
	onExpired func()                // if not nil, called when the peer rejects this node's certificate as expired
	ownToken  string                // state.ownToken when the connection was dialled
	chains    [][]*x509.Certificate // the verified chains of a dialled connection
}

// ConnectionState includes the chains that this package has verified in place of crypto/tls.
func (q *tlsConn) ConnectionState() tls.ConnectionState {
	state := q.Conn.ConnectionState()
	if q.chains != nil {
		state.VerifiedChains = q.chains
	}
	return state
}

func (q *tlsConn) Read(p []byte) (int, error) {
	n, err := q.Conn.Read(p)
	if q.onExpired != nil && isExpiryAlert(err) {
		q.onExpired()
	}
	return n, translateTLSError(err)
}

func (q *tlsConn) Close() error {
	cut := time.AfterFunc(closeTime, func() { _ = q.NetConn().Close() })
	defer cut.Stop()
	return q.Conn.Close()
}

// translateTLSError translates TLS errors into errors about network keys and tokens. The errors of
// crypto/x509 can quote the certificate of an unverified peer, so their text is dropped.
func translateTLSError(err error) error {
	var (
		unknown x509.UnknownAuthorityError
		name    x509.HostnameError
		invalid x509.CertificateInvalidError
		remote  *net.OpError
	)
	switch {
	case errors.As(err, &unknown):
		if unknown.Cert != nil {
			if id, err := parseKeyID(strings.TrimPrefix(unknown.Cert.Issuer.CommonName, caPrefix)); err == nil {
				return fmt.Errorf("%w: %s; all members need the same key file", ErrOtherKey, id)
			}
		}
		return fmt.Errorf("%w, or none: its certificate is signed by an unknown authority", ErrOtherKey)
	case errors.As(err, &name):
		return errOtherNode
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Errorf("%w: %w", ErrCertificateExpired, invalid) // shows only the current time and a validity date
	case isExpiryAlert(err):
		return fmt.Errorf("%w; the clock of this node shows %s", errOwnExpired, formatTime(time.Now()))
	case errors.As(err, &remote) && remote.Op == "remote error":
		return fmt.Errorf("%w, or does not trust this node's network key; all members need the same key file: %w", ErrOtherKey, err)
	case err != nil && strings.Contains(err.Error(), "x509: "): // crypto/tls keeps only the text of a parse error
		return errBadCertificate
	}
	return err
}

// nodeProtocol is the ALPN value with which a client asks for the node's own certificate under any server name.
// Servers do not select it, because net/http closes a connection with an unknown protocol.
const nodeProtocol = "bucket-relay"

// wantsNodeCertificate reports whether the client is a node or a command, as opposed to a browser or curl.
func wantsNodeCertificate(hello *tls.ClientHelloInfo) bool {
	return hello.ServerName == memberName || slices.Contains(hello.SupportedProtos, nodeProtocol)
}

// routableName returns the host name of an address, by which a proxy can route. It returns "" for an IP address, which
// is not a valid server name (RFC 6066), and for the address of a tunnel.
func routableName(address string) string {
	host := hostOf(address)
	if _, err := netip.ParseAddr(host); err == nil || strings.HasSuffix(host, ".invalid") {
		return ""
	}
	return host
}

// dialTLS connects to the node with the certificate name name. It sends the host of address as the server name, so that
// a proxy can route by it. An enclosed tunnel gets no handshake; see adoptOuter.
func (i *Identity) dialTLS(ctx context.Context, address, name string, dial Dialer) (net.Conn, error) {
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	if IsEnclosed(conn) {
		return i.adoptOuter(conn, name)
	}
	host := routableName(address)
	secured := i.client(conn, cmp.Or(host, name), name)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // no data was sent on it
		return nil, cmp.Or(explainDetour(err, host, name), translateTLSError(err))
	}
	return secured, nil
}

// client returns a connection whose handshake sends serverName, and accepts only the network's certificate for name.
func (i *Identity) client(conn net.Conn, serverName, name string) *tlsConn {
	s := i.state.Load()
	dialed := &tlsConn{ownToken: s.ownToken()}
	config := &tls.Config{
		MinVersion: tls.VersionTLS13,
		ServerName: serverName,
		// crypto/tls can only verify the name that it sends. VerifyConnection takes its place.
		InsecureSkipVerify: true,
		VerifyConnection: func(peer tls.ConnectionState) (err error) {
			dialed.chains, err = s.verifyServer(peer.PeerCertificates, name, i.Now())
			if err != nil {
				return &tls.CertificateVerificationError{UnverifiedCertificates: peer.PeerCertificates, Err: err}
			}
			return nil
		},
	}
	if serverName != name {
		config.NextProtos = []string{nodeProtocol, "http/1.1"} // a web server then shows its certificate instead of an alert
	}
	if s.own != nil {
		config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return s.clientCertificateFor(request, i.Now())
		}
		if name == memberName {
			dialed.onExpired = func() { i.ownCertificateExpired(s.own.Leaf) }
		}
	}
	dialed.Conn = tls.Client(conn, config)
	return dialed
}

// verifyServer verifies that the network's CA has issued a server's certificate for name. certs is not empty, and has
// the leaf first.
func (s *state) verifyServer(certs []*x509.Certificate, name string, now time.Time) ([][]*x509.Certificate, error) {
	if name == "" { // Verify would accept every name
		return nil, errOtherNode
	}
	options := x509.VerifyOptions{DNSName: name, Roots: s.roots, Intermediates: x509.NewCertPool(), CurrentTime: now}
	if name == memberName {
		options.Roots = s.members
	}
	for _, cert := range certs[1:] {
		options.Intermediates.AddCert(cert)
	}
	return certs[0].Verify(options)
}

// IsEnclosed reports whether a dialled connection leads to an inbox of the gateway itself, which expects no handshake.
func IsEnclosed(conn net.Conn) bool {
	_, ok := dial.Unwrap[*dial.Enclosed](conn)
	return ok
}

// adoptOuter takes the place of the handshake on a connection for which IsEnclosed is true. The enclosing connection
// must prove what the handshake would have proved. It ends at a member, so a gateway cannot claim the inbox of a client
// node. After an error the connection is closed.
func (i *Identity) adoptOuter(conn net.Conn, name string) (net.Conn, error) {
	enclosed, _ := dial.Unwrap[*dial.Enclosed](conn)
	if name != memberName || !i.PeerOf(&enclosed.Outer).Member {
		_ = conn.Close() // no data was sent on it
		return nil, errOtherNode
	}
	return &dial.Enclosed{Conn: conn, Outer: enclosed.Outer}, nil
}

// Write implements net.Conn. In a tunnel, it keeps each record small enough for one record of the enclosing connection.
// The pieces have equal sizes, so that no tiny one is left over.
func (q *tlsConn) Write(p []byte) (sent int, _ error) {
	limit := dial.Of(q.Conn).RecordLimit()
	if limit == 0 || len(p) <= limit {
		return q.Conn.Write(p)
	}
	for pieces := (len(p) + limit - 1) / limit; pieces > 0; pieces-- {
		size := (len(p) - sent) / pieces
		n, err := q.Conn.Write(p[sent : sent+size])
		sent += n
		if err != nil {
			return sent, err
		}
	}
	return sent, nil
}
