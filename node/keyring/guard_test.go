package keyring

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// A peer without a network key gets plaintext connections. They must be closed as soon as the rule
// that allows them is removed.
func TestThreatPlainConnectionsEndWithTheirRule(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	go func() { // a server without TLS; ends with the listener
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			first := make([]byte, 1)
			if _, err := io.ReadFull(conn, first); err == nil && first[0] != tlsHandshake {
				_, _ = conn.Write(first)
				_, _ = conn.Read(first) // until the other side closes
			}
			_ = conn.Close()
		}
	}()
	for _, name := range []string{NameOf(""), NameOf(NewClientKey().ID())} {
		g := NewGuard(NewMember(NewRing(newKey()), Hosts{}), Rules{Plain: true}, nil, slog.New(slog.DiscardHandler))
		conn, err := g.DialNamed(t.Context(), ln.Addr().String(), name, func(ctx context.Context) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", ln.Addr().String())
		})
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		if _, err := conn.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		g.SetRules(Rules{})
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("the connection to %s is still open: %v", name, err)
		}
		_ = conn.Close()
	}
}

// listenAs accepts connections for an identity on a new address until the test ends.
func listenAs(t *testing.T, i *Identity) (address string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := i.Listen(ln, false, func() bool { return false }, func(net.Conn, error) {})
	t.Cleanup(func() { _ = l.Close() })
	go func() { // ends with the listener
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { _ = conn.Close() })
		}
	}()
	return ln.Addr().String()
}

// The client node's certificate would otherwise stay valid for up to a month.
func TestThreatRevocationCutsConnectionsToClientNode(t *testing.T) {
	ring := NewRing(newKey())
	client, id := newClient(t, ring)
	address := listenAs(t, client)
	dial := func(ctx context.Context) (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, "tcp", address) }
	other, _ := newClient(t, ring)
	for name, sender := range map[string]*Identity{"a member": NewMember(ring, Hosts{}), "another client node": other} {
		var untrusted atomic.Bool
		g := NewGuard(sender, Rules{}, func(token string) bool {
			return untrusted.Load() && token == client.state.Load().own.Leaf.Subject.SerialNumber
		}, slog.New(slog.DiscardHandler))
		conn, err := g.DialNamed(t.Context(), address, NameOf(id), dial)
		if err != nil {
			t.Fatal(err)
		}
		g.Cut()
		if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil || !g.MayReuse(conn) {
			t.Errorf("%s: the connection ended before the revocation: %v", name, err)
		}
		untrusted.Store(true)
		g.Cut()
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("%s: the connection is still open: %v", name, err)
		}
		if _, err := g.DialNamed(t.Context(), address, NameOf(id), dial); !errors.Is(err, ErrRevoked) {
			t.Errorf("%s: new connection: got %v, want ErrRevoked", name, err)
		}
	}
}

func TestThreatClientNodeWithExpiredTokenIsRejected(t *testing.T) {
	ring, key, client := NewRing(newKey()), NewClientKey(), new(Identity)
	token := Token{Scopes: []string{"collect:c"}, Expires: time.Now().Add(-time.Minute)}
	c, err := ring.Issue(key.Public(), token, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.UseToken(ring.Sign(&token, KeyID{}), key, c); err != nil {
		t.Fatal(err)
	}
	if _, dialled, _ := exchange(t, NewMember(ring, Hosts{}), client, NameOf(key.ID()), false, false); !errors.Is(dialled, ErrCertificateExpired) {
		t.Errorf("dial by a member: got %v, want ErrEnded", dialled)
	}
}

func TestThreatOutsiderPacketIsDropped(t *testing.T) {
	key, from := newKey(), netip.MustParseAddrPort("10.0.0.1:10090")
	g := NewGuard(NewMember(NewRing(key), Hosts{}), Rules{From: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}, nil, slog.New(slog.DiscardHandler))
	packet := []byte("alive n1")
	for name, c := range map[string]struct {
		packet []byte
		ok     bool
	}{
		"sealed by a member":    {NewRing(key).Seal(packet, KeyID{}), true},
		"not encrypted":         {packet, false},
		"sealed by an outsider": {NewRing(newKey()).Seal(packet, KeyID{}), false},
		"empty":                 {nil, false},
	} {
		if plain, ok := g.OpenFrom(c.packet, from); ok != c.ok || ok && !bytes.Equal(plain, packet) {
			t.Errorf("%s: %q, %v", name, plain, ok)
		}
	}
	if sealed := g.SealFor(packet, netip.MustParseAddrPort("10.0.0.2:10090")); bytes.Contains(sealed, packet) {
		t.Errorf("a packet to an unknown peer was not encrypted: %q", sealed)
	}
}

// Raft and gossip keep their connections for hours.
func TestThreatRemovingKeyCutsMemberConnections(t *testing.T) {
	old, next := newKey(), newKey()
	g := NewGuard(NewMember(NewRing(old), Hosts{}), Rules{}, nil, slog.New(slog.DiscardHandler))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := g.ListenMembers(ln)
	defer func() { _ = l.Close() }()
	go func() { // accepted below, or the test fails
		_, _ = NewMember(NewRing(old), Hosts{}).Dial(t.Context(), "", memberName, false, func(ctx context.Context) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", ln.Addr().String())
		})
	}()
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	g.Use(NewRing(next))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the connection is still open: %v", err)
	}
}

// Each connection can produce a different error text, through certificate names, versions or
// protocols.
func TestThreatOutsiderCannotFillLogOrMemory(t *testing.T) {
	var log bytes.Buffer
	g := NewGuard(NewMember(NewRing(newKey()), Hosts{}), Rules{}, nil, slog.New(slog.NewTextHandler(&log, nil)))
	from := &fromHost{host: "10.0.0.1:1"}
	for i := range 3 * maxLogged {
		g.logRejection(from, fmt.Errorf("%d %s", i, strings.Repeat("x", 10_000)))
	}
	if len(g.logged) > maxLogged || log.Len() > 2*maxLogged*maxReason {
		t.Errorf("%d rejections are stored, and the log has %d bytes", len(g.logged), log.Len())
	}
	for refusal := range g.logged { // simulate the passing of the interval
		g.logged[refusal] = time.Now().Add(-logRepeatInterval)
	}
	if g.logRejection(from, ErrPlain); !strings.Contains(log.String(), ErrPlain.Error()) {
		t.Error("rejections are no longer logged after the interval")
	}
	foreign := x509.UnknownAuthorityError{Cert: &x509.Certificate{Issuer: pkix.Name{CommonName: caPrefix + strings.Repeat("x", 10_000)}}}
	if text := translateTLSError(foreign).Error(); len(text) > maxReason {
		t.Errorf("an error quotes an outsider's input: %.300s", text)
	}
}

// corruptingConn corrupts the last byte of every message but the first. The server then fails as it
// does on OpenSSL's unencrypted alerts.
type corruptingConn struct {
	net.Conn
	sent bool
}

func (d *corruptingConn) Write(p []byte) (int, error) {
	if d.sent {
		p = bytes.Clone(p)
		p[len(p)-1]++
	}
	d.sent = true
	return d.Conn.Write(p)
}

// Browsers and curl show the problem to their user. The node's operator needs it in the log.
func TestClientThatDistrustsCertificateIsReported(t *testing.T) {
	node := NewMember(NewRing(newKey()), Hosts{Names: []string{"n1"}})
	for name, wrap := range map[string]func(net.Conn) net.Conn{
		"Go":      func(conn net.Conn) net.Conn { return conn },
		"OpenSSL": func(conn net.Conn) net.Conn { return &corruptingConn{Conn: conn} },
	} {
		left, right := connected(t)
		go func() { // only the server's error matters
			_ = tls.Client(wrap(left), &tls.Config{ServerName: "n1", RootCAs: x509.NewCertPool()}).HandshakeContext(t.Context())
		}()
		if _, err := node.Accept(right, false, false); !errors.Is(err, ErrUntrusted) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// curl closes the connection without an alert if the name does not match.
func TestUnknownHostNameIsLogged(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	g := NewGuard(NewMember(NewRing(newKey()), Hosts{Names: []string{"n1"}}), Rules{}, nil, slog.New(slog.NewTextHandler(&log, nil)))
	public := g.ListenAll(ln)
	defer func() { _ = public.Close() }()
	for _, name := range []string{"n1", "n1.example.com", memberName, "relay.example.com"} {
		left, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = left.Close() })
		go func() { // like curl, do not check the name during the handshake
			_ = tls.Client(left, &tls.Config{ServerName: name, InsecureSkipVerify: true}).HandshakeContext(t.Context())
		}()
		if _, err := public.Accept(); err != nil {
			t.Fatal(err)
		}
		if logged := strings.Contains(log.String(), "http_names"); logged != (name == "relay.example.com") {
			t.Errorf("requested name %s: unexpected log %s", name, log.String())
		}
	}
}

// An operator who copied the wrong key file sees the remedy on both machines.
func TestBothSidesReportDifferentNetworkKey(t *testing.T) {
	one, other := NewMember(NewRing(newKey()), Hosts{}), NewMember(NewRing(newKey()), Hosts{})
	_, dialled, accepted := exchange(t, one, other, memberName, true, false)
	for _, err := range []error{dialled, accepted} {
		if err == nil || !strings.Contains(err.Error(), "same key file") {
			t.Errorf("got %v", err)
		}
	}
}

// A client node knows a sender only by the certificate of the connection. If the old token is revoked,
// it would reject every retry on that connection, and the retries would keep the connection open.
func TestConnectionToAClientNodeEndsWithTheSendersToken(t *testing.T) {
	ring := NewRing(newKey())
	receiver, id := newClient(t, ring)
	address := listenAs(t, receiver)
	sender, key := new(Identity), NewClientKey()
	use := func(token *Token, text string) {
		c, err := ring.Issue(key.Public(), *token, time.Now())
		if _, useErr := sender.UseToken(text, key, c); err != nil || useErr != nil {
			t.Fatal(err, useErr)
		}
	}
	first := &Token{Scopes: []string{"send:a"}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}
	second := &Token{Scopes: []string{"send:*"}, Made: first.Made, Expires: first.Expires}
	text := ring.Sign(first, KeyID{})
	use(first, text)
	g := NewGuard(sender, Rules{}, nil, slog.New(slog.DiscardHandler))
	conn, err := g.DialNamed(t.Context(), address, NameOf(id), func(ctx context.Context) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", address)
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if use(first, text); !g.MayReuse(conn) {
		t.Error("a renewal for the same token ended the connection")
	}
	if use(second, ring.Sign(second, KeyID{})); g.MayReuse(conn) {
		t.Error("the connection is reused with the certificate of the previous token")
	}
}
