package network

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestCollectorsOfUnreachableNodesAreDown(t *testing.T) {
	table := tableAt(1,
		fsm.Collector{ID: "a", Node: "n1"}, fsm.Collector{ID: "b", Node: "n2"}, fsm.Collector{ID: "c"},
		fsm.Collector{ID: "d", Node: "n1", External: true}, // sends heartbeats to any member, so gossip does not apply
	)
	for _, out := range []map[string]bool{nil, {}, {"n3": true}, {"n2": false}} {
		s := newTableStore(table)
		s.setUnreachable(out)
		if down := s.down(); len(down) > 0 {
			t.Errorf("with %v unreachable %v is down", out, down)
		}
	}
	s := newTableStore(table)
	s.setUnreachable(map[string]bool{"n1": true})
	s.setAbsent(map[fsm.CollectorID]time.Time{"c": time.Now()})
	if got := slices.Sorted(maps.Keys(s.down())); !slices.Equal(got, []fsm.CollectorID{"a", "c"}) {
		t.Errorf("the down collectors are %v", got)
	}
}

// StartRegistering must not start a second set of loops, which would never be stopped. It must do
// nothing once the node is stopping or has left.
func TestRegisteringBeginsOnceAndEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := &fakeRegistry{put: func(string, string, httpapi.Registration) (httpapi.Registered, error) {
			return httpapi.Registered{}, httpapi.ErrNoLeader
		}}
		r := registrarIn(t, t.TempDir(), 0, network, newTableStore(fsm.Table{}))
		if err := r.begin(t.Context()); err != nil {
			t.Fatal(err)
		}
		n := networkOf(r)
		n.Collectors.StartRegistering()
		n.Collectors.StartRegistering()
		synctest.Wait()
		if network.count() != 1 {
			t.Errorf("%d registrations, want 1", network.count())
		}
		n.Collectors.registrars.stopLoops() // would block forever if there were a second loop
		for what, end := range map[string]func(n *Network){
			"it stops": (*Network).StopRegistering, "it has left": func(n *Network) { _ = n.Departure.leave(func() error { return nil }) },
		} {
			n := networkOf(r)
			end(n)
			n.Collectors.StartRegistering()
			synctest.Wait()
			if network.count() != 1 {
				t.Errorf("registered although %s", what)
			}
		}
	})
}

// The second of two concurrent leave requests is rejected, because it could undo the work of the
// first.
func TestOnlyOneLeaveRunsAtATime(t *testing.T) {
	n, failed := networkOf(), errors.New("refused")
	err := n.Departure.leave(func() error {
		if err := n.Departure.leave(func() error { return nil }); !errors.Is(err, httpapi.ErrConflict) {
			t.Errorf("second call: %v", err)
		}
		return failed
	})
	if !errors.Is(err, failed) || n.Departure.HasLeft() {
		t.Errorf("first call: %v, left: %t", err, n.Departure.HasLeft())
	}
	if err := n.Departure.leave(func() error { return nil }); err != nil || !n.Departure.HasLeft() {
		t.Errorf("after the first call failed: %v, left: %t", err, n.Departure.HasLeft())
	}
}

func TestMembershipViewShowsThisNodeUntilThereIsGossip(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		self := voters.Member{ID: "n", Alive: true}
		s := newMembershipView(self)
		changed := s.Changed()
		if got := s.Members(); len(got) != 1 || got[0] != self {
			t.Errorf("before gossip is open: %+v", got)
		}
		pool, err := membership.Open(t.Context(), membership.Config{
			Meta:   membership.Meta{NodeID: datadir.NewID(), Name: "n", Incarnation: 3, HTTPPort: 1, RaftPort: 2, Level: fsm.LevelCurrent},
			Listen: "127.0.0.1:0", Stack: simnet.Machine(t).Stack(),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = pool.Close(t.Context()) }()
		s.attach(pool)
		<-changed
		got := s.Members()
		if len(got) != 1 || got[0].Incarnation != 3 || !got[0].Alive || got[0].Raft != "127.0.0.1:2" || got[0].HTTP != "127.0.0.1:1" {
			t.Errorf("with gossip: %+v", got)
		}
	})
}

func TestStoppingOrLeavingMembersDoNotCountAsAlive(t *testing.T) {
	for _, c := range []struct {
		state          membership.State
		intent         membership.Intent
		alive, leaving bool
	}{
		{membership.StateAlive, membership.IntentNone, true, false},
		{membership.StateSuspect, membership.IntentNone, true, false},
		{membership.StateFailed, membership.IntentNone, false, false},
		{membership.StateLeft, membership.IntentNone, false, false},
		{membership.StateAlive, membership.IntentStop, false, false},
		{membership.StateAlive, membership.IntentLeave, false, true},
	} {
		m := consensusMember(membership.Member{Meta: membership.Meta{Intent: c.intent}, State: c.state})
		if m.Alive != c.alive || m.Leaving != c.leaving {
			t.Errorf("%s with intent %q: %+v", c.state, c.intent, m)
		}
	}
}

// A table from a legacy server, or from a run without a network, has an index that did not come
// from raft. The network's first table replaces it, however low its index is.
func TestMemberAcceptsTheFirstTableOfItsNetwork(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		file := memberFile(t, "n1", "127.0.0.1:0", "", "")
		data := filepath.Join(filepath.Dir(file), "data")
		raw, err := fsm.EncodeTable(tableAt(500_000))
		if err == nil {
			err = os.MkdirAll(data, 0o750)
		}
		if err != nil {
			t.Fatal(err)
		}
		mustWrite(t, filepath.Join(data, datadir.TableFile), string(raw))
		n := mustOpen(t, mustLoadFile(t, file))
		if table := n.now(); len(table.Clusters) > 1 {
			t.Errorf("unexpected initial table %+v", table)
		}
		eventually(t, "a leader with a network id", func() (bool, string) {
			return n.Status().Role == httpapi.RoleLeader && n.ID() != "", fmt.Sprintf("%+v", n.Status())
		})
		if err := n.PutCluster(t.Context(), "mine", httpapi.ClusterSpec{Mode: fsm.ModeOne}); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the table of the network", func() (bool, string) {
			table := n.now()
			_, mine := table.Clusters["mine"]
			return mine && table.Index < 500_000, fmt.Sprintf("%+v", table)
		})
	})
}
