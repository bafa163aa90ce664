package tunnel

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// relayed returns the caller's end of a new relay to target.
func relayed(target net.Conn) net.Conn {
	caller, middle := net.Pipe()
	go serve(middle, target)
	return newStream(caller, dial.Relay{Address: "relayed:1"}).timing
}

// The sender has written everything, and the data drains slowly behind a gateway.
func TestProgressAtTheFarEndRestartsTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 5 * time.Second
		toCollector, collector := net.Pipe()
		toSite, link := net.Pipe()
		fromLink, site := net.Pipe()
		go serve(site, toCollector)
		go func() { _, _ = io.Copy(link, fromLink) }()
		go func() { _, _ = io.Copy(io.Discard, collector) }()
		conn := relayed(newStream(toSite, dial.Relay{Address: "site:1"}).timing)
		go func() { _, _ = io.Copy(io.Discard, conn) }()
		go func() { _, _ = conn.Write([]byte{tlsHandshake, 1, 2, 3, 4, 5, 6, 7, 8, 9}) }()
		buffered, start := make([]byte, 10), time.Now()
		if _, err := io.ReadFull(link, buffered); err != nil {
			t.Fatal(err)
		}
		for i := range buffered {
			time.Sleep(timeout / 2)
			if dial.Of(conn).Remaining(timeout, start) <= 0 {
				t.Fatalf("the timeout expired after %d bytes had arrived", i)
			}
			if _, err := fromLink.Write(buffered[i : i+1]); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2 * timeout)
		if left := dial.Of(conn).Remaining(timeout, start); left > 0 {
			t.Errorf("%v remain although nothing arrives", left)
		}
		if err := errors.Join(conn.Close(), fromLink.Close(), link.Close()); err != nil {
			t.Error(err)
		}
		time.Sleep(2 * linger)
	})
}

func TestPlainRequestDoesNotReachTheCollector(t *testing.T) {
	target, collector := net.Pipe()
	conn := relayed(target)
	if _, err := io.WriteString(conn, "PUT /a HTTP/1.1\r\n"); err != nil {
		t.Fatal(err)
	}
	if n, err := collector.Read(make([]byte, 100)); n > 0 || err == nil {
		t.Fatalf("the collector has read %d bytes, %v", n, err)
	}
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, errClosedEarly) {
		t.Errorf("the caller has read %v", err)
	}
}

func TestEndpointHasNoIPAddress(t *testing.T) {
	var e Endpoints
	ln := e.Listen("c1")
	go func() { _, _ = e.connect("c1") }()
	conn, err := ln.Accept()
	if err != nil || conn.RemoteAddr().String() != "tunnel" {
		t.Fatalf("accepted %v, %v", conn, err)
	}
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := e.connect("c1"); !errors.Is(err, errNoEndpoint) {
		t.Errorf("after Close: %v", err)
	}
}

// park parks a connection as Gateway.Park does, and returns the site's end.
func park(l *lot) net.Conn {
	site, gateway := net.Pipe()
	parkConn(l, gateway)
	return site
}

func parkConn(l *lot, gateway net.Conn) {
	p := newParked(gateway, origin{node: "site"})
	l.add(p)
	go func() {
		answer := p.answerPings(time.Minute)
		l.remove(p)
		p.answer <- answer
	}()
}

// confirm answers the next request on a parked connection.
func confirm(t *testing.T, site net.Conn) connectRequest {
	request, err := (&parking{conn: site, interval: time.Minute, resumed: func() <-chan struct{} { return nil }}).await(t.Context())
	if err == nil {
		_, err = site.Write([]byte{msgYes})
	}
	if err != nil {
		t.Error(err)
	}
	return request
}

func TestGatewaySkipsADeadConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l lot
		go confirm(t, park(&l))
		go func(dead net.Conn) { _, _ = io.Copy(io.Discard, dead) }(park(&l))
		if _, err := l.connect(t.Context(), "site", "c1", 0); err != nil {
			t.Error(err)
		}
		if _, err := l.connect(t.Context(), "site", "c1", 0); !errors.Is(err, errNotParked) || len(l.list("").Sites) > 0 {
			t.Errorf("without a replacement: %v, %v", err, l.list(""))
		}
	})
}

func TestCallersWaitForTheNextConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l lot
		var callers sync.WaitGroup
		first := park(&l)
		for range 3 {
			callers.Go(func() {
				if _, err := l.connect(t.Context(), "site", "c1", 0); err != nil {
					t.Error(err)
				}
			})
		}
		confirm(t, first)
		synctest.Wait()
		for _, waiting := range []int{1, 0} {
			if got := confirm(t, park(&l)); got != (connectRequest{"c1", waiting}) {
				t.Errorf("got %+v, want %d waiting callers", got, waiting)
			}
			synctest.Wait()
		}
		callers.Wait()
	})
}

// A proxy acknowledges every ping, so a second ping would hide that the first one has no response.
func TestSiteSendsOnePingToASilentGateway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site, gateway := net.Pipe()
		go func() {
			if pings, _ := io.ReadAll(gateway); len(pings) != 1 {
				t.Errorf("the site sent %q", pings)
			}
		}()
		_, err := (&parking{conn: site, interval: time.Second, resumed: func() <-chan struct{} { return nil }}).await(t.Context())
		if !errors.Is(err, errSilent) {
			t.Error(err)
		}
	})
}

func TestBudgetLimitsEachHostAndTheTotal(t *testing.T) {
	b := budget{total: 2, perHost: 1}
	release, err := b.acquire("10.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		address string
		want    error
	}{{"10.0.0.1:2", httpapi.ErrBusy}, {"10.0.0.2:1", nil}, {"10.0.0.3:1", httpapi.ErrBusy}} {
		if _, err := b.acquire(c.address); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", c.address, err)
		}
	}
	release()
	if _, err := b.acquire("10.0.0.1:3"); err != nil {
		t.Error(err)
	}
}

// Without a balancer, each gateway gets its own replacement. Callers that moved would make the site park extra
// connections at both gateways.
func TestOnlyConnectionsThroughTheSameAddressAreReplacements(t *testing.T) {
	var l lot
	l.add(newParked(nil, origin{node: "site", via: "hub2:10088"}))
	if same, other := l.count("site", "hub2:10088"), l.count("site", "hub1:10088"); same != 1 || other != 0 {
		t.Errorf("counted %d and %d connections, want 1 and 0", same, other)
	}
}

// The site must learn of the callers at the first gateway, or it would park one connection after another.
func TestOneCallerMovesAndReportsTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		searches := make(chan chan<- string, 1)
		first := lot{findElsewhere: func(_ context.Context, _ origin, found chan<- string) { searches <- found }}
		go confirm(t, park(&first))
		failures := make(chan error, 3)
		for range 4 {
			go func() {
				if _, err := first.connect(t.Context(), "site", "c1", 0); err != nil {
					failures <- err
				}
			}()
		}
		synctest.Wait()
		found := <-searches
		found <- "second"
		response := httptest.NewRecorder()
		reject(response, httptest.NewRequest("GET", pathTunnel, nil), <-failures)
		moved, _ := errors.AsType[movedError](rejection(response.Result()))
		if synctest.Wait(); moved != (movedError{"second", 2}) || len(failures) > 0 {
			t.Fatalf("got %#v, and %d more callers have left", moved, len(failures))
		}

		var second lot
		site := park(&second)
		go func() { _, _ = second.connect(t.Context(), "site", "c1", moved.waiting) }()
		if got := confirm(t, site); got.waiting != 2 {
			t.Errorf("the site learned of %d waiting callers, want 2", got.waiting)
		}
	})
}
