package network

import (
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// A node that has lost its data directory derives the same collector ids again, so that it receives
// the files queued for them. Different inboxes and nodes get different ids.
func TestIDsOutliveTheDataDirectory(t *testing.T) {
	idOf := func(name, spool string) fsm.CollectorID {
		tables := newTableStore(fsm.Table{})
		r := registrarIn(t, t.TempDir(), 0, grantingRegistry(tables, 10100), tables)
		r.name, r.cfg.Spool = name, spool
		if err := r.begin(t.Context()); err != nil {
			t.Fatal(err)
		}
		return r.effective.ID
	}
	was := idOf("n2", "/in")
	if again := idOf("N2", "/in"); again != was || fsm.CheckIdent(string(was)) != nil {
		t.Errorf("the id is %s, but was %s", again, was)
	}
	if idOf("n2", "/in2") == was || idOf("n3", "/in") == was {
		t.Error("another inbox has the same id")
	}
}

// An id may move to another inbox. The first inbox must then get a new id, or only one of the two
// would receive the files that both should get.
func TestMovedIDStaysWithItsNewInbox(t *testing.T) {
	dir, tables := t.TempDir(), newTableStore(fsm.Table{})
	begin := func(spool string, id fsm.CollectorID) fsm.CollectorID {
		r := registrarIn(t, dir, 0, grantingRegistry(tables, 10100), tables)
		r.cfg.Spool, r.cfg.ID = spool, id
		if err := r.begin(t.Context()); err != nil {
			t.Fatal(err)
		}
		return r.effective.ID
	}
	begin("/old", "x")
	begin("/new", "x")
	if begin("/old", "") == "x" || begin("/new", "") != "x" {
		t.Error("both inboxes have one id")
	}
}

// Only one node can own an id, so the registrar retries until the previous owner is removed.
func TestRegistrarRetriesUntilDeadNodesIDIsFree(t *testing.T) {
	tables := newTableStore(fsm.Table{})
	network := grantingRegistry(tables, 10100)
	answer := network.put
	network.put = func(string, string, httpapi.Registration) (httpapi.Registered, error) {
		return httpapi.Registered{}, httpapi.ErrConflict
	}
	r := registrarIn(t, t.TempDir(), 0, network, tables)
	if err := r.begin(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := r.register(t.Context()); err == nil || !slices.Equal(network.dropped, []fsm.CollectorID{r.effective.ID}) {
		t.Errorf("%v, freeID was called for %v", err, network.dropped)
	}
	network.put = answer
	if _, err := r.register(t.Context()); err != nil || r.effective.Port != 10100 {
		t.Errorf("once the id is free: %+v %v", r.effective, err)
	}
	named := registrarIn(t, t.TempDir(), 0, network, tables)
	named.cfg.ID = "a" // an operator may have configured this id twice
	network.put, network.dropped = func(string, string, httpapi.Registration) (httpapi.Registered, error) {
		return httpapi.Registered{}, httpapi.ErrConflict
	}, nil
	if err := named.begin(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := named.register(t.Context()); err == nil || network.dropped != nil {
		t.Errorf("%v, freeID was called for %v", err, network.dropped)
	}
}

// A node may take the former name of a renamed node. The renamed node keeps its ids, and the new
// node derives other ids deterministically.
func TestRegistrarLeavesLiveNodesIDAlone(t *testing.T) {
	for _, port := range []int{0, 10100} {
		var ids []string
		for range 2 {
			tables := newTableStore(fsm.Table{})
			network := grantingRegistry(tables, 10100)
			answer := network.put
			network.put = func(string, string, httpapi.Registration) (httpapi.Registered, error) {
				return httpapi.Registered{}, httpapi.ErrConflict
			}
			network.kept = true
			r := registrarIn(t, t.TempDir(), port, network, tables)
			if err := r.begin(t.Context()); err != nil {
				t.Fatal(err)
			}
			was := r.effective.ID
			if _, err := r.register(t.Context()); err == nil || r.effective.ID == was || r.stored().ID != r.effective.ID {
				t.Errorf("%v, the id was %s and is %s", err, was, r.effective.ID)
			}
			network.put = answer
			if _, err := r.register(t.Context()); err != nil || r.closeCollector == nil {
				t.Errorf("%v, open %v", err, r.closeCollector != nil)
			}
			ids = append(ids, string(r.effective.ID))
			network.put = func(string, string, httpapi.Registration) (httpapi.Registered, error) {
				return httpapi.Registered{}, httpapi.ErrConflict
			}
			if _, err := r.register(t.Context()); err == nil || string(r.effective.ID) != ids[0] {
				t.Errorf("%v, the id of a registered collector changed", err)
			}
		}
		if ids[0] != ids[1] {
			t.Errorf("without the data directory the id is %s, but was %s", ids[1], ids[0])
		}
	}
}

// Client nodes with the same name on one machine are distinguished by whether the holder's port is
// in use.
func TestLocalNodeWithSameNameKeepsItsID(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		l := simnet.Listen(t, "127.0.0.1:0")
		port := l.Addr().(*net.TCPAddr).Port
		s := newFakeServer(t, "ours", 7)
		s.handler = func(w http.ResponseWriter, r *http.Request) bool {
			if !isTableRequest(r) {
				return false
			}
			one := fsm.Collector{ID: "a", Cluster: "c", Node: "old", Address: "127.0.0.1", Port: port, State: fsm.StateActive, External: true}
			doc := httpapi.NewClusters(tableAt(7, one), func(fsm.Collector) bool { return true })
			doc.NetworkID = "ours"
			return json.NewEncoder(w).Encode(doc) == nil
		}
		c := clientOf(t, s)
		for _, own := range []int{0, port} {
			if kept, err := c.freeID(t.Context(), config.Collector{ID: "a", Cluster: "c", Port: own}); err != nil || kept != (own == 0) {
				t.Errorf("own port %d: kept %v, %v", own, kept, err)
			}
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if kept, err := c.freeID(t.Context(), config.Collector{ID: "a", Cluster: "c"}); err != nil || kept {
			t.Errorf("the holder's port is free: kept %v, %v", kept, err)
		}
	})
}

// A server keeps absent collectors in the table. A client node removes an absent collector that has
// its id, and no other collector.
func TestClientRemovesAbsentHolderOfItsID(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, alive := range []bool{true, false} {
			old := fsm.Collector{ID: "a", Cluster: "c", Node: "old", Address: "127.0.0.1", Port: 10100, State: fsm.StateActive, External: true}
			other := old
			other.ID, other.Port = "b", 10101
			s := newFakeServer(t, "ours", 7)
			var mu sync.Mutex
			var dropped []string
			s.handler = func(w http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodDelete {
					mu.Lock()
					defer mu.Unlock()
					dropped = append(dropped, r.URL.Path)
					w.WriteHeader(http.StatusNoContent)
					return true
				}
				if !isTableRequest(r) {
					return false
				}
				doc := httpapi.NewClusters(tableAt(7, old, other), nil)
				if !alive {
					doc.MarkAbsent(map[fsm.CollectorID]time.Time{"a": time.Unix(1, 0), "b": time.Unix(1, 0)}, 1)
				}
				doc.NetworkID = "ours"
				return json.NewEncoder(w).Encode(doc) == nil
			}
			if kept, err := clientOf(t, s).freeID(t.Context(), config.Collector{ID: "a", Cluster: "c", Port: old.Port}); err != nil || kept {
				t.Error(kept, err)
			}
			mu.Lock()
			if want := !alive; (len(dropped) == 1 && dropped[0] == "/v1/clusters/c/collectors/a") != want {
				t.Errorf("alive %v: dropped %v", alive, dropped)
			}
			mu.Unlock()
		}
	})
}

// An operator hands a collector to a wiped site while that site tries to free the id. The site must not
// delete the collector, whether it sees the table from before or from after the handover.
func TestClientNeverDeletesACollectorThatItWasJustGiven(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const oldSite, newSite = "2a6f09c1-b97a-831a-987e-5f357f665e0c", "2a6f09c1-b97a-831a-987e-5f357f665e0d"
		for self, holder := range map[string]string{newSite: oldSite, "tokenless": "tokenless"} {
			s := newFakeServer(t, "ours", 7)
			s.handler = func(w http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodDelete {
					t.Errorf("%s has deleted the collector", self)
				}
				listed := fsm.Collector{ID: "a", Cluster: "c", Node: holder, Address: "127.0.0.1", Port: 10100, State: fsm.StateActive, External: true}
				doc := httpapi.NewClusters(tableAt(7, listed), nil)
				doc.MarkAbsent(map[fsm.CollectorID]time.Time{"a": time.Unix(1, 0)}, 1)
				doc.NetworkID = "ours"
				return isTableRequest(r) && json.NewEncoder(w).Encode(doc) == nil
			}
			c := clientOf(t, s)
			if err := c.id.Become(self); err != nil {
				t.Fatal(err)
			}
			if kept, err := c.freeID(t.Context(), config.Collector{ID: "a", Cluster: "c", Port: 10100}); err != nil || kept {
				t.Error(kept, err)
			}
		}
	})
}
