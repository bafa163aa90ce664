package network

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/tunnel"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/internal/naming"
	"github.com/bucket-relay/bucket-relay/node/site"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// returningLink leads to a server that is unreachable between two times. It records when the site's first
// tunnel and its first heartbeat arrive after that.
type returningLink struct {
	down, up time.Time
	conns    pipeListener

	mu                sync.Mutex
	tunnel, heartbeat time.Time
	complete          func() // called when both have arrived
}

func (l *returningLink) dial(ctx context.Context, _ dial.Dialer, _ string) (net.Conn, error) {
	const connectTimeout, handshakes = 8 * time.Second, 2 * time.Second
	now := time.Now()
	if !now.Before(l.down) && now.Before(l.up) {
		sleep(ctx, connectTimeout)
		return nil, &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}
	}
	if sleep(ctx, handshakes); ctx.Err() != nil {
		return nil, ctx.Err()
	}
	near, far := net.Pipe()
	if now.Before(l.down) {
		time.AfterFunc(time.Until(l.down), func() { _ = far.Close() })
	}
	l.conns <- far
	return near, nil
}

func (l *returningLink) record(first *time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); first.IsZero() && now.After(l.up) {
		*first = now
	}
	if !l.tunnel.IsZero() && !l.heartbeat.IsZero() {
		l.complete()
	}
}

func (l *returningLink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Method == http.MethodPut:
		l.record(&l.heartbeat)
		_ = json.NewEncoder(w).Encode(httpapi.Registered{ID: "c1", Port: 10100})
	case r.URL.Path == "/v1/tunnel":
		sleep(r.Context(), time.Second) // a heartbeat could overtake the tunnel
		l.record(&l.tunnel)
		conn, _, _ := http.NewResponseController(w).Hijack()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\n\r\n")
		_, _ = io.Copy(conn, conn) // responds to pings
		_ = conn.Close()
	default:
		wait, _ := time.ParseDuration(r.URL.Query().Get("wait"))
		sleep(r.Context(), wait)
		_ = json.NewEncoder(w).Encode(httpapi.Clusters{Index: 1, NetworkID: "ours"})
	}
}

// siteHost is the Host of a site with tunnels.
type siteHost struct {
	Host
	tunnels *tunnel.Site
}

func (h *siteHost) RegistrationErr(server string) error {
	if !h.tunnels.IsOpen(server) {
		return errors.New("no tunnel")
	}
	return nil
}

// simulateReturn runs a site with two servers through an outage, and returns how long after its end the
// first tunnel and the first heartbeat arrive.
func simulateReturn(t *testing.T, outage time.Duration) (toTunnel, toHeartbeat time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), outage+time.Hour)
	defer cancel()
	link := &returningLink{down: time.Now().Add(time.Minute), up: time.Now().Add(time.Minute + outage), conns: make(pipeListener), complete: cancel}
	server, servers, host := &http.Server{Handler: link}, []string{"http://one.test:10088", "http://two.test:10088"}, &siteHost{}
	var running sync.WaitGroup
	running.Go(func() { _ = server.Serve(link.conns) })
	c := openClient(deps{
		names: new(naming.Book), cfg: config.Config{Network: config.Network{Heartbeat: time.Minute, Servers: servers}}, host: host, id: identityIn(t, "ours"),
		tables: newTableStore(fsm.Table{}), log: slog.New(slog.DiscardHandler), clients: newClientPool(httpapi.Access{Route: link.dial}),
		beats: site.NewHeartbeats(time.Minute), resumed: new(broadcast),
	})
	n := &Network{deps: c.deps, client: c}
	host.tunnels = tunnel.NewSite(tunnel.SiteConfig{Servers: servers, Access: plainAccess(link.dial), Interval: time.Minute, Outage: n.Outage, Resumed: n.Resumed})
	r := registrarIn(t, t.TempDir(), 10100, nil, newTableStore(fsm.Table{}))
	r.network, r.beats, r.resumed = c, c.beats, c.resumed
	stop := mustRun(t, r)
	host.tunnels.Run(ctx)
	stop()
	c.close()
	c.clients.close()
	_ = server.Close()
	running.Wait()
	link.mu.Lock()
	defer link.mu.Unlock()
	if link.tunnel.IsZero() || link.heartbeat.IsZero() {
		t.Fatal("the site has not returned within an hour")
	}
	return link.tunnel.Sub(link.up), link.heartbeat.Sub(link.up)
}

// The heartbeat ends the backoff of the senders, so the tunnel must be open by then.
func TestReturningSiteSendsItsHeartbeatAfterItsTunnelIsOpen(t *testing.T) {
	t.Parallel()
	const rounds = 10
	for _, outage := range []time.Duration{5 * time.Minute, time.Hour} {
		var sum time.Duration
		for round := range time.Duration(rounds) {
			synctest.Test(t, func(t *testing.T) {
				toTunnel, toHeartbeat := simulateReturn(t, outage+round*time.Minute/rounds)
				if toHeartbeat < toTunnel || toHeartbeat > retry.Offline.Limit()+20*time.Second {
					t.Errorf("after an outage of %v, the tunnel takes %v and the heartbeat %v", outage, toTunnel, toHeartbeat)
				}
				sum += max(toTunnel, toHeartbeat)
			})
		}
		t.Logf("after an outage of %v, the site is back within %v on average", outage, (sum / rounds).Round(100*time.Millisecond))
	}
}
