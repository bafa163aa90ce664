package compress

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// echo responds with what the handler sees of a request.
func echo(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	_, _ = fmt.Fprintf(w, "%s tls=%v %s %s", r.Method, r.TLS != nil, r.Header.Get("Authorization"), body)
}

// serve runs echo behind the listener that wrap returns, and returns its address.
func serve(t *testing.T, wrap func(net.Listener) net.Listener) string {
	server := httptest.NewUnstartedServer(http.HandlerFunc(echo))
	server.Listener = wrap(server.Listener)
	server.Start()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func withLimit(limit int) func(net.Listener) net.Listener {
	return func(ln net.Listener) net.Listener { return NewListener(ln, limit, discard) }
}

func mustDial(t *testing.T, address string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// roundTrip sends a request with the token and returns the body of the response.
func roundTrip(conn net.Conn, method, token string) (string, error) {
	_, err := fmt.Fprintf(conn, "%s / HTTP/1.1\r\nHost: x\r\nAuthorization: %s\r\nContent-Length: 4\r\n\r\nbody", method, token)
	if err != nil {
		return "", err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

func TestEveryRequestHasItsOwnTokenAndTheTLSState(t *testing.T) {
	certificates := httptest.NewTLSServer(nil)
	defer certificates.Close()
	address := serve(t, func(ln net.Listener) net.Listener { return withLimit(1)(tls.NewListener(ln, certificates.TLS)) })
	config := certificates.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	config.ServerName = "example.com"
	conn := NewPeer(Always, near, discard).Wrap(tls.Client(mustDial(t, address), config))
	for _, token := range []string{"one", "one", "two", ""} {
		if got, err := roundTrip(conn, "PUT", token); err != nil || got != "PUT tls=true "+token+" body" {
			t.Errorf("with the token %q: got %q, %v", token, got, err)
		}
	}
}

// bytewiseListener returns connections that deliver one byte per read.
type bytewiseListener struct{ net.Listener }

type bytewiseConn struct{ net.Conn }

func (l bytewiseListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return bytewiseConn{conn}, err
}

func (c bytewiseConn) Read(p []byte) (int, error) { return iotest.OneByteReader(c.Conn).Read(p) }

func TestListenerAcceptsBothKindsOfConnection(t *testing.T) {
	address := serve(t, func(ln net.Listener) net.Listener { return withLimit(2)(bytewiseListener{ln}) })
	for _, mode := range []Mode{Always, Never} {
		for _, method := range []string{"PUT", "RELAY-WHO"} { // the second starts like the preface
			got, err := roundTrip(NewPeer(mode, near, discard).Wrap(mustDial(t, address)), method, "t")
			if err != nil || got != method+" tls=false t body" {
				t.Errorf("mode %s: got %q, %v", mode, got, err)
			}
		}
	}
}

func TestOrdinaryServerDeclines(t *testing.T) {
	address, p := serve(t, func(ln net.Listener) net.Listener { return ln }), NewPeer(Always, near, discard)
	conn := p.Wrap(mustDial(t, address))
	var err error
	for err == nil { // a client that keeps writing learns the reason too
		_, err = conn.Write(randomBytes(maxFrame))
	}
	if !errors.Is(err, ErrDeclined) || p.Wanted() {
		t.Errorf("got %v, and Wanted is %v; want ErrDeclined and false", err, p.Wanted())
	}
}

func TestLostReplyIsNotADecline(t *testing.T) {
	client, server := net.Pipe()
	go func() {
		_, _ = server.Read(make([]byte, 1000))
		_ = server.Close()
	}()
	if _, err := roundTrip(NewPeer(Always, near, discard).Wrap(client), "PUT", "t"); err == nil || errors.Is(err, ErrDeclined) {
		t.Errorf("got %v, but the server may have processed the request", err)
	}
}

func TestListenerLimitsCompressedConnections(t *testing.T) {
	address := serve(t, withLimit(1))
	connect := func(p *Peer) (net.Conn, error) {
		conn := p.Wrap(mustDial(t, address))
		got, err := roundTrip(conn, "PUT", "t")
		if err == nil && !strings.HasSuffix(got, "body") {
			t.Errorf("got %q", got)
		}
		return conn, err
	}
	first, err := connect(NewPeer(Always, near, discard))
	if err != nil {
		t.Fatal(err)
	}
	second := NewPeer(Always, near, discard)
	if _, err := connect(second); !errors.Is(err, ErrDeclined) {
		t.Fatalf("second connection: got %v, want ErrDeclined", err)
	}
	if _, err := connect(second); err != nil {
		t.Fatalf("ordinary connection: %v", err)
	}
	_ = first.Close()
	nodetest.Eventually(t, "a free slot", func() (bool, string) {
		_, err := connect(NewPeer(Always, near, discard))
		return err == nil, fmt.Sprint(err)
	})
}
