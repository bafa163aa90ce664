package simnet

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// DefaultHost is the name of the host that [Machine] returns.
const DefaultHost = "tester"

const (
	// drainTime passes after the last cleanup of a test. Libraries end some goroutines only by a timeout.
	drainTime = 5 * time.Minute
	// pollInterval is the longest time that an outbox takes to notice a file.
	pollInterval = 50 * time.Millisecond
)

// networks has the Network of each running test, by its *testing.T.
var networks sync.Map

// Test runs test in simulated time, with a new network. It fails if a goroutine outlives the test's cleanups.
func Test(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		n.Host(DefaultHost)
		networks.Store(t, n)
		t.Cleanup(func() {
			n.Reset(Anywhere, Anywhere)
			<-time.After(drainTime)
			networks.Delete(t)
		})
		test(t)
	})
}

// Run runs test as a subtest of t in simulated time; see [Test].
func Run(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Test(t, test) })
}

// Of returns the network of a test, or nil if [Test] does not run it.
func Of(t testing.TB) *Network {
	found, _ := networks.Load(t)
	n, _ := found.(*Network)
	return n
}

// Machine returns the default host of a test. Outside of [Test] it returns nil, which is the real machine.
func Machine(t testing.TB) *dial.Machine {
	if n := Of(t); n != nil {
		return n.Host(DefaultHost).Machine()
	}
	return nil
}

// Poll is the Poller of an outbox in simulated time. A wait for the kernel's signal would stop the clock.
func Poll(ctx context.Context, read func()) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			read()
		case <-ctx.Done():
			return
		}
	}
}

// Listen listens at an address of the test's [Machine] until the test ends.
func Listen(t testing.TB, address string) net.Listener {
	t.Helper()
	ln, err := Machine(t).Stack().Listen(t.Context(), address, dial.NoKeepAlive)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() }) // the test may have closed it
	return ln
}

// Dial connects from the test's [Machine] until the test ends.
func Dial(t testing.TB, address string) dial.Socket {
	t.Helper()
	c, err := Machine(t).Plain(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // the test may have closed it
	return c.(dial.Socket)
}

// NewServer is like [httptest.NewUnstartedServer], on the test's [Machine]. The server is closed when the test ends.
// Send requests with [Client], because the server's own client uses the kernel.
func NewServer(t testing.TB, h http.Handler) *httptest.Server {
	t.Helper()
	s := &httptest.Server{Listener: Listen(t, "127.0.0.1:0"), Config: &http.Server{Handler: h}}
	t.Cleanup(s.Close)
	return s
}

// Serve is [NewServer], and starts the server.
func Serve(t testing.TB, h http.Handler) *httptest.Server {
	t.Helper()
	s := NewServer(t, h)
	s.Start()
	return s
}

// Client returns a new HTTP client on the test's [Machine]. Its Transport is an [*http.Transport].
func Client(t testing.TB) *http.Client {
	from := Machine(t)
	transport := &http.Transport{
		DialContext:           func(ctx context.Context, _, address string) (net.Conn, error) { return from.Plain(ctx, address) },
		ExpectContinueTimeout: time.Minute,
	}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}
