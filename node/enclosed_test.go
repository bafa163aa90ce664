package node

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/tunnel"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// handshakeBytes is more than one small file costs, and less than a TLS handshake.
const handshakeBytes = 4000

// wireBytesTo returns the bytes that the node has exchanged with the inbox of another node, inside any tunnel.
func (r *resident) wireBytesTo(to *resident) (bytes uint64) {
	for _, s := range r.Spools().Spools {
		for _, target := range s.Targets {
			if target.Cluster == to.name {
				bytes += target.WireBytes
			}
		}
	}
	return bytes
}

func TestOnlyTheGatewaysOwnInboxIsReachedWithoutAnInnerHandshake(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub", "other")
		hub, other := w.members[0], w.members[1]
		shop, truck := w.addSiteBehindBalancer("shop", "", hub), w.addSite("truck")
		w.awaitOK(hub, other, shop, truck)
		for _, c := range []struct {
			from, to      *resident
			wantHandshake bool
		}{{shop, hub, false}, {shop, other, true}, {shop, truck, true}, {hub, shop, true}} {
			c.from.send(c.to, "a")
			c.to.await("a")
			c.from.awaitEmptyOutbox()
			if got := c.from.wireBytesTo(c.to); got == 0 || (got > handshakeBytes) != c.wantHandshake {
				t.Errorf("%s to %s: %d bytes, want a handshake: %t", c.from.name, c.to.name, got, c.wantHandshake)
			}
		}
		nodetest.Eventually(t, "the hub's history names the sender", func() (bool, string) {
			page, err := hub.adminClient().HistoryPage(t.Context(), httpapi.HistoryFilter{Match: "hub.a"}, "", 10)
			text := fmt.Sprintf("%+v, %v", page, err)
			return len(page.Deliveries) == 1 && page.Deliveries[0].Sender == "shop" && page.Deliveries[0].SenderVerified, text
		})
	})
}

// caller sends to the inbox of a hub through that hub's gateway. Unlike a site, it never closes a connection by itself.
type caller struct {
	hub     *resident
	inbox   string // host:port
	token   httpapi.Token
	guard   *keyring.Guard
	gateway httpapi.Access
	server  string // host:port of the gateway
}

// newCaller returns a caller whose token lasts for ten minutes. It has no certificate yet.
func newCaller(hub *resident) *caller {
	w := hub.world
	w.t.Helper()
	w.awaitOK(hub)
	c := &caller{hub: hub, token: hub.newToken("send:" + hub.name), server: hub.name + ":" + httpapi.DefaultPort}
	nodetest.Eventually(w.t, "the inbox is listed", func() (bool, string) {
		for _, cluster := range hub.Table().Clusters {
			if cluster.Name == fsm.ClusterName(hub.name) && len(cluster.Collectors) == 1 {
				c.inbox = cluster.Collectors[0].HostPort()
			}
		}
		return c.inbox != "", fmt.Sprint(hub.Table())
	})
	identity, _, err := keyring.FromToken(c.token.Text)
	w.must(err)
	c.guard = keyring.NewGuard(identity, keyring.Rules{}, nil, slog.New(slog.DiscardHandler))
	c.gateway = httpapi.Access{From: w.Host("caller").Machine(), Secure: c.secure, Token: func(string) string { return c.token.Text }}
	return c
}

func (r *resident) newToken(scope string) httpapi.Token {
	r.world.t.Helper()
	token, err := r.adminClient().NewToken(r.world.t.Context(), httpapi.TokenRequest{Valid: "10m", Scopes: []string{scope}})
	r.world.must(err)
	return token
}

func (c *caller) withCertificate() *caller {
	w := c.hub.world
	w.t.Helper()
	key, hub := keyring.NewClientKey(), c.hub.access.Guard()
	token, err := hub.CheckToken(c.token.Text, time.Now())
	w.must(err)
	issued, err := hub.Ring().Issue(key.Public(), token, time.Now())
	w.must(err)
	_, err = c.guard.UseToken(c.token.Text, key, issued)
	w.must(err)
	return c
}

// secure implements httpapi.Access.Secure for connections to members.
func (c *caller) secure(ctx context.Context, address string, open httpapi.Dial) (net.Conn, error) {
	return c.guard.DialNamed(ctx, address, keyring.NameOf(""), func(ctx context.Context) (net.Conn, error) { return open(ctx, address) })
}

// dialInbox connects to the inbox as an uploader does.
func (c *caller) dialInbox() (net.Conn, error) {
	t := c.hub.world.t
	dialer := &tunnel.Dialer{Servers: []string{"https://" + c.server}, Access: c.gateway, Always: true}
	conn, err := c.secure(t.Context(), c.inbox, func(ctx context.Context, address string) (net.Conn, error) {
		return dialer.Dial(ctx, dial.Dialer{From: c.gateway.From, Timeout: time.Second}, address)
	})
	if err == nil {
		t.Cleanup(func() { dial.Abort(conn) })
	}
	return conn, err
}

func (c *caller) mustDialInbox(wantEnclosed bool) net.Conn {
	w := c.hub.world
	w.t.Helper()
	conn, err := c.dialInbox()
	w.must(err)
	if got := keyring.IsEnclosed(conn); got != wantEnclosed {
		w.t.Fatalf("the inner TLS is omitted: %t, want %t", got, wantEnclosed)
	}
	return conn
}

// uploadRequest returns the request for a file that contains its label.
func (c *caller) uploadRequest(token, label string) string {
	return fmt.Sprintf("PUT /%s.%s HTTP/1.1\r\nHost: inbox\r\nAuthorization: Bearer %s\r\nContent-Length: %d\r\n\r\n%s", c.hub.name, label, token, len(label), label)
}

// roundTripRaw writes a request, and returns the response without its body.
func roundTripRaw(conn net.Conn, request string) (*http.Response, error) {
	if _, err := io.WriteString(conn, request); err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return nil, err
	}
	return resp, resp.Body.Close()
}

func (c *caller) mustUpload(conn net.Conn, label string) {
	c.hub.world.t.Helper()
	_, err := roundTripRaw(conn, c.uploadRequest(c.token.Text, label))
	c.hub.world.must(err)
	c.hub.await(label)
}

// watchEnd returns a function that reports whether the peer has closed conn or sent data.
func watchEnd(conn net.Conn) (hasEnded func() bool) {
	ended := make(chan struct{})
	go func() { // ends when the test closes conn
		_, _ = conn.Read(make([]byte, 1))
		close(ended)
	}()
	return func() bool {
		select {
		case <-ended:
			return true
		case <-time.After(time.Second):
			return false
		}
	}
}

func TestThreatEnclosedTunnelEndsWithItsCredentials(t *testing.T) {
	t.Parallel()
	for name, withdraw := range map[string]func(*testing.T, *caller) error{
		"revocation": func(t *testing.T, c *caller) error { return c.hub.adminClient().RevokeToken(t.Context(), c.token.ID) },
		"key removal": func(t *testing.T, c *caller) error {
			written := datadir.WriteSecret(filepath.Join(c.hub.dir, "secret"), keyring.NewKey(time.Now()).Secret())
			_, err := c.hub.reloadWith(t.Context(), httpapi.ReloadRequest{AllowLockout: true})
			return errors.Join(written, err)
		},
		"expiry": func(_ *testing.T, c *caller) error {
			time.Sleep(time.Until(c.token.Expires))
			return nil
		},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			hub := newWorld(t, "hub").members[0]
			c := newCaller(hub).withCertificate()
			time.Sleep(time.Until(c.token.Expires) - 6*time.Second)
			idle, busy := c.mustDialInbox(true), c.mustDialInbox(true)
			c.mustUpload(idle, "before")
			_, err := io.WriteString(busy, strings.TrimSuffix(c.uploadRequest(c.token.Text, "during"), "ing"))
			hub.world.must(err)
			hasIdleEnded, hasBusyEnded := watchEnd(idle), watchEnd(busy)
			if hasIdleEnded() || hasBusyEnded() {
				t.Fatal("a tunnel has ended while its credentials were valid")
			}

			hub.world.must(withdraw(t, c))
			if !hasIdleEnded() || !hasBusyEnded() {
				t.Error("a tunnel has outlived its credentials")
			}
			_, _ = io.WriteString(busy, "ing") // the tunnel is closed
			time.Sleep(time.Second)
			hub.wantEmptyInbox()
			if conn, err := c.dialInbox(); err == nil && keyring.IsEnclosed(conn) { // a token has some leeway, but its certificate has none
				t.Error("the gateway has accepted the certificate again")
			}
		})
	}
}

func TestThreatInboxAuthorizesEachRequestInAnEnclosedTunnel(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		hub := newWorld(t, "hub").members[0]
		c := newCaller(hub).withCertificate()
		for token, want := range map[string]int{hub.newToken("send:other").Text: http.StatusForbidden, "invalid": http.StatusUnauthorized} {
			resp, err := roundTripRaw(c.mustDialInbox(true), c.uploadRequest(token, "a"))
			if err != nil || resp.StatusCode != want {
				t.Errorf("got %+v, %v, want status %d", resp, err, want)
			}
		}
		hub.wantEmptyInbox()
	})
}

func TestThreatHeaderAloneDoesNotOmitTheInnerHandshake(t *testing.T) {
	tier.Quick(t, "Security")
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const offer = "Relay-Encryption: outer\r\n"
		w := newWorld(t, "hub", "other")
		hub := w.members[0]
		certified, tokenOnly := newCaller(hub).withCertificate(), newCaller(hub)
		for name, c := range map[string]struct {
			*caller
			via, query, header string
			wantAccepted       bool
		}{
			"all conditions hold":           {certified, "hub", "", offer, true},
			"no certificate":                {tokenOnly, "hub", "", offer, false},
			"forwarded request":             {certified, "hub", "?local", offer, false},
			"inbox of another member":       {certified, "other", "", offer, false},
			"unknown value":                 {certified, "hub", "", "Relay-Encryption: none\r\n", false},
			"older caller without a header": {certified, "hub", "", "", false},
		} {
			conn, err := c.secure(t.Context(), c.via+":"+httpapi.DefaultPort, dial.Dialer{From: c.gateway.From}.Dial)
			w.must(err)
			resp, err := roundTripRaw(conn, fmt.Sprintf("GET /v1/tunnel/%s%s HTTP/1.1\r\nHost: hub\r\nConnection: Upgrade\r\nUpgrade: bucket-relay-tunnel\r\n"+
				"Authorization: Bearer %s\r\n%s\r\n", c.inbox, c.query, c.token.Text, c.header))
			w.must(err)
			if isAccepted := resp.Header.Get("Relay-Encryption") != ""; resp.StatusCode != http.StatusSwitchingProtocols || isAccepted != c.wantAccepted {
				t.Fatalf("%s: got %+v", name, resp)
			}
			_, err = io.WriteString(conn, c.uploadRequest(c.token.Text, "a"))
			w.must(err)
			if n, _ := conn.Read(make([]byte, 1)); (n > 0) != c.wantAccepted {
				t.Errorf("%s: read %d bytes after a request without a handshake", name, n)
			}
			if c.wantAccepted {
				hub.await("a")
			}
			hub.wantEmptyInbox()
			dial.Abort(conn)
		}
		tokenOnly.mustUpload(tokenOnly.mustDialInbox(false), "b")
	})
}

// selfSigned returns a certificate for a host, and a pool that trusts it.
func (w *world) selfSigned(host string) (tls.Certificate, *x509.CertPool) {
	w.t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	w.must(err)
	template := &x509.Certificate{DNSNames: []string{host}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	w.must(err)
	leaf, err := x509.ParseCertificate(der)
	w.must(err)
	roots := x509.NewCertPool()
	roots.AddCert(leaf)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private, Leaf: leaf}, roots
}

// trustAtGateway makes the caller reach its gateway at a host whose certificate is not the network's.
func (c *caller) trustAtGateway(host string, roots *x509.CertPool) {
	c.server = host + ":" + httpapi.DefaultPort
	c.gateway.Secure = func(ctx context.Context, address string, open httpapi.Dial) (net.Conn, error) {
		conn, err := open(ctx, address)
		if err != nil {
			return nil, err
		}
		secured := tls.Client(conn, &tls.Config{ServerName: host, RootCAs: roots})
		return secured, secured.HandshakeContext(ctx)
	}
}

func TestOperatorsCertificateKeepsTheInnerHandshake(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		c := newCaller(w.members[0]).withCertificate()
		cert, roots := w.selfSigned("hub")
		c.hub.access.Guard().UseCertificate(&cert)
		c.trustAtGateway("hub", roots)
		c.mustUpload(c.mustDialInbox(false), "a")
	})
}

func TestProxyThatEndsTLSKeepsTheInnerHandshake(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "hub")
		c, proxy := newCaller(w.members[0]).withCertificate(), newCaller(w.members[0])
		cert, roots := w.selfSigned("proxy")
		ln, err := w.Host("proxy").Listen(t.Context(), "0.0.0.0:"+httpapi.DefaultPort, 0)
		w.must(err)
		back, err := proxy.secure(t.Context(), proxy.server, dial.Dialer{From: w.Host("proxy").Machine()}.Dial)
		w.must(err)
		var running sync.WaitGroup
		defer running.Wait()
		defer dial.Abort(back)
		defer func() { _ = ln.Close() }()
		running.Go(func() {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			defer dial.Abort(conn)
			front := tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{cert}})
			running.Go(func() { _, _ = io.Copy(back, front) })
			_, _ = io.Copy(front, back)
		})
		c.trustAtGateway("proxy", roots)
		c.mustUpload(c.mustDialInbox(false), "a")
	})
}

// The sender's table still lists a Node.js collector at the address. Its requests would not name the intended inbox.
func TestPlainRequestDoesNotEnterAnEnclosedTunnel(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		hub := newWorld(t, "hub").members[0]
		hub.access.Guard().SetRules(keyring.Rules{Plain: true})
		near, _ := net.Pipe()
		_, err := hub.access.Outgoing().Secure(t.Context(), httpapi.AddressOf(httpapi.Unnamed, "inbox:1"), func(context.Context, string) (net.Conn, error) {
			return &dial.Enclosed{Conn: near}, nil
		})
		if err == nil {
			t.Error("the connection was accepted")
		}
	})
}
