package network

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/naming"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// A registrar is silent while polls carry its heartbeats, and takes over when they do not.
func TestPollsCarryHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tables, beats := newTableStore(fsm.Table{}), site.NewHeartbeats(time.Minute)
		network := grantingRegistry(tables, 10100)
		r := registrarIn(t, t.TempDir(), 10100, network, tables)
		r.cfg.ID, r.beats = "c1", beats
		poll := func(tag string) httpapi.Watch {
			w := httpapi.Watch{Tag: tag, Wait: httpapi.MaxWait}
			beats.Attach(&w, tables.current())
			return w
		}
		wantRegistrations := func(when string, want int) {
			t.Helper()
			if synctest.Wait(); network.count() != want {
				t.Fatalf("%s: %d registrations, want %d", when, network.count(), want)
			}
		}
		defer mustRun(t, r)()
		time.Sleep(10 * time.Second)
		if w := poll("t"); len(w.Alive) != 0 || w.Wait != 50*time.Second {
			t.Errorf("soon after the registration: %+v", w)
		}
		time.Sleep(50*time.Second - time.Millisecond)
		var last httpapi.Watch
		for range 10 {
			time.Sleep(last.Wait + last.Wait/16)
			if last = poll("t"); !slices.Equal(last.Alive, []string{"c1"}) || last.Wait != time.Minute || last.Every != time.Minute {
				t.Fatalf("got %+v, want a heartbeat and a wait of a minute", last)
			}
		}
		wantRegistrations("while polls carry the heartbeats", 1)

		beats.Failed(last, false)
		if last = poll("t"); len(last.Alive) != 1 {
			t.Errorf("the heartbeat of a broken poll was not repeated: %+v", last)
		}
		beats.Failed(last, true)
		wantRegistrations("after a rejected heartbeat", 2)
		time.Sleep(90 * time.Second)
		wantRegistrations("without polls", 3)
		poll("")
		time.Sleep(140 * time.Second)
		wantRegistrations("with polls that have no tag", 4)
	})
}

// The link's queue delays every request by more than three intervals.
func TestAnnouncedHeartbeatIncludesTheDelayOfTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 8 * time.Second
		network := &fakeRegistry{}
		r := registrarIn(t, t.TempDir(), 10100, network, newTableStore(fsm.Table{}))
		r.beats, r.network = site.NewHeartbeats(2*time.Second), slowRegistry{network, delay}
		network.put = func(_, id string, reg httpapi.Registration) (httpapi.Registered, error) {
			return httpapi.Registered{ID: id, Port: reg.Port}, nil
		}
		stop := mustRun(t, r)
		time.Sleep(time.Minute)
		stop()
		if got := network.all[len(network.all)-1].Heartbeat; got != "10s" {
			t.Errorf("announced %s, want 10s", got)
		}
	})
}

// slowRegistry delays registrations.
type slowRegistry struct {
	registry
	delay time.Duration
}

func (s slowRegistry) PutCollector(ctx context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error) {
	if await.Sleep(ctx, s.delay); ctx.Err() != nil {
		return httpapi.Registered{}, ctx.Err()
	}
	return s.registry.PutCollector(ctx, cluster, id, reg)
}

// A load balancer sends the tagged poll to a server that rejects it.
func TestClientFallsBackToTheOlderPoll(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		server := newFakeServer(t, "ours", 7)
		server.handler = func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set("Relay-Tag", "t")
			return false
		}
		c := clientOf(t, server)
		eventually(t, "a long poll", func() (bool, string) { return server.count("GET /v1/clusters") == 2, "" })
		if n := server.count("POST /v1/watch"); n != 1 || c.follower.status() != "" {
			t.Errorf("%d tagged polls and the status %q, want 1 and no error", n, c.follower.status())
		}
		server.set(func(f *fakeServer) { f.table = tableAt(8) })
		awaitIndex(t, c.tables, 8)
	})
}

// After a long outage only the follower sends requests. A reload ends its backoff, and its success
// resumes the others.
func TestReloadEndsTheBackoffOfARejectedClient(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		server := newFakeServer(t, "ours", 7)
		var accepted atomic.Bool
		server.handler = func(w http.ResponseWriter, r *http.Request) bool {
			if !accepted.Load() {
				httpapi.WriteProblem(w, r, httpapi.ErrNoToken)
			}
			return !accepted.Load()
		}
		d := deps{
			names: new(naming.Book), id: identityIn(t, "ours"), host: &testNode{t: t}, tables: newTableStore(tableAt(5)), log: slog.New(slog.DiscardHandler),
			clients: newClientPool(accessOf(t)), beats: site.NewHeartbeats(time.Minute), resumed: new(broadcast),
		}
		d.cfg.Network.Servers = []string{server.url}
		c := newClient(d)
		c.follower.failed = 1
		for range 1000 {
			c.follower.outage.Record(httpapi.ErrNoToken, 0, 1)
			c.follower.backoff.Next(retry.Rejected)
		}
		c.start()
		t.Cleanup(func() { c.close(); c.clients.close() })
		eventually(t, "the outage is recorded", func() (bool, string) { return c.follower.outage.Err() != nil, c.follower.status() })
		if _, err := c.PutCollector(t.Context(), "c", "c1", httpapi.Registration{}); !errors.Is(err, httpapi.ErrNoToken) || server.count("") != 1 {
			t.Errorf("got %v after %d requests, want the follower's error and no further request", err, server.count(""))
		}
		accepted.Store(true)
		resumed := c.resumed.next()
		c.follower.restart()
		awaitIndex(t, c.tables, 7)
		<-resumed
	})
}

// A wider token shows more clusters at the same index.
func TestClientAcceptsAnotherViewOfTheSameTable(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		server := newFakeServer(t, "ours", 7)
		c := clientOf(t, server)
		awaitIndex(t, c.tables, 7)
		server.set(func(f *fakeServer) {
			f.handler = func(w http.ResponseWriter, r *http.Request) bool {
				if r.URL.RawQuery != "" && len(c.tables.current().Clusters) == 2 {
					return false
				}
				return json.NewEncoder(w).Encode(httpapi.Clusters{Index: 7, NetworkID: "ours", Clusters: map[string]httpapi.Cluster{"c": {}, "d": {}}}) == nil
			}
		})
		(&Network{client: c}).Reconnect()
		eventually(t, "the second cluster", func() (bool, string) { return len(c.tables.current().Clusters) == 2, fmt.Sprint(c.tables.current()) })
	})
}

func TestClientThatStartsOfflineSaysSo(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		server := newFakeServer(t, "ours", 7)
		server.close()
		c := clientOf(t, server)
		eventually(t, "the reason", func() (bool, string) {
			return strings.HasPrefix(c.follower.status(), "no server has responded yet: cannot reach"), c.follower.status()
		})
		if got := (&Network{deps: c.deps, client: c}).AwaitingTable().Reason; got != "no server has responded yet" {
			t.Errorf("got %q", got)
		}
	})
}

// The first certificate restarts the follower, which may just have received its first table.
func TestFollowerKeepsASuccessThatCoincidesWithARestart(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		server := newFakeServer(t, "ours", 9)
		_, status := startFollower(t, func(f *follower) { f.onNative = func(string) { f.restart() } }, server)
		eventually(t, "a long poll", func() (bool, string) { return server.count("GET /v1/clusters") == 2, "" })
		if status() != "" {
			t.Errorf("the status is %q", status())
		}
	})
}
