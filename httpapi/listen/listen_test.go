package listen

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestConnectionsAboveTheLimit(t *testing.T) {
	t.Parallel()
	for name, limits := range map[string]Limits{
		"per peer": {ConnsPerPeer: 2},
		"total":    {Conns: 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ln, err := TCP(t.Context(), nil, "127.0.0.1:0", limits)
			if err != nil {
				t.Fatal(err)
			}
			hello := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(204) })
			serve(t, NewServer(hello, limits, nil), ln)
			status := func(c *wiretest.Conn) int {
				c.Send("", "GET / HTTP/1.1", "Host: x")
				resp, body := c.ReadResponse()
				if resp.StatusCode == 503 {
					if p := httpapi.ReadProblem(503, nil, body); p.Code != "busy" {
						t.Errorf("got %s", body)
					}
					if !strings.Contains(string(body), "2 connections ") {
						t.Errorf("the limit is not named: %s", body)
					}
					if !resp.Close || resp.Header.Get("Retry-After") == "" {
						t.Errorf("got headers %v, want Connection: close and Retry-After", resp.Header)
					}
				}
				return resp.StatusCode
			}
			first, second := wiretest.Dial(t, ln.Addr().String()), wiretest.Dial(t, ln.Addr().String())
			if a, b := status(first), status(second); a != 204 || b != 204 {
				t.Fatalf("within the limit: %d, %d", a, b)
			}
			if got := status(wiretest.Dial(t, ln.Addr().String())); got != 503 {
				t.Errorf("above the limit: %d", got)
			}
			if ln.Refused() != 1 {
				t.Errorf("%d refused", ln.Refused())
			}
			if err := first.Close(); err != nil {
				t.Fatal(err)
			}
			nodetest.Eventually(t, "a released slot is reused", func() (bool, string) {
				got := status(wiretest.Dial(t, ln.Addr().String()))
				return got == 204, fmt.Sprint("status ", got)
			})
		})
	}
}

// Go's client treats a response that precedes its request as a transport error, so a sender would
// not see the 503.
func TestRejectionWaitsForTheRequest(t *testing.T) {
	t.Parallel()
	ln, err := TCP(t.Context(), nil, "127.0.0.1:0", Limits{Conns: 1})
	if err != nil {
		t.Fatal(err)
	}
	serve(t, NewServer(http.NotFoundHandler(), Limits{}, nil), ln)
	wiretest.Dial(t, ln.Addr().String()).Send("", "GET / HTTP/1.1", "Host: x")
	nodetest.Eventually(t, "the first connection is accepted", func() (bool, string) {
		ln.mu.Lock()
		defer ln.mu.Unlock()
		return ln.open == 1, fmt.Sprint(ln.open, " connections are open")
	})
	for range 3 {
		c := wiretest.Dial(t, ln.Addr().String())
		if err := c.SetReadDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		if b, err := c.In.ReadByte(); err == nil {
			t.Fatalf("got a response before sending the request, starting with %q", b)
		}
		if err := c.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		c.Send("", "PUT /a HTTP/1.1", "Host: x", "Content-Length: 1000")
		if resp, _ := c.ReadResponse(); resp.StatusCode != 503 {
			t.Fatalf("status %d", resp.StatusCode)
		}
	}
}

func TestListenerCloseWaitsForRejections(t *testing.T) {
	t.Parallel()
	ln, err := TCP(t.Context(), nil, "127.0.0.1:0", Limits{Conns: 1})
	if err != nil {
		t.Fatal(err)
	}
	accepted := make(chan net.Conn, 1)
	ended := make(chan error, 1)
	go func() {
		conn, err := ln.Accept()
		if err != nil {
			t.Error(err)
		}
		accepted <- conn
		_, err = ln.Accept()
		ended <- err
	}()
	wiretest.Dial(t, ln.Addr().String())
	conn := <-accepted
	refused := wiretest.Dial(t, ln.Addr().String())
	if resp, _ := refused.ReadResponse(); resp.StatusCode != 503 {
		t.Errorf("%d", resp.StatusCode)
	}
	if err := ln.Close(); err != nil {
		t.Error(err)
	}
	if err := <-ended; err == nil {
		t.Error("accepted after Close")
	}
	for range 2 { // net/http may close twice; the slot is released once
		_ = conn.Close()
	}
	if ln.open != 0 || len(ln.peers) != 0 || ln.rejecting != 0 {
		t.Errorf("open %d, peers %v, rejecting %d", ln.open, ln.peers, ln.rejecting)
	}
}

func TestListenRejectsInvalidAddress(t *testing.T) {
	t.Parallel()
	if ln, err := TCP(t.Context(), nil, "127.0.0.1:no", Limits{}); err == nil {
		t.Error("listening", ln.Close())
	}
}

func TestSlowHeadersTimeOut(t *testing.T) {
	t.Parallel()
	ln, err := TCP(t.Context(), nil, "127.0.0.1:0", Limits{})
	if err != nil {
		t.Fatal(err)
	}
	srv := NewServer(http.NotFoundHandler(), Limits{ReadHeaderTimeout: 50 * time.Millisecond}, nil)
	serve(t, srv, ln)
	c := wiretest.Dial(t, ln.Addr().String())
	if _, err := c.Write([]byte("PUT /a HTTP/1.1\r\nHost")); err != nil {
		t.Fatal(err)
	}
	rest, err := io.ReadAll(c.In) // until the server closes
	if err != nil && !errors.Is(err, syscall.ECONNRESET) || bytes.HasPrefix(rest, []byte("HTTP/1.1 2")) {
		t.Errorf("got %q, then %v", rest, err)
	}
}

// serve runs srv on ln until the test ends.
func serve(t *testing.T, srv *http.Server, ln net.Listener) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	}()
	t.Cleanup(func() {
		if err := srv.Close(); err != nil {
			t.Error(err)
		}
		<-done
	})
}

// The limit on connections per address must exceed the highest max_conn: an uploader may have that
// many requests in flight, and all users of a proxy share the proxy's address.
func TestPeerLimitExceedsMaxConn(t *testing.T) {
	const maxConn = 1000
	if l := DefaultLimits(); l.ConnsPerPeer < 2*maxConn || l.Conns <= l.ConnsPerPeer || l.MaxHeaderBytes < 64<<10 {
		t.Errorf("limits %+v", l)
	}
}

func TestFullListenerClosesAnIdleConnection(t *testing.T) {
	t.Parallel()
	for _, limits := range []Limits{{ConnsPerPeer: 2}, {Conns: 2}} {
		ln, err := TCP(t.Context(), nil, "127.0.0.1:0", limits)
		if err != nil {
			t.Fatal(err)
		}
		ln.evictAfter = 0
		serve(t, NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }), limits, nil), ln)
		get := func(c *wiretest.Conn) int {
			c.Send("", "GET / HTTP/1.1", "Host: x")
			resp, _ := c.ReadResponse()
			return resp.StatusCode
		}
		busy, idle := wiretest.Dial(t, ln.Addr().String()), wiretest.Dial(t, ln.Addr().String())
		busy.Send("a", "PUT / HTTP/1.1", "Host: x", "Content-Length: 2")
		get(idle)
		nodetest.Eventually(t, "a third connection is accepted", func() (bool, string) {
			status := get(wiretest.Dial(t, ln.Addr().String()))
			return status == http.StatusOK, fmt.Sprint("status ", status)
		})
		if _, err := idle.In.ReadByte(); err == nil {
			t.Errorf("%+v: the idle connection is still open", limits)
		}
		busy.Send("b")
		if resp, _ := busy.ReadResponse(); resp.StatusCode != http.StatusOK {
			t.Errorf("%+v: the busy connection got %d", limits, resp.StatusCode)
		}
	}
}

func TestShutdownWaitsOnlyForRequests(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const handlerTime = 2 * time.Second
		server := NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(handlerTime) }), Limits{}, nil)
		ln := simnet.Listen(t, "127.0.0.1:0")
		go func() { _ = server.Serve(ln) }()
		simnet.Dial(t, ln.Addr().String()) // stays unused
		busy := simnet.Dial(t, ln.Addr().String())
		if _, err := io.WriteString(busy, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(handlerTime / 2)

		began := time.Now()
		if err := server.Shutdown(t.Context()); err != nil || time.Since(began) > handlerTime {
			t.Errorf("the shutdown took %s: %v", time.Since(began), err)
		}
		status := make([]byte, len("HTTP/1.1 200"))
		if _, err := io.ReadFull(busy, status); string(status) != "HTTP/1.1 200" {
			t.Errorf("the request in flight got %q, %v", status, err)
		}
	})
}
