package network

import (
	"context"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// pipeListener accepts the connections that are sent to it, until it is closed.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error   { close(l); return nil }
func (l pipeListener) Addr() net.Addr { return new(net.TCPAddr) }

// rejectingRoute leads to a server that rejects every token. It adds the cost of the traffic to bytes.
func rejectingRoute(t *testing.T, bytes *atomic.Int64) dial.Route {
	const keepAlivesUntilClosed = 5
	conns := make(pipeListener)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		bytes.Add(nodetest.RejectionBytes)
		httpapi.WriteProblem(w, r, httpapi.ErrNoToken)
	})}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(conns) })
	t.Cleanup(func() { _ = server.Close(); serving.Wait() })
	return func(context.Context, dial.Dialer, string) (net.Conn, error) {
		bytes.Add(nodetest.HandshakeBytes + keepAlivesUntilClosed*nodetest.KeepAliveBytes)
		near, far := net.Pipe()
		conns <- far
		return near, nil
	}
}

// failingRoute fails with err after a while, at a cost for each attempt.
func failingRoute(cost int64, after time.Duration, err error) func(*testing.T, *atomic.Int64) dial.Route {
	return func(_ *testing.T, bytes *atomic.Int64) dial.Route {
		return func(ctx context.Context, _ dial.Dialer, _ string) (net.Conn, error) {
			bytes.Add(cost)
			sleep(ctx, after)
			return nil, err
		}
	}
}

// The first day of an outage is the most expensive one. The node has a collector to register. Package
// delivery has the test for a queue.
func TestDailyBytesOfAClientWithoutAServer(t *testing.T) {
	for name, c := range map[string]struct {
		route func(*testing.T, *atomic.Int64) dial.Route
		bytes int64
	}{
		"no response":      {failingRoute(nodetest.UnansweredBytes, 8*time.Second, &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}), 750_000},
		"rejected token":   {rejectingRoute, 900_000},
		"failed handshake": {failingRoute(nodetest.FailedHandshakeBytes, time.Second, x509.UnknownAuthorityError{}), 850_000},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
				id, err := datadir.OpenIdentity(dir, "a")
				if err != nil {
					t.Fatal(err)
				}
				var bytes atomic.Int64
				cfg := config.Config{Network: config.Network{Heartbeat: time.Minute, Servers: []string{"http://server.test:10088"}}}
				client := openClient(deps{
					cfg: cfg, host: &testNode{t: t}, id: id, tables: openTableStore(dir, log), log: log,
					clients: newClientPool(httpapi.Access{Route: c.route(t, &bytes)}), beats: newHeartbeats(time.Minute), resumed: new(broadcast),
				})
				r := registrarIn(t, dir, 0, nil, newTableStore(fsm.Table{}))
				r.network, r.beats = client, client.beats
				stop := mustRun(t, r)
				<-time.After(24 * time.Hour)
				stop()
				client.close()
				client.clients.close()
				if t.Logf("%d bytes", bytes.Load()); bytes.Load() > c.bytes || bytes.Load() == 0 {
					t.Errorf("want attempts of at most %d bytes", c.bytes)
				}
			})
		})
	}
}
