package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/site"
)

// fakeRegistry is a registry whose registrations are handled by a function.
type fakeRegistry struct {
	registry // nil; provides the methods that no test calls

	mu  sync.Mutex
	all []httpapi.Registration
	put func(cluster, id string, reg httpapi.Registration) (httpapi.Registered, error)

	dropped []fsm.CollectorID
	kept    bool // result of freeID
}

func (f *fakeRegistry) freeID(_ context.Context, current config.Collector) (kept bool, err error) {
	f.dropped = append(f.dropped, current.ID)
	return f.kept, nil
}

func (f *fakeRegistry) PutCollector(_ context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	reg.SkipPorts = slices.Clone(reg.SkipPorts)
	f.all = append(f.all, reg)
	return f.put(cluster, id, reg)
}

func (f *fakeRegistry) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.all)
}

// grantingRegistry returns a registry that assigns a port to every registration and adds it to the
// table.
func grantingRegistry(tables *tableStore, ports ...int) *fakeRegistry {
	f := &fakeRegistry{}
	f.put = func(cluster, id string, reg httpapi.Registration) (httpapi.Registered, error) {
		port := reg.Port
		for _, p := range ports {
			if port == 0 && !slices.Contains(reg.SkipPorts, p) {
				port = p
			}
		}
		now, _ := tables.get()
		next := tableAt(now.Index+1, fsm.Collector{
			ID: fsm.CollectorID(id), Cluster: fsm.ClusterName(cluster), Node: reg.Node, Address: reg.Address, Port: port,
			State: fsm.StateActive, External: reg.External,
		})
		if !sameCollectors(next, now) {
			tables.offer(next)
		}
		return httpapi.Registered{ID: id, Port: port, Index: tables.index()}, nil
	}
	return f
}

// registrarIn returns the registrar of a collector with the given port, or 0 to have one assigned.
// taken lists ports on which listening fails.
func registrarIn(t *testing.T, dir string, port int, network *fakeRegistry, tables *tableStore, taken ...int) *registrar {
	t.Helper()
	given, err := openAssignments(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	return &registrar{
		cfg:     config.Collector{Cluster: "c", Spool: "/in", Port: port, Address: "127.0.0.1"},
		address: "127.0.0.1", nodeID: "n", network: network, tables: tables, assignments: given, log: slog.New(slog.DiscardHandler),
		open: func(_ context.Context, c config.Collector, _ fsm.CollectorID) (func(context.Context) error, error) {
			if slices.Contains(taken, c.Port) {
				return nil, fmt.Errorf("listen: %w", syscall.EADDRINUSE)
			}
			return func(context.Context) error { return nil }, nil
		},
	}
}

// mustRun runs a registrar's loop until stop is called.
func mustRun(t *testing.T, r *registrar) (stop func()) {
	t.Helper()
	if err := r.begin(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { r.loop(ctx) })
	return func() { cancel(); wg.Wait() }
}

func TestRegistrarKeepsIDAndPort(t *testing.T) {
	dir, tables := t.TempDir(), newTableStore(fsm.Table{})
	r := registrarIn(t, dir, 0, grantingRegistry(tables, 10100), tables)
	if err := r.begin(t.Context()); err != nil || r.closeCollector != nil || r.effective.ID == "" {
		t.Fatalf("unexpected result: %+v %v", r.effective, err)
	}
	if _, err := r.register(t.Context()); err != nil || r.closeCollector == nil || r.effective.Port != 10100 {
		t.Fatalf("unexpected result: %+v %v", r.effective, err)
	}
	if err := r.close(t.Context()); err != nil {
		t.Fatal(err)
	}
	// After a restart without a network, the collector listens at once with the same id and port.
	again := registrarIn(t, dir, 0, nil, tables)
	if err := again.begin(t.Context()); err != nil || again.closeCollector == nil || again.effective.ID != r.effective.ID || again.effective.Port != 10100 {
		t.Errorf("after a restart %+v %v, was %+v", again.effective, err, r.effective)
	}
	if again.status() == "" {
		t.Error("the status is clear before the registration")
	}
}

// When the configured id changes, the inbox still accepts the files queued for the old id. An
// operator removes the old id from the table once nothing is queued for it. Until then, the new id
// cannot take its address.
func TestRenamedCollectorAcceptsFilesForItsFormerID(t *testing.T) {
	dir, tables := t.TempDir(), newTableStore(fsm.Table{})
	network := grantingRegistry(tables, 10100)
	rename := func(id fsm.CollectorID) *registrar {
		r := registrarIn(t, dir, 0, network, tables)
		r.cfg.ID = id
		if err := r.begin(t.Context()); err != nil {
			t.Fatal(err)
		}
		return r
	}
	a := rename("a")
	if _, err := a.register(t.Context()); err != nil {
		t.Fatal(err)
	}
	_ = a.close(t.Context())
	answer := network.put
	network.put = func(string, string, httpapi.Registration) (httpapi.Registered, error) {
		return httpapi.Registered{}, httpapi.ErrConflict // a has the address
	}
	_ = rename("b").close(t.Context())
	c := rename("c") // before b was ever registered
	if _, err := c.register(t.Context()); !errors.Is(err, httpapi.ErrConflict) || !strings.Contains(err.Error(), "collectors rm a`") || c.closeCollector == nil || c.effective.Port != 10100 {
		t.Errorf("the collector gave up its port, or the error lacks the remedy: %+v %v", c.effective, err)
	}
	if got := c.stored(); got != (assignment{ID: "c", Port: 10100, Former: "a"}) {
		t.Errorf("unexpected result: %+v", got)
	}
	network.put = answer
	if _, err := c.register(t.Context()); err != nil || c.stored().Former != "" {
		t.Errorf("unexpected result: %+v %v", c.stored(), err)
	}
}

func TestRegistrarSkipsPortsThatAreTakenHere(t *testing.T) {
	tables := newTableStore(fsm.Table{})
	network := grantingRegistry(tables, 10100, 10101, 10102)
	r := registrarIn(t, t.TempDir(), 0, network, tables, 10100, 10101)
	if err := r.begin(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := r.register(t.Context()); err == nil {
			t.Error("registered at a port that is taken")
		}
	}
	if _, err := r.register(t.Context()); err != nil || r.effective.Port != 10102 || r.closeCollector == nil {
		t.Errorf("unexpected result: %+v %v", r.effective, err)
	}
	if want := []int{10100, 10101}; !slices.Equal(network.all[2].SkipPorts, want) {
		t.Errorf("skipped %v, want %v", network.all[2].SkipPorts, want)
	}
	// A configured port is never replaced, so the start fails.
	fixed := registrarIn(t, t.TempDir(), 10100, network, tables, 10100)
	if err := fixed.begin(t.Context()); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("configured port in use: %v", err)
	}
}

// A collector that cannot be opened must not count as registered.
func TestRegistrarOpensBeforeItIsRegistered(t *testing.T) {
	dir, tables := t.TempDir(), newTableStore(fsm.Table{})
	r := registrarIn(t, dir, 0, grantingRegistry(tables, 10100), tables)
	if err := r.begin(t.Context()); err != nil {
		t.Fatal(err)
	}
	open := r.open
	r.open = func(context.Context, config.Collector, fsm.CollectorID) (func(context.Context) error, error) {
		return nil, errors.New("no space")
	}
	for range 2 {
		if _, err := r.register(t.Context()); err == nil || r.closeCollector != nil {
			t.Errorf("registered although the collector is not open: %v", err)
		}
	}
	r.open = open
	// The collector does not count as registered until its port is stored.
	blockingDir := filepath.Join(dir, datadir.CollectorsFile+".tmp")
	if err := os.Mkdir(blockingDir, 0o750); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := r.register(t.Context()); err == nil || r.closeCollector == nil {
			t.Errorf("registered although the port is not stored: %v", err)
		}
	}
	if err := os.Remove(blockingDir); err != nil {
		t.Fatal(err)
	}
	if _, err := r.register(t.Context()); err != nil || r.stored().Port != 10100 {
		t.Errorf("unexpected result: %+v %v", r.stored(), err)
	}
}

func TestRegistrarGivesUpPortOfAnotherCollector(t *testing.T) {
	dir, tables := t.TempDir(), newTableStore(fsm.Table{})
	network := grantingRegistry(tables, 10100)
	r := registrarIn(t, dir, 0, network, tables)
	if err := r.begin(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := r.register(t.Context()); err != nil {
		t.Fatal(err)
	}
	put := network.put
	network.put = func(cluster, id string, reg httpapi.Registration) (httpapi.Registered, error) {
		if reg.Port == 10100 {
			return httpapi.Registered{}, httpapi.ErrConflict
		}
		return httpapi.Registered{ID: id, Port: 10105, Index: 9}, nil
	}
	// The collector keeps its port while the table lists no other collector there.
	if _, err := r.register(t.Context()); !errors.Is(err, httpapi.ErrConflict) || r.closeCollector == nil {
		t.Errorf("unexpected result: %v", err)
	}
	tables.replace(tableAt(8, fsm.Collector{ID: "other", Cluster: "c", Node: "m", Address: "127.0.0.1", Port: 10100, State: fsm.StateActive}))
	if _, err := r.register(t.Context()); !errors.Is(err, httpapi.ErrConflict) || r.closeCollector != nil {
		t.Errorf("unexpected result: %v", err)
	}
	if _, err := r.register(t.Context()); err != nil || r.effective.Port != 10105 || r.stored().Port != 10105 {
		t.Errorf("unexpected result: %+v %v", r.effective, err)
	}
	network.put = put
}

func TestRegistrarRegistersAgainWhenTableDiffers(t *testing.T) {
	for _, heartbeat := range []time.Duration{0, 10 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			tables := newTableStore(fsm.Table{})
			network := grantingRegistry(tables)
			r := registrarIn(t, t.TempDir(), 10100, network, tables)
			r.cfg.ID, r.address = "c1", "a"
			if heartbeat > 0 {
				r.beats = site.NewHeartbeats(heartbeat)
			}
			defer mustRun(t, r)()
			synctest.Wait()
			if network.count() != 1 || r.status() != "" {
				t.Errorf("%d registrations, %q", network.count(), r.status())
			}
			synctest.Sleep(55 * time.Second)
			want := 1
			if heartbeat > 0 {
				want = 6
			}
			if n := network.count(); n != want {
				t.Errorf("in 55 s %d registrations, want %d", n, want)
			}
			// Any difference in the table triggers another registration.
			for _, lost := range []fsm.Table{tableAt(0), tableAt(0, fsm.Collector{ID: "c1", Cluster: "c", Node: "n", Address: "b", Port: 10100})} {
				lost.Index = tables.index() + 1
				tables.replace(lost)
				synctest.Sleep(time.Second)
				want++
				if table, _ := tables.get(); !r.isListedIn(table) || network.count() != want {
					t.Errorf("%d registrations, want %d; the table has %+v", network.count(), want, table)
				}
			}
			if last := network.all[want-1]; last.External != (heartbeat > 0) || last.External && last.Heartbeat != "10s" {
				t.Errorf("unexpected result: %+v", last)
			}
		})
	}
}

// The legacy server returns no index, and its table has no nodes. Only the heartbeat may repeat the
// registration.
func TestRegistrarCallsLegacyServerOncePerHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tables, network := newTableStore(tableAt(3)), &fakeRegistry{}
		network.put = func(_, id string, reg httpapi.Registration) (httpapi.Registered, error) {
			time.Sleep(time.Millisecond) // otherwise a busy loop would stop the fake clock
			return httpapi.Registered{ID: id, Port: reg.Port}, nil
		}
		r := registrarIn(t, t.TempDir(), 10100, network, tables)
		r.beats = site.NewHeartbeats(10 * time.Second)
		defer mustRun(t, r)()
		time.Sleep(15 * time.Second)
		tables.replace(tableAt(4, fsm.Collector{ID: r.effective.ID, Cluster: "c", Address: "127.0.0.1", Port: 10100, External: true}))
		synctest.Sleep(10 * time.Second)
		if n := network.count(); n != 3 {
			t.Errorf("%d registrations in 25 s", n)
		}
	})
}

func TestRegistrarBacksOffWhileRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := &fakeRegistry{put: func(string, string, httpapi.Registration) (httpapi.Registered, error) {
			return httpapi.Registered{}, httpapi.ErrNoLeader
		}}
		r := registrarIn(t, t.TempDir(), 0, network, newTableStore(fsm.Table{}))
		defer mustRun(t, r)()
		synctest.Sleep(time.Minute)
		if n := network.count(); n < 12 || n > 20 { // 0.1 0.2 0.4 0.8 1.6 3.2 5 5 …
			t.Errorf("%d tries in a minute", n)
		}
		if r.status() != "not registered: no leader" {
			t.Error(r.status())
		}
	})
}

// The table may never match a registration, so the registrar retries with a growing backoff. A
// table without nodes, like the legacy server's, counts as matching.
func TestRegistrarBacksOffWhenTableNeverMatches(t *testing.T) {
	for _, c := range []struct {
		says fsm.Collector
		most int
	}{
		{fsm.Collector{ID: "c1", Cluster: "c", Address: "a", Port: 10100}, 6}, // no node id
		{fsm.Collector{ID: "c1", Cluster: "c", Address: "b", Port: 10100}, 20},
	} {
		synctest.Test(t, func(t *testing.T) {
			network := &fakeRegistry{put: func(_, id string, reg httpapi.Registration) (httpapi.Registered, error) {
				return httpapi.Registered{ID: id, Port: reg.Port}, nil
			}}
			r := registrarIn(t, t.TempDir(), 10100, network, newTableStore(tableAt(1, c.says)))
			r.cfg.ID, r.address, r.beats = "c1", "a", site.NewHeartbeats(10*time.Second)
			defer mustRun(t, r)()
			synctest.Sleep(59 * time.Second)
			if n := network.count(); n < 6 || n > c.most {
				t.Errorf("a table with %+v: %d registrations in a minute", c.says, n)
			}
		})
	}
}
