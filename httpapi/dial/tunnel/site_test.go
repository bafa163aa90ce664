package tunnel

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// fakeGateway parks the connections of a site in a lot, without TLS.
type fakeGateway struct {
	lot
	idleTimeout time.Duration // of a proxy in front of the gateway; 0 for none
	dials       atomic.Int32
}

// handshakeTime is how long a connection to a fakeGateway takes to open.
const handshakeTime = 2 * time.Second

func (g *fakeGateway) dial(context.Context, dial.Dialer, string) (net.Conn, error) {
	g.dials.Add(1)
	time.Sleep(handshakeTime)
	site, gateway := net.Pipe()
	go func() {
		if _, err := http.ReadRequest(bufio.NewReader(gateway)); err != nil {
			return
		}
		_, _ = io.WriteString(gateway, "HTTP/1.1 101 Switching Protocols\r\n\r\n")
		parkConn(&g.lot, impatientConn{gateway, g.idleTimeout})
	}()
	return site, nil
}

// impatientConn fails a read that waits for longer than a timeout.
type impatientConn struct {
	net.Conn
	timeout time.Duration // 0 for none
}

func (c impatientConn) Read(p []byte) (int, error) {
	if c.timeout > 0 {
		defer time.AfterFunc(c.timeout, func() { _ = c.Close() }).Stop()
	}
	return c.Conn.Read(p)
}

// runSite runs a site whose only server is g, until the test ends.
func runSite(t *testing.T, g *fakeGateway, cfg SiteConfig) *Site {
	cfg.Servers = []string{"https://gateway.test:10088"}
	cfg.Access = httpapi.Access{Route: g.dial, Secure: func(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
		return dial(ctx, address)
	}}
	s := NewSite(cfg)
	var running sync.WaitGroup
	running.Go(func() { s.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return s
}

// The senders of a returning site all connect at the same time.
func TestSiteParksExtraConnectionsForWaitingCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g fakeGateway
		var collectors Endpoints
		runSite(t, &g, SiteConfig{Interval: time.Minute, Endpoints: &collectors})
		ln := collectors.Listen("c1")
		time.Sleep(2 * handshakeTime)
		began := time.Now()
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() { _, _ = ln.Accept() }) // the site closes the connection when it stops
			callers.Go(func() {
				if _, err := g.connect(t.Context(), "site", "c1", 0); err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()
		took := time.Since(began)
		if t.Logf("eight callers took %v", took); took > 3*handshakeTime {
			t.Error("the callers have waited for one connection after another")
		}
	})
}

func TestSiteDialsOnlyAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g fakeGateway
		end, resumed := time.Now().Add(time.Hour), make(chan struct{})
		s := runSite(t, &g, SiteConfig{Interval: time.Minute, Resumed: func() <-chan struct{} { return resumed }, Outage: func() error {
			if time.Now().Before(end) {
				return httpapi.ErrNoToken
			}
			return nil
		}})
		time.Sleep(time.Until(end) - time.Nanosecond)
		if state := s.States()[0]; g.dials.Load() > 0 || s.IsOpen(state.Server) || !errors.Is(state.Err, httpapi.ErrNoToken) ||
			!strings.HasPrefix(state.Cause(), "no server is usable: ") {
			t.Errorf("%d connections during the outage, and the state %v", g.dials.Load(), state.Err)
		}
		time.Sleep(time.Nanosecond)
		resumed <- struct{}{}
		time.Sleep(handshakeTime)
		if synctest.Wait(); !s.IsOpen("https://gateway.test:10088") {
			t.Errorf("after the outage: %v", s.States())
		}
	})
}

func TestSitePingsAtTheSharedKeepAliveInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var shared dial.KeepAlive
		g := fakeGateway{idleTimeout: 50 * time.Second}
		runSite(t, &g, SiteConfig{Interval: time.Minute, KeepAlive: &shared})
		time.Sleep(time.Hour)
		if g.dials.Load() != 3 || shared.Interval(time.Minute) != 25*time.Second {
			t.Errorf("%d connections and the interval %v, want 3 and 25s", g.dials.Load(), shared.Interval(time.Minute))
		}
	})
}

// switchingSelector selects one gateway until it is closed, and another one afterwards.
type switchingSelector chan struct{}

func (switchingSelector) Record(string, error) {}

func (s switchingSelector) Selected() ([]string, <-chan struct{}) {
	select {
	case <-s:
		return []string{"https://new.test"}, nil
	default:
		return []string{"https://old.test"}, s
	}
}

func TestChangeOfGatewayLeavesNoGapAndKeepsTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g fakeGateway
		var collectors Endpoints
		selector := make(switchingSelector)
		s := runSite(t, &g, SiteConfig{Interval: time.Minute, Endpoints: &collectors, Selector: selector})
		ln := collectors.Listen("c1")
		time.Sleep(2 * handshakeTime)
		var caller sync.WaitGroup
		caller.Go(func() { _, _ = g.connect(t.Context(), "site", "c1", 0) }) // Accept shows the result
		transfer, err := ln.Accept()
		if caller.Wait(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * handshakeTime)

		close(selector)
		if time.Sleep(handshakeTime / 2); !s.IsOpen("https://old.test") {
			t.Error("the old tunnel closed before the new one opened")
		}
		if time.Sleep(handshakeTime); len(s.States()) != 1 || !s.IsOpen("https://new.test") {
			t.Errorf("tunnels: %v", s.States())
		}
		if _, err := transfer.Write([]byte("x")); err != nil {
			t.Errorf("the transfer was ended: %v", err)
		}
	})
}
