package network

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/naming"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// clientOf opens a client of the given servers.
func clientOf(t *testing.T, servers ...*fakeServer) *client {
	t.Helper()
	dir := t.TempDir()
	id, err := datadir.OpenIdentity(dir, "a")
	if err != nil {
		t.Fatal(err)
	}
	cfg := config.Config{Network: config.Network{Heartbeat: 10 * time.Second}}
	for _, s := range servers {
		cfg.Network.Servers = append(cfg.Network.Servers, s.url)
	}
	log := slog.New(slog.DiscardHandler)
	c := openClient(deps{names: new(naming.Book), cfg: cfg, host: &testNode{t: t}, id: id, tables: openTableStore(dir, log), log: log,
		machine: simnet.Machine(t), clients: newClientPool(accessOf(t)), beats: site.NewHeartbeats(cfg.Network.Heartbeat), resumed: new(broadcast)})
	t.Cleanup(c.clients.close)
	t.Cleanup(c.close)
	return c
}

// registrations returns a handler that accepts registrations and sends each request line to got.
func registrations(got chan<- string) func(w http.ResponseWriter, r *http.Request) bool {
	return func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodGet {
			return false
		}
		got <- r.Method + " " + r.URL.Path
		if r.Method == http.MethodPut {
			_ = json.NewEncoder(w).Encode(httpapi.Registered{ID: "c1", Port: 10100, Index: 9})
		} else {
			w.WriteHeader(http.StatusNoContent)
		}
		return true
	}
}

func TestClientFollowsAndRegistersAtAnotherServerWhenOneDies(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		a, b := newFakeServer(t, "ours", 7), newFakeServer(t, "ours", 7)
		got := make(chan string, 10)
		a.handler, b.handler = registrations(got), registrations(got)
		c := clientOf(t, a, b)
		awaitIndex(t, c.tables, 7)
		for range 2 {
			if r, err := c.PutCollector(t.Context(), "c", "c1", httpapi.Registration{}); err != nil || r.Port != 10100 || r.Index != 9 {
				t.Errorf("unexpected result: %+v %v", r, err)
			}
			if request := <-got; request != "PUT /v1/clusters/c/collectors/c1" {
				t.Error(request)
			}
		}
		a.close()
		b.set(func(f *fakeServer) { f.table = tableAt(8) })
		awaitIndex(t, c.tables, 8)
		for range 2 {
			if _, err := c.PutCollector(t.Context(), "c", "c1", httpapi.Registration{}); err != nil {
				t.Error(err)
			}
		}
		if err := c.unregister(t.Context(), []*registrar{{cfg: config.Collector{Cluster: "c"}, effective: config.Collector{ID: "c1"}}}); err != nil {
			t.Error(err)
		}
	})
}

// A server that accepts connections but never responds, like a suspended process, must not use up
// the time of the other servers.
func TestClientRegistersDespiteSilentServer(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		silent, good := newFakeServer(t, "ours", 7), newFakeServer(t, "ours", 7)
		got := make(chan string, 10)
		silent.handler, good.handler = silence, registrations(got)
		c := clientOf(t, silent, good)
		const limit = 10 * time.Second // each server gets half
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		began := time.Now()
		if _, err := c.PutCollector(ctx, "c", "c1", httpapi.Registration{}); err != nil || time.Since(began) > limit/2 {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestClientStopsAtFirstRejection(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		a, b := newFakeServer(t, "ours", 7), newFakeServer(t, "ours", 7)
		refuse := func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method != http.MethodPut {
				return false
			}
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusConflict)
			_, _ = w.Write([]byte(`{"type":"about:blank","title":"T","status":409,"code":"conflict","detail":"is another's"}`))
			return true
		}
		a.handler, b.handler = refuse, refuse
		c := clientOf(t, a, b)
		if _, err := c.PutCollector(t.Context(), "c", "c1", httpapi.Registration{}); !errors.Is(err, httpapi.ErrConflict) {
			t.Error(err)
		}
		if n := a.count("PUT") + b.count("PUT"); n != 1 {
			t.Errorf("the request was sent %d times, want 1", n)
		}
	})
}

func TestClientStaysInItsFirstNetwork(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		ours := newFakeServer(t, "ours", 7)
		c := clientOf(t, ours)
		awaitIndex(t, c.tables, 7)
		if id := c.id.Get().NetworkID; id != "ours" {
			t.Fatalf("the client is in network %q", id)
		}
		ours.set(func(f *fakeServer) { f.network, f.table = "theirs", tableAt(100) })
		c.close()
		again := openClient(c.deps)
		defer again.close()
		eventually(t, "the client reports the other network", func() (bool, string) {
			reason := again.follower.status()
			return strings.Contains(reason, "to another network (theirs)") && strings.Contains(reason, datadir.IdentityFile), reason
		})
		if again.tables.index() != 7 {
			t.Error("the client accepted the table of another network")
		}
	})
}

// legacyHandler simulates the network server of bucket-relay for Node.js.
func legacyHandler(got chan<- string, clusters string) func(w http.ResponseWriter, r *http.Request) bool {
	return func(w http.ResponseWriter, r *http.Request) bool {
		switch r.URL.Path {
		case "/clusters":
			_, _ = w.Write([]byte(clusters))
		case "/register":
			got <- r.URL.RequestURI()
			_, _ = fmt.Fprintf(w, `{"id":%q,"port":%q}`, r.URL.Query().Get("id"), r.URL.Query().Get("port"))
		case "/remove":
			got <- r.URL.RequestURI()
			_, _ = w.Write([]byte(`{"success":1}`))
		default:
			w.WriteHeader(http.StatusInternalServerError)
		}
		return true
	}
}

func TestClientOfLegacyServer(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		server := newFakeServer(t, "", 0)
		got := make(chan string, 10)
		const first = `{"c":{"i":{"address":"127.0.0.1","port":"10100"}}}`
		server.handler = legacyHandler(got, first)
		c := clientOf(t, server)
		awaitIndex(t, c.tables, 1)
		eventually(t, "the status is clear", func() (bool, string) { return c.follower.status() == "", c.follower.status() })
		r, err := c.PutCollector(t.Context(), "c", "c1", httpapi.Registration{Address: "127.0.0.1", Port: 10101, Node: "n"})
		if err != nil || r != (httpapi.Registered{ID: "c1", Port: 10101}) {
			t.Errorf("unexpected result: %+v %v", r, err)
		}
		if err := c.unregister(t.Context(), []*registrar{{cfg: config.Collector{Cluster: "c"}, effective: config.Collector{ID: "c1"}}}); err != nil {
			t.Error(err)
		}
		if a, b := <-got, <-got; a != "/register?address=127.0.0.1&cluster=c&id=c1&port=10101" || b != "/remove?id=c1" {
			t.Errorf("the server received %s and %s", a, b)
		}
		polls := server.count("GET /clusters")
		eventually(t, "another poll", func() (bool, string) { return server.count("GET /clusters") > polls, "" })
		if c.tables.index() != 1 {
			t.Error("an unchanged table got a new index")
		}
		server.set(func(f *fakeServer) { f.handler = legacyHandler(got, `{"c":{}}`) })
		awaitIndex(t, c.tables, 2)
	})
}

// The legacy server keeps its table in memory, so it lists no collectors after a restart.
// Collectors that register again never leave the client's table. The others leave it after a delay.
func TestClientKeepsCollectorsThatLegacyServerForgot(t *testing.T) {
	t.Parallel()
	col := func(id string, port int) fsm.Collector {
		return fsm.Collector{ID: fsm.CollectorID(id), Cluster: "c", Address: "h", Port: port, State: fsm.StateActive, External: true}
	}
	c := &client{deps: deps{cfg: config.Config{Network: config.Network{Heartbeat: time.Second}}}, missing: map[fsm.CollectorID]time.Time{}}
	synctest.Test(t, func(t *testing.T) {
		now := tableAt(5, col("a", 1), col("b", 2))
		seen := func(next fsm.Table, want ...string) {
			t.Helper()
			c.keepMissing(next, now)
			var got []string
			for _, m := range next.Clusters["c"].Collectors {
				got = append(got, string(m.ID))
			}
			if !slices.Equal(got, want) {
				t.Errorf("collectors %v, want %v", got, want)
			}
			now = next
		}
		seen(fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{}}, "a", "b")
		time.Sleep(2 * time.Second)
		seen(tableAt(0, col("b", 2)), "a", "b")
		time.Sleep(2 * time.Second)
		seen(tableAt(0, col("b", 2)), "b")
		seen(tableAt(0, col("d", 2)), "d") // at the address of b
		seen(tableAt(0), "d")
		seen(tableAt(0, col("d", 3)), "d")
		seen(tableAt(0), "d")
		time.Sleep(4 * time.Second)
		seen(tableAt(0))
	})
}

// Another program, or a node without a network, may take over a server's address. Its table must
// not decide where files go.
func TestClientRejectsTableFromOutsideItsNetwork(t *testing.T) {
	t.Parallel()
	for name, set := range map[string]func(f *fakeServer){
		"a legacy server": func(f *fakeServer) { f.handler = legacyHandler(nil, `{}`) },
		"a static node":   func(f *fakeServer) { f.network, f.table = "", tableAt(100) },
	} {
		simnet.Run(t, name, func(t *testing.T) {
			server := newFakeServer(t, "ours", 7)
			c := clientOf(t, server)
			awaitIndex(t, c.tables, 7)
			c.close()
			server.set(set)
			again := openClient(c.deps)
			defer again.close()
			eventually(t, "the client reports the wrong server", func() (bool, string) {
				return strings.Contains(again.follower.status(), "this node belongs to network ours"), again.follower.status()
			})
			if again.tables.index() != 7 {
				t.Error("the client accepted the table")
			}
		})
	}
}

// Go nodes replace the legacy server. The client must follow them at once, although their table
// index is lower, and must register through the new API.
func TestClientNoticesLegacyServerReplaced(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		server := newFakeServer(t, "ours", 3)
		got := make(chan string, 10)
		server.handler = legacyHandler(got, `{"c":{}}`)
		c := clientOf(t, server)
		c.tables.replace(tableAt(500))
		eventually(t, "a poll", func() (bool, string) { return server.count("GET /clusters") > 0, "" })
		server.set(func(f *fakeServer) { f.handler = registrations(got) })
		awaitIndex(t, c.tables, 3)
		if _, err := c.PutCollector(t.Context(), "c", "c1", httpapi.Registration{}); err != nil {
			t.Fatal(err)
		}
		if request := <-got; request != "PUT /v1/clusters/c/collectors/c1" {
			t.Error(request)
		}
		if again := openTableStore(filepath.Dir(c.tables.path), c.log); again.index() > 3 {
			t.Errorf("on disk the table has the index %d", again.index())
		}
	})
}

func TestClientPoolKeepsConnections(t *testing.T) {
	t.Parallel()
	p := newClientPool(httpapi.Access{})
	defer p.close()
	first, err := p.get("127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	if again, err := p.get("127.0.0.1:1"); err != nil || again != first {
		t.Errorf("got a second client for the same address: %v", err)
	}
	if _, err := p.get("http://a/b?c"); err == nil || !strings.Contains(err.Error(), "http://a/b?c") {
		t.Errorf("invalid address: %v", err)
	}
}

func TestClientLeaveRemovesItsCollectors(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		server := newFakeServer(t, "ours", 7)
		got := make(chan string, 10)
		server.handler = registrations(got)
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, "in"), 0o750); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(dir, "relay.yaml")
		mustWrite(t, file, fmt.Sprintf(`
name: n1
data_dir: %[1]s/data
http: 127.0.0.1:0
network: { servers: [ %[2]s ] }
collectors:
  - { cluster: c, id: c1, port: 10100, address: 127.0.0.1, spool: %[1]s/in }
`, dir, server.url))
		n := mustOpen(t, mustLoadFile(t, file))
		if request := <-got; request != "PUT /v1/clusters/c/collectors/c1" {
			t.Fatal(request)
		}
		if _, err := apitest.NewClient(t, n.server.Handler).Health(t.Context()); !errors.Is(err, httpapi.ErrClientOnly) || !strings.Contains(err.Error(), server.url) {
			t.Errorf("health: %v", err)
		}
		was := n.Status().NodeID
		if err := n.Departure.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		var requests []string
		for len(got) > 0 {
			requests = append(requests, <-got)
		}
		if i := slices.Index(requests, "DELETE /v1/clusters/c/collectors/c1"); i < 0 || i != len(requests)-1 {
			t.Errorf("the deletion is not the last request: %q", requests)
		}
		<-n.Departure.Gone()
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if id, err := datadir.ReadIdentity(filepath.Join(dir, "data", datadir.IdentityFile)); err != nil || id.NodeID == was || id.NetworkID != "" {
			t.Errorf("the identity after leaving is %+v, %v", id, err)
		}
	})
}

// A report that is sent while the collectors are being removed could list the site again.
func TestLeavingClientEndsItsReportsFirst(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		server := newFakeServer(t, "ours", 7)
		c := clientOf(t, server)
		awaitIndex(t, c.tables, 7)
		server.set(func(f *fakeServer) {
			f.handler = func(w http.ResponseWriter, r *http.Request) bool {
				if r.Method != http.MethodDelete {
					return false
				}
				if !c.follower.poller.Left.Load() {
					t.Error("the node still sends reports")
				}
				httpapi.WriteProblem(w, r, httpapi.ErrConflict)
				return true
			}
		})
		collector := config.Collector{Cluster: "c", ID: "c1"}
		if err := c.leave(t.Context(), []*registrar{{cfg: collector, effective: collector}}); !errors.Is(err, httpapi.ErrConflict) {
			t.Fatalf("got %v", err)
		}
		if c.follower.poller.Left.Load() {
			t.Error("the reports do not resume after a failure")
		}
	})
}

// A client node reports a leader if its server does, and no leader while no server responds.
func TestClientKnowsWhetherThereIsALeader(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		server := newFakeServer(t, "ours", 7)
		var leads atomic.Bool
		leads.Store(true)
		server.handler = func(w http.ResponseWriter, r *http.Request) bool {
			await.Sleep(r.Context(), time.Second) // otherwise the polls would stop the simulated clock
			current := leads.Load()
			table := httpapi.NewClusters(tableAt(7), nil)
			table.NetworkID, table.HasLeader = "ours", &current
			return json.NewEncoder(w).Encode(table) == nil
		}
		c := clientOf(t, server)
		n := &Network{client: c}
		numbers := func(want bool) {
			t.Helper()
			eventually(t, fmt.Sprintf("a leader: %v", want), func() (bool, string) {
				got, known := n.NetworkNumbers()
				return known && got.Client && got.HasLeader == want, fmt.Sprintf("%+v %v", got, known)
			})
		}
		numbers(true)
		leads.Store(false)
		numbers(false)
		leads.Store(true)
		numbers(true)
		server.close()
		numbers(false)
	})
}

func TestClientExplainsACollectorsPortAmongItsServers(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		server := newFakeServer(t, "ours", 7)
		server.set(func(f *fakeServer) {
			f.handler = func(w http.ResponseWriter, r *http.Request) bool {
				_ = httpapi.WriteProblem(w, r, httpapi.ErrMethod)
				return true
			}
		})
		c := clientOf(t, server)
		eventually(t, "the client names the server", func() (bool, string) {
			return strings.Contains(c.follower.status(), strings.TrimPrefix(server.url, "http://")+" may be an inbox's port"), c.follower.status()
		})
	})
}
