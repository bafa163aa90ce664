package transfer

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

const testID = "3f0c8a52-0a1b-4c3d-8e4f-5a6b7c8d9e0f.00c0ffee00c0ffee.2a"

// offerOf returns an offer of content under name.
func offerOf(name string, content []byte) link.Offer {
	digest := spool.Digest(sha256.Sum256(content))
	return link.Offer{Arrival: spool.Arrival{Key: testID, Name: name, Size: int64(len(content)), Digest: &digest}, Body: bytes.NewReader(content)}
}

// bytesOf returns n bytes that are not all the same.
func bytesOf(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i >> 8 * 7)
	}
	return b
}

// receiptOf returns the correct receipt for an offer.
func receiptOf(o link.Offer) spool.Receipt {
	return spool.Receipt{
		ID: o.Key, Name: o.Name, PublishedAs: o.Name, Size: o.Size, SHA256: *o.Digest, Collector: "c1", Durability: DurabilityGroup,
	}
}

func mustJSON(t *testing.T, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// newTestClient returns a client on the test's machine. It is closed when the test ends.
func newTestClient(t *testing.T) *Client { return newClientWith(t, ClientConfig{}) }

// newClientWith is newTestClient with a configuration.
func newClientWith(t *testing.T, cfg ClientConfig) *Client {
	cfg.Access.From = simnet.Machine(t)
	c := NewClient(cfg)
	t.Cleanup(c.Close)
	return c
}

// serveFunc starts a server with the handler h.
func serveFunc(t *testing.T, h http.HandlerFunc) link.Endpoint {
	t.Helper()
	return link.Endpoint{Address: simnet.Serve(t, h).Listener.Addr().String()}
}

// respondingWith starts a server that reads the whole body and sends a fixed response.
func respondingWith(t *testing.T, status int, header map[string]string, body []byte) link.Endpoint {
	t.Helper()
	return serveFunc(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		for k, v := range header {
			w.Header().Set(k, v)
		}
		w.WriteHeader(status)
		_, _ = w.Write(body)
	})
}

// rawServer is a TCP server that passes each connection to the next of its scripts. The last script
// serves all further connections. A connection is closed when its script returns.
type rawServer struct {
	ln      net.Listener
	wg      sync.WaitGroup
	mu      sync.Mutex
	conns   []net.Conn
	scripts []func(c *rawConn)
}

// rawConn is a connection with a buffered reader.
type rawConn struct {
	net.Conn
	br *bufio.Reader
}

func newRawServer(t *testing.T, scripts ...func(c *rawConn)) *rawServer {
	t.Helper()
	w := &rawServer{ln: simnet.Listen(t, "127.0.0.1:0"), scripts: scripts}
	w.wg.Go(w.acceptLoop)
	t.Cleanup(w.close)
	return w
}

func (w *rawServer) endpoint() link.Endpoint { return link.Endpoint{Address: w.ln.Addr().String()} }

func (w *rawServer) acceptLoop() {
	for {
		conn, err := w.ln.Accept()
		if err != nil {
			return
		}
		w.mu.Lock()
		script := w.scripts[min(len(w.conns), len(w.scripts)-1)]
		w.conns = append(w.conns, conn)
		w.mu.Unlock()
		w.wg.Go(func() {
			defer func() { _ = conn.Close() }()
			script(&rawConn{conn, bufio.NewReader(conn)})
		})
	}
}

// accepted returns the number of connections so far.
func (w *rawServer) accepted() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.conns)
}

// wantAccepted checks the number of connections so far.
func (w *rawServer) wantAccepted(t *testing.T, want int) {
	t.Helper()
	if n := w.accepted(); n != want {
		t.Errorf("%d connections, want %d", n, want)
	}
}

func (w *rawServer) close() {
	_ = w.ln.Close()
	w.mu.Lock()
	for _, c := range w.conns {
		_ = c.Close()
	}
	w.mu.Unlock()
	w.wg.Wait()
}

// readHead reads a request up to its body.
func (c *rawConn) readHead() (*http.Request, error) { return http.ReadRequest(c.br) }

// readWhole reads a request with its body.
func (c *rawConn) readWhole() error {
	r, err := c.readHead()
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, r.Body)
	return err
}

// respond writes a response with the status and body.
func (c *rawConn) respond(status int, body []byte) {
	_, _ = fmt.Fprintf(c, "HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s", status, len(body), body)
}

// untilClosed discards input until the client closes the connection.
func (c *rawConn) untilClosed() { _, _ = io.Copy(io.Discard, c.br) }

// reset closes the connection with a TCP reset.
func (c *rawConn) reset() {
	_ = c.Conn.(dial.Socket).SetLinger(0)
	_ = c.Close()
}

// wantLinkError checks the outcome and code of an error.
func wantLinkError(t *testing.T, err error, outcome link.Outcome, code string) {
	t.Helper()
	_ = mustLinkError(t, err, outcome, code)
}

// mustLinkError is like wantLinkError and also returns the error.
func mustLinkError(t *testing.T, err error, outcome link.Outcome, code string) *link.Error {
	t.Helper()
	e := asLinkError(t, err)
	if e.Outcome != outcome || e.Code != code {
		t.Fatalf("got outcome %v, code %q (%v), want %v, %q", e.Outcome, e.Code, e, outcome, code)
	}
	return e
}

func asLinkError(t *testing.T, err error) *link.Error {
	t.Helper()
	e, ok := errors.AsType[*link.Error](err)
	if !ok {
		t.Fatalf("got error %v (%T), want a *link.Error", err, err)
	}
	return e
}

// within fails the test if f does not return within d.
func within(t *testing.T, d time.Duration, f func()) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-time.After(d):
		t.Fatalf("still running after %v", d)
	}
}

// wantElapsed checks the simulated time that has passed since start.
func wantElapsed(t *testing.T, start time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(start); got != want {
		t.Errorf("%v have passed, want %v", got, want)
	}
}

// closedEndpoint returns the address of a listener that has just been closed.
func closedEndpoint(t *testing.T) link.Endpoint {
	t.Helper()
	w := newRawServer(t, func(*rawConn) {})
	w.close()
	return w.endpoint()
}
