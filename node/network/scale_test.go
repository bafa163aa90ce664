package network

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/admin/tables"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// voterStub serves the table to followers as a voter does.
type voterStub struct {
	*Network // only its table store is set
	server   *httptest.Server
}

func (v voterStub) Status() httpapi.Status {
	return httpapi.Status{NetworkID: "network", Index: v.tables.index(), Ready: true}
}

func newVoterStub(t *testing.T) voterStub {
	v := voterStub{Network: &Network{deps: deps{id: &datadir.Keeper{}, tables: newTableStore(fsm.Table{})}}}
	v.server = simnet.Serve(t, admin.New(admin.Config{}, statusAndTable(v.Status, tables.Config{Network: v, Static: true})))
	return v
}

// largeTable returns a table with one collector on each of 200 nodes. Its content differs for each
// index.
func largeTable(index uint64) fsm.Table {
	t := fsm.Table{Index: index, Clusters: map[fsm.ClusterName]fsm.Cluster{}}
	for i := range 200 {
		name := fsm.ClusterName(fmt.Sprintf("cluster-%d", i%20))
		c := t.Clusters[name]
		c.Name, c.Mode, c.FailoverAfter = name, fsm.ModeAll, time.Duration(index)*time.Second
		c.Collectors = append(c.Collectors, fsm.Collector{
			ID: fsm.CollectorID(fmt.Sprintf("collector-%d", i)), Cluster: name, Node: fmt.Sprintf("node-%d", i),
			Address: fmt.Sprintf("127.1.0.%d", i), Port: 10100, State: fsm.StateActive,
		})
		fsm.SortCollectors(c.Collectors)
		t.Clusters[name] = c
	}
	return t
}

// mustSee waits until all followers have the table with the given index, and returns the time
// elapsed since since.
func mustSee(t *testing.T, followers []*tableStore, index uint64, since time.Time) time.Duration {
	t.Helper()
	for i, f := range followers {
		for {
			table, changed := f.get()
			if table.Index >= index {
				break
			}
			select {
			case <-changed:
			case <-time.After(time.Minute):
				t.Fatalf("follower %d has table index %d, want %d", i, table.Index, index)
			}
		}
	}
	return time.Since(since)
}

// Package consensus tests how a change reaches the voters, and that followers add no raft traffic.
func TestFollowersSeeEveryChange(t *testing.T) {
	t.Parallel()
	followers := tier.Sample(t, 45, 195)
	simnet.Test(t, func(t *testing.T) {
		if slowest, _ := mustPropagate(t, followers); slowest > 0 {
			t.Errorf("a change waited for %s although all voters were running", slowest)
		}
	})
}

// If a node's voter dies at the moment of a change, the node switches to another voter at once.
func TestFollowersSeeAChangeWithinTwoSeconds(t *testing.T) {
	tier.Measured(t)
	const limit = 2 * time.Second
	slowest, afterFailure := mustPropagate(t, 995)
	if slowest > limit {
		t.Errorf("one change took %s to reach all nodes, more than %s", slowest, limit)
	}
	if afterFailure > limit*5/2 {
		t.Errorf("after a voter died, a change took %s to reach all nodes", afterFailure)
	}
}

// mustPropagate lets n nodes follow the table of five voters by long poll. Each node must see every
// change. It returns the longest time that a change took with all voters, and after a voter died.
func mustPropagate(t *testing.T, n int) (slowest, afterFailure time.Duration) {
	t.Helper()
	var voters []voterStub
	var addrs []string
	for range 5 {
		v := newVoterStub(t)
		voters, addrs = append(voters, v), append(addrs, v.server.URL)
	}
	index := uint64(0)
	change := func() time.Time {
		index++
		table := largeTable(index)
		for _, v := range voters {
			v.tables.offer(table)
		}
		return time.Now()
	}
	change()

	ctx, cancel := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	t.Cleanup(loops.Wait)
	t.Cleanup(cancel)
	followers := make([]*tableStore, n)
	for i := range followers {
		followers[i] = newTableStore(fsm.Table{})
		f := newFollower(deps{id: new(datadir.Keeper), tables: followers[i], log: slog.New(slog.DiscardHandler), clients: newClientPool(accessOf(t))},
			func() []string { return addrs }, func(string) error { return nil })
		loops.Go(func() {
			defer f.clients.close()
			f.follow(ctx, func() bool { return true })
		})
	}
	t.Logf("%d nodes have the first table after %s", n, mustSee(t, followers, index, time.Now()))
	var took []time.Duration
	for range 10 {
		took = append(took, mustSee(t, followers, index, change()))
	}
	slices.Sort(took)
	t.Logf("all have a change after %s, at the slowest %s", took[5], took[9])
	for _, v := range voters[:2] {
		if err := v.server.Listener.Close(); err != nil { // close it first, or its followers would reconnect
			t.Error(err)
		}
		v.server.CloseClientConnections()
		took := mustSee(t, followers, index, change())
		t.Logf("all nodes have a change %s after a voter died", took)
		afterFailure = max(afterFailure, took)
	}
	return took[9], afterFailure
}
