package keyring

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

func TestThreatErrorsOmitTextOfUnverifiedCertificate(t *testing.T) {
	const untrusted = "untrusted"
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	member := NewMember(NewRing(newKey()), Hosts{})
	for name, c := range map[string]struct {
		edit func(*x509.Certificate)
		want error
	}{
		"other name":        {func(c *x509.Certificate) { c.DNSNames = []string{untrusted + clientName} }, errOtherNode},
		"name of a host":    {func(c *x509.Certificate) { c.DNSNames = []string{untrusted + ".example"} }, errOtherNode},
		"foreign authority": {func(c *x509.Certificate) { c.Subject.CommonName = untrusted }, ErrForeignTLS},
		"unknown authority": {func(*x509.Certificate) {}, ErrOtherKey},
		"expired":           {func(c *x509.Certificate) { c.NotAfter = validFrom.Add(time.Hour) }, ErrCertificateExpired},
		"malformed":         {func(c *x509.Certificate) { c.URIs = []*url.URL{{Scheme: "x", Host: untrusted + ".."}} }, errBadCertificate},
	} {
		t.Run(name, func(t *testing.T) {
			template := &x509.Certificate{Subject: pkix.Name{CommonName: caPrefix + untrusted}, DNSNames: []string{memberName}, NotBefore: validFrom, NotAfter: validUntil}
			c.edit(template)
			raw, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
			if err != nil {
				t.Fatal(err)
			}
			ln, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{raw}, PrivateKey: key}}})
			if err != nil {
				t.Fatal(err)
			}
			done := make(chan struct{})
			defer func() { _ = ln.Close(); <-done }()
			go func() {
				defer close(done)
				if conn, err := ln.Accept(); err == nil {
					_ = conn.(*tls.Conn).HandshakeContext(t.Context()) // the client aborts it
					_ = conn.Close()
				}
			}()

			address := ln.Addr().String()
			_, err = member.Dial(t.Context(), address, memberName, false, func(ctx context.Context) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", address)
			})
			if !errors.Is(err, c.want) || strings.Contains(err.Error(), untrusted) {
				t.Errorf("Dial returned %v, want %v without text from the certificate", err, c.want)
			}
		})
	}
}

const hubName, hubAddress = "relay.example.com", "relay.example.com:443"

// dialServed dials a server that calls serve for each connection. It returns the verified peer.
func dialServed(t *testing.T, from *Identity, address, name string, serve func(net.Conn)) (Peer, error) {
	t.Helper()
	var serving sync.WaitGroup
	defer serving.Wait()
	conn, err := from.Dial(t.Context(), address, name, false, func(context.Context) (net.Conn, error) {
		serving.Wait()
		left, right := connected(t)
		serving.Go(func() {
			serve(right)
			_ = right.Close()
		})
		return left, nil
	})
	if err != nil {
		return Peer{}, err
	}
	state := conn.(*tlsConn).ConnectionState()
	return from.PeerOf(&state), nil
}

// presenting returns a server that selects a certificate by the server name. It hangs up if there is none.
func presenting(choose func(serverName string) *tls.Certificate) func(net.Conn) {
	return func(conn net.Conn) {
		_ = tls.Server(conn, &tls.Config{GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if cert := choose(hello.ServerName); cert != nil {
				return cert, nil
			}
			return nil, conn.Close()
		}}).Handshake()
	}
}

func always(cert *tls.Certificate) func(net.Conn) {
	return presenting(func(string) *tls.Certificate { return cert })
}

// operatorCertificate returns a certificate for hubName that no network has issued.
func operatorCertificate() *tls.Certificate {
	key := NewClientKey().private
	template := &x509.Certificate{Subject: pkix.Name{CommonName: hubName}, DNSNames: []string{hubName}, NotBefore: validFrom, NotAfter: validUntil}
	cert := mustSign(template, template, &key.PublicKey, key)
	return &tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}
}

func issueFor(r *Ring, name string) *tls.Certificate {
	return r.issue(leaf{names: []string{name}, from: validFrom, until: validUntil})
}

func TestDialSendsTheHostName(t *testing.T) {
	ring := NewRing(newKey())
	hub := NewMember(ring, Hosts{})
	hub.UseCertificate(operatorCertificate())
	site, id := newClient(t, ring)
	for _, c := range []struct {
		to                  *Identity
		node, address, want string
	}{
		{hub, "", hubAddress, hubName},
		{hub, "", "other.example.com.:443", "other.example.com"},
		{hub, "", "192.0.2.1:443", memberName},
		{hub, "", "[fe80::1%eth0]:443", memberName},
		{site, id, "shop.example.com:443", "shop.example.com"},
		{site, id, id + ".tunnel.invalid:1", NameOf(id)},
	} {
		var seen tls.ConnectionState
		peer, err := dialServed(t, site, c.address, NameOf(c.node), func(conn net.Conn) {
			if secured, err := c.to.Accept(conn, false, false); err == nil {
				seen = secured.(*tls.Conn).ConnectionState()
			}
		})
		if err != nil || peer != (Peer{Member: c.node == "", Client: c.node}) {
			t.Errorf("%s: dialled %+v, %v", c.address, peer, err)
		}
		if caller := c.to.PeerOf(&seen); seen.ServerName != c.want || caller.Client != id {
			t.Errorf("%s: the server saw the name %q from %+v", c.address, seen.ServerName, caller)
		}
	}
}

func TestThreatDialByHostNameRejectsAllButMembers(t *testing.T) {
	ring := NewRing(newKey())
	site, _ := newClient(t, ring)
	behindHeader := func(header string) func(net.Conn) {
		return func(conn net.Conn) {
			_, err := NewMember(ring, Hosts{}).Accept(&peekedConn{Conn: conn, first: []byte(header), left: unlimited}, false, true)
			if !errors.Is(err, ErrProxyHeader) {
				t.Errorf("Accept returned %v", err)
			}
		}
	}
	for name, c := range map[string]struct {
		serve func(net.Conn)
		want  error
	}{
		"another network":          {always(issueFor(NewRing(newKey()), memberName)), ErrOtherKey},
		"a site":                   {always(site.state.Load().own), errOtherNode},
		"certificate for browsers": {always(issueFor(ring, hubName)), errOtherNode},
		"proxy that ends TLS":      {always(operatorCertificate()), ErrForeignTLS},
		"proxy with only TLS 1.2":  {func(conn net.Conn) { _ = tls.Server(conn, &tls.Config{MaxVersion: tls.VersionTLS12}).Handshake() }, ErrForeignTLS},
		"proxy without a route":    {always(nil), ErrHungUp},
		"PROXY version 1":          {behindHeader("PROXY TCP4 192.0.2.1 192.0.2.2 1 443\r\n"), ErrProxyHeader},
		"PROXY version 2":          {behindHeader("\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00"), ErrProxyHeader},
		"plain HTTP": {func(conn net.Conn) {
			_, _ = io.WriteString(conn, "HTTP/1.1 400 Bad Request\r\n\r\n")
			_, _ = io.Copy(io.Discard, conn)
		}, ErrPlain},
	} {
		if _, err := dialServed(t, site, hubAddress, memberName, c.serve); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
	if _, err := dialServed(t, site, hubAddress, "", always(site.state.Load().own)); err == nil {
		t.Error("the empty name matches a certificate")
	}
}

func TestHostNameFromANodeIsNotLogged(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	g := NewGuard(NewMember(NewRing(newKey()), Hosts{}), Rules{}, nil, slog.New(slog.NewTextHandler(&log, nil)))
	public := g.ListenAll(ln)
	defer func() { _ = public.Close() }()
	conn, err := g.DialMember(t.Context(), hubAddress, func(context.Context) (net.Conn, error) { return net.Dial("tcp", ln.Addr().String()) })
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := public.Accept(); err != nil || strings.Contains(log.String(), "http_names") {
		t.Errorf("%v, with the log %s", err, &log)
	}
}

// dialOver returns a Dialer that returns conn.
func dialOver(conn net.Conn) Dialer {
	return func(context.Context) (net.Conn, error) { return conn, nil }
}

// outerState returns the state of a connection from one node to another, which has the certificate name name.
func outerState(t *testing.T, from, to *Identity, name string) tls.ConnectionState {
	t.Helper()
	address := listenAs(t, to)
	conn, err := from.Dial(t.Context(), address, name, false, func(ctx context.Context) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", address)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn.(dial.Secured).ConnectionState()
}

func TestThreatOuterConnectionStandsOnlyForAMember(t *testing.T) {
	ring := NewRing(newKey())
	site, _ := newClient(t, ring)
	neighbor, neighborID := newClient(t, ring)
	stranger := NewMember(NewRing(newKey()), Hosts{})
	toMember := outerState(t, site, NewMember(ring, Hosts{}), memberName)
	for name, c := range map[string]struct {
		outer  tls.ConnectionState
		wanted string
		err    error
	}{
		"a member for its own inbox":  {toMember, memberName, nil},
		"a member for a site's inbox": {toMember, NameOf(neighborID), errOtherNode},
		"a site":                      {outerState(t, site, neighbor, NameOf(neighborID)), memberName, errOtherNode},
		"a member of another network": {outerState(t, stranger, stranger, memberName), memberName, errOtherNode},
		"no verified certificate":     {tls.ConnectionState{PeerCertificates: toMember.PeerCertificates}, memberName, errOtherNode},
	} {
		near, far := net.Pipe()
		conn, err := site.Dial(t.Context(), "inbox:1", c.wanted, false, dialOver(&dial.Enclosed{Conn: near, Outer: c.outer}))
		if !errors.Is(err, c.err) {
			t.Fatalf("%s: got %v, want %v", name, err, c.err)
		}
		if err == nil {
			_ = conn.Close()
		}
		if sent, _ := io.ReadAll(far); len(sent) > 0 {
			t.Errorf("%s: sent %q", name, sent)
		}
	}
}

func TestThreatRemovingKeyCutsAnEnclosedTunnel(t *testing.T) {
	ring := NewRing(newKey())
	g := NewGuard(NewMember(ring, Hosts{}), Rules{}, nil, slog.New(slog.DiscardHandler))
	near, far := net.Pipe()
	conn, err := g.DialNamed(t.Context(), "inbox:1", memberName, dialOver(&dial.Enclosed{Conn: near, Outer: outerState(t, g.Identity, g.Identity, memberName)}))
	if err != nil || !g.MayReuse(conn) {
		t.Fatalf("the connection is not usable: %v", err)
	}
	g.Use(NewRing(newKey()))
	if _, err := far.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want the end of the connection", err)
	}
}

// recordingConn records the size of each write.
type recordingConn struct {
	net.Conn
	writes []int
}

func (c *recordingConn) Write(p []byte) (int, error) {
	c.writes = append(c.writes, len(p))
	return c.Conn.Write(p)
}

func (c *recordingConn) NetConn() net.Conn { return c.Conn }

func TestInnerRecordFitsOneOuterRecord(t *testing.T) {
	member := NewMember(NewRing(newKey()), Hosts{})
	near, far := connected(t)
	data := make([]byte, 256<<10) // crypto/tls starts with small records
	_, _ = rand.Read(data)
	received := make(chan []byte, 1)
	go func() {
		defer close(received)
		if conn, err := member.Accept(far, true, false); err == nil {
			all, _ := io.ReadAll(conn)
			received <- all
		}
	}()
	outer := &recordingConn{Conn: near}
	conn, err := member.Dial(t.Context(), "inbox:1", memberName, false, dialOver(dial.Through(outer, dial.Relay{Address: "inbox:1", Reports: true})))
	if err != nil {
		t.Fatal(err)
	}
	if n, err := conn.Write(data); n != len(data) || err != nil {
		t.Fatalf("wrote %d bytes, %v", n, err)
	}
	if largest := slices.Max(outer.writes); largest > 16<<10 {
		t.Errorf("a record has %d bytes", largest)
	}
	if err := near.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(<-received, data) {
		t.Error("the data has changed")
	}
}
