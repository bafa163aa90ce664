package keyring

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"
)

// Errors of Accept and Dial.
var (
	// ErrPlain is returned when the other side does not encrypt, and has to.
	ErrPlain = errors.New("it speaks without encryption: give it the network key, or a token and https://")
	// ErrOtherKey is returned when the other side does not believe this one, or the reverse.
	ErrOtherKey = errors.New("it has another network key")
	// ErrNotBelieved is returned when a browser, curl or the like does not know who signed this node's certificate.
	ErrNotBelieved = errors.New("it does not believe this node's certificate: give it what 'bucket-relay key ca' prints, as curl --cacert does")
	// ErrNoKeyThere is returned when a stranger asks for what only members may.
	ErrNoKeyThere = errors.New("it has no network key")
	// ErrRevoked is returned for a client node that got its certificate for a token that was revoked.
	ErrRevoked = errors.New("its token was revoked")
	// ErrEnded is returned for a client node whose certificate is over: its token is, or no member
	// gave it another one for a month.
	ErrEnded = errors.New("its certificate is over, which ends with its token")
)

const (
	tlsHandshake   = 0x16                   // first byte of a TLS connection, of none of ours
	plainRemember  = 30 * time.Second       // before an address that speaks plain is asked for TLS again
	closeTime      = 250 * time.Millisecond // for the last words on a connection that takes nothing
	handshakeBytes = 1
	// maxProof is how much a stranger may send before he has proved himself, in bytes: maxUnproved of
	// them do it at a time. Members need one or two thousand, and some hundred for each more key.
	maxProof = 32 << 10
)

// errLongProof is returned for a handshake of more than maxProof.
var errLongProof = errors.New("its proof is too long")

// config returns what a listener goes by, for all connections to come. members: those without
// the network key are refused.
func (i *Identity) config(members bool) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		s := i.state.Load()
		if members {
			return s.forMembers(tls.RequireAndVerifyClientCert), nil
		}
		if hello.ServerName == memberName || s.ring == nil {
			return s.forMembers(tls.VerifyClientCertIfGiven), nil
		}
		cert := i.certificateFor(hello, s)
		return &tls.Config{MinVersion: tls.VersionTLS12, SessionTicketsDisabled: true, Certificates: []tls.Certificate{*cert}}, nil
	}}
}

// forMembers has no session tickets: a session that goes on would outlive the key it was proved by.
func (s *state) forMembers(auth tls.ClientAuthType) *tls.Config {
	c := &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, ClientCAs: s.roots, ClientAuth: auth,
	}
	if s.own != nil {
		c.Certificates = []tls.Certificate{*s.own}
	}
	if auth == tls.RequireAndVerifyClientCert {
		c.VerifyConnection = func(conn tls.ConnectionState) error {
			if !who(conn.PeerCertificates[0]).Member {
				return ErrNoKeyThere
			}
			return nil
		}
	}
	return c
}

// Accept secures a connection that came in, and blocks until the other side has proved itself or
// the connection's deadline is over. TLS is told from plain by its first byte.
//
// With members, only who has the network key is let in; ErrPlain for a plain connection unless
// plain is set. Without, everybody is, and a plain connection is returned as it is: who asks what
// is looked at for each request. After an error the connection is of no use, and the caller's to close.
func (i *Identity) Accept(conn net.Conn, members, plain bool) (net.Conn, error) {
	first := make([]byte, handshakeBytes)
	if _, err := io.ReadFull(conn, first); err != nil {
		return nil, err
	}
	read := &unread{Conn: conn, first: first, left: unlimited}
	if first[0] != tlsHandshake {
		if members && !plain {
			return nil, ErrPlain
		}
		return read, nil
	}
	read.left = maxProof
	secured := tls.Server(read, i.config(members))
	if err := secured.HandshakeContext(context.Background()); err != nil {
		if !members && secured.ConnectionState().ServerName != memberName && isAlert(err) {
			return nil, ErrNotBelieved
		}
		return nil, explain(err)
	}
	read.left = unlimited
	if members {
		return &quick{secured}, nil
	}
	return secured, nil // as it is: net/http looks for this type
}

// isAlert reports whether the other side ended a handshake by a word of TLS. OpenSSL says it without the
// encryption that is due by then, so that here it is damaged.
func isAlert(err error) bool {
	said, ok := errors.AsType[*net.OpError](err)
	return ok && (said.Op == "remote error" || said.Op == "local error")
}

// unread is a connection of which the first bytes were looked at.
type unread struct {
	net.Conn
	first []byte
	left  int // bytes that it may read, or unlimited
}

const unlimited = -1

func (u *unread) Read(p []byte) (int, error) {
	if len(u.first) > 0 && len(p) > 0 {
		n := copy(p, u.first)
		u.first = u.first[n:]
		return n, nil
	}
	if u.left == unlimited {
		return u.Conn.Read(p)
	}
	if u.left == 0 {
		return 0, errLongProof
	}
	n, err := u.Conn.Read(p[:min(len(p), u.left)])
	u.left -= n
	return n, err
}

// CloseWrite lets net/http send an answer to its end before the connection is closed.
func (u *unread) CloseWrite() error {
	if half, ok := u.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// Dialer opens a connection to a fixed address.
type Dialer = func(context.Context) (net.Conn, error)

// Dial opens a connection to a member, or to the client node that name is of, and proves both
// sides. address is only what to remember it by.
//
// With plain, an address that does not know TLS is spoken to without, and for a while not asked
// again: so nodes with a key and without go on together while the key is being copied to them.
// Whoever sits in between can then read all, too.
func (i *Identity) Dial(ctx context.Context, address, name string, plain bool, dial Dialer) (net.Conn, error) {
	if since, ok := i.plain.Load(address); plain && ok && time.Since(since.(time.Time)) < plainRemember {
		return dial(ctx)
	}
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	s := i.state.Load()
	config := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: s.roots, ServerName: name}
	if name == memberName {
		config.RootCAs = s.members
	}
	if s.own != nil {
		config.GetClientCertificate = s.show
	}
	secured := tls.Client(conn, config)
	if err = secured.HandshakeContext(ctx); err == nil {
		i.plain.Delete(address)
		return &quick{secured}, nil
	}
	_ = conn.Close() // nothing was said on it
	if !speaksPlain(err) {
		return nil, explain(err)
	}
	if !plain {
		return nil, ErrPlain
	}
	i.plain.Store(address, time.Now())
	return dial(ctx)
}

// show returns the certificate for who asks for one. A client node shows none that would be refused:
// with its token alone it can get another.
func (s *state) show(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	if s.ring == nil && (time.Now().After(s.own.Leaf.NotAfter) || asked.SupportsCertificate(s.own) != nil) {
		return new(tls.Certificate), nil
	}
	return s.own, nil
}

// speaksPlain reports whether a handshake failed because the other side knows nothing of TLS: it
// answered something else, or closed at the first byte.
func speaksPlain(err error) bool {
	var other tls.RecordHeaderError
	return errors.As(err, &other) || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}

// quick closes a connection without the five seconds that crypto/tls waits for a peer that takes
// nothing. Its reads tell when the other side refused this one: in TLS 1.3 that comes after the handshake.
type quick struct{ *tls.Conn }

func (q *quick) Read(p []byte) (int, error) {
	n, err := q.Conn.Read(p)
	return n, explain(err)
}

func (q *quick) Close() error {
	cut := time.AfterFunc(closeTime, func() { _ = q.NetConn().Close() })
	defer cut.Stop()
	return q.Conn.Close()
}

// explain turns the words of TLS into those of a network key.
func explain(err error) error {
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
		return fmt.Errorf("%w, or none: nobody here knows who signed its certificate", ErrOtherKey) // whose names may be anything
	case errors.As(err, &name):
		return fmt.Errorf("another node has this address now: %w", err)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Errorf("%w: %w", ErrEnded, err)
	case errors.As(err, &remote) && remote.Op == "remote error":
		return fmt.Errorf("%w, or does not believe this one's; all members need the same key file: %w", ErrOtherKey, err)
	}
	return err
}
