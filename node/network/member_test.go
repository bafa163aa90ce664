package network

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// threeNodes is a network of three nodes in this process. The second runs collector c1.
type threeNodes struct {
	t       *testing.T
	nodes   []*testNode
	clients []*httpapi.Client
}

func newThreeNodes(t *testing.T) *threeNodes {
	t.Helper()
	f := &threeNodes{t: t}
	var gossip []string
	for i := range 3 {
		gossip = append(gossip, fmt.Sprintf("127.0.201.%d:%d", i+1, membership.DefaultPort))
	}
	network := fmt.Sprintf("bootstrap_expect: 3, join: [ %s ]", strings.Join(gossip, ", "))
	for i, g := range gossip {
		more := ""
		if i == 1 {
			more = "collectors: [ { cluster: c, id: c1, address: 127.0.201.2, spool: DIR/in } ]\n"
		}
		n := mustOpen(t, mustLoadFile(t, memberFile(t, fmt.Sprint("n", i+1), g, network, more)))
		f.nodes, f.clients = append(f.nodes, n), append(f.clients, n.mustConnect())
	}
	for _, n := range f.nodes {
		eventually(t, "ready", func() (bool, string) { st := n.Status(); return st.Ready && st.Leader != "", fmt.Sprintf("%+v", st) })
	}
	return f
}

// leader returns the index of the node that reports itself as the leader.
func (f *threeNodes) leader() int {
	f.t.Helper()
	at := -1
	eventually(f.t, "a leader", func() (bool, string) {
		for i, n := range f.nodes {
			if n.Status().Role == httpapi.RoleLeader && n.ID() != "" { // a leader accepts no write before that
				at = i
			}
		}
		return at >= 0, ""
	})
	return at
}

// follower returns the index of a node that is not the leader.
func (f *threeNodes) follower() int { return (f.leader() + 1) % 3 }

func TestNetworkOfThree(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*threeNodes, *testing.T){
		"accepts writes on any node":           (*threeNodes).testWrites,
		"accepts registrations of known nodes": (*threeNodes).testRegistrations,
		"returns the index of a change":        (*threeNodes).testIndexOfChanges,
		"reports members and health":           (*threeNodes).testReports,
		"drains":                               (*threeNodes).testDrain,
		"transfers leadership":                 (*threeNodes).testTransfer,
		"restores a snapshot":                  (*threeNodes).testSnapshot,
		"records the token of a collector":     (*threeNodes).testTokens,
		"hands collectors over":                (*threeNodes).testHandover,
		"removes nodes":                        (*threeNodes).testRemoveAndLeave,
	} {
		simnet.Run(t, name, func(t *testing.T) { test(newThreeNodes(t), t) })
	}
}

func (f *threeNodes) testWrites(t *testing.T) {
	ctx := t.Context()
	for i, c := range f.clients {
		name := fmt.Sprint("w", i)
		if err := c.SetCluster(ctx, name, httpapi.ClusterSpec{Mode: fsm.ModeOne}); err != nil {
			t.Fatalf("through node %d: %v", i, err)
		}
		for j, other := range f.clients { // every node must return the write at once
			table, err := other.ClustersConsistent(ctx)
			if err != nil || table.Clusters[name].Mode != fsm.ModeOne {
				t.Errorf("written through %d, read through %d: %+v %v", i, j, table, err)
			}
		}
		if err := f.clients[(i+1)%3].DeleteCluster(ctx, name); err != nil {
			t.Error(err)
		}
		if err := c.DeleteCluster(ctx, name); !errors.Is(err, httpapi.ErrNotFound) {
			t.Errorf("removed twice: %v", err)
		}
		if err := c.DeleteCluster(ctx, "c"); !errors.Is(err, httpapi.ErrConflict) {
			t.Errorf("deleting a cluster with collectors: %v", err)
		}
	}
	err := f.clients[0].SetCluster(ctx, "x", httpapi.ClusterSpec{Mode: fsm.ModeOne, FailoverAfter: "soon"})
	if !errors.Is(err, httpapi.ErrInvalid) {
		t.Errorf("failover_after soon: %v", err)
	}
}

// A registration records the presented token, not a token that the request body names.
func (f *threeNodes) testTokens(t *testing.T) {
	at := f.nodes[f.follower()]
	for _, id := range []string{"others", "shown"} {
		token := httpapi.Token{ID: id, Scopes: []string{"collect:c"}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}
		if err := at.mustRecords().PutToken(t.Context(), token); err != nil {
			t.Fatal(err)
		}
	}
	reg := httpapi.Registration{Node: "far", Address: "127.0.201.9", Port: 1, External: true, Heartbeat: "10s", Token: "others"}
	eventually(t, "the token's collector", func() (bool, string) { // the token's record may not have arrived yet
		if _, err := at.PutCollector(context.WithValue(t.Context(), shownKey{}, "shown"), "c", "far", reg); err != nil {
			t.Fatal(err)
		}
		all, err := at.mustRecords().Tokens(t.Context())
		return err == nil && len(all.Tokens) == 2 && len(all.Tokens[0].Collectors) == 0 && slices.Equal(all.Tokens[1].Collectors, []string{"far"}), fmt.Sprint(all, err)
	})
	if err := at.mustMember().DeleteCollector(t.Context(), "c", "far"); err != nil {
		t.Error(err)
	}
}

func (f *threeNodes) testReports(t *testing.T) {
	for i, c := range f.clients {
		eventually(t, fmt.Sprint("members and health at node ", i), func() (bool, string) {
			ms, err := c.Members(t.Context())
			h, err2 := c.Health(t.Context())
			voters, leaders := 0, 0
			for _, m := range ms.Members {
				if m.State == string(membership.StateAlive) && m.Role == httpapi.RoleVoter {
					voters++
				}
				if m.Leader && m.Role == httpapi.RoleLeader {
					leaders++
				}
			}
			measured := 0
			for _, n := range h.Nodes {
				if n.Alive && n.Voter && n.Lag != nil {
					measured++
				}
			}
			return voters == 2 && leaders == 1 && measured == 3 && h.Healthy && h.Voters == 3 && h.FailureTolerance == 1 && h.Leader != "" && len(h.Warnings) == 0,
				fmt.Sprintf("%+v %v\n%+v %v", ms, err, h, err2)
		})
	}
}

func (f *threeNodes) testDrain(t *testing.T) {
	state := func(want string) {
		t.Helper()
		for _, n := range f.nodes {
			eventually(t, want, func() (bool, string) {
				c, ok := n.now().Collector("c1")
				return ok && string(c.State) == want && c.Port >= fsm.DefaultPortStart, fmt.Sprintf("%+v", n.now())
			})
		}
	}
	state("active")
	at := f.follower()
	if err := f.clients[at].Drain(t.Context(), "c1"); err != nil {
		t.Fatal(err)
	}
	state("draining")
	if err := f.clients[at].Undrain(t.Context(), "c1"); err != nil {
		t.Fatal(err)
	}
	state("active")
	if err := f.clients[at].Drain(t.Context(), "c9"); !errors.Is(err, httpapi.ErrNotFound) {
		t.Errorf("draining an unknown collector: %v", err)
	}
	if err := f.clients[at].DrainIn(t.Context(), "another", "c1", true); !errors.Is(err, httpapi.ErrNotFound) {
		t.Errorf("draining in the wrong cluster: %v", err)
	}
}

func (f *threeNodes) testTransfer(t *testing.T) {
	was := f.leader()
	to := (was + 1) % 3
	through := (was + 2) % 3
	if err := f.clients[through].TransferLeadership(t.Context(), fmt.Sprint("n", to+1)); err != nil {
		t.Fatal(err)
	}
	for _, n := range f.nodes {
		eventually(t, "the new leader", func() (bool, string) {
			return n.Status().Leader == fmt.Sprint("n", to+1), fmt.Sprintf("%+v", n.Status())
		})
	}
	if err := f.clients[through].TransferLeadership(t.Context(), "nobody"); !errors.Is(err, httpapi.ErrNotFound) {
		t.Errorf("transfer to an unknown node: %v", err)
	}
}

func (f *threeNodes) testSnapshot(t *testing.T) {
	ctx, at := t.Context(), f.follower()
	if err := f.clients[at].SetCluster(ctx, "kept", httpapi.ClusterSpec{Mode: fsm.ModeOne}); err != nil {
		t.Fatal(err)
	}
	var saved bytes.Buffer
	if err := f.clients[at].SaveSnapshot(ctx, &saved); err != nil {
		t.Fatal(err)
	}
	if err := f.clients[at].SetCluster(ctx, "later", httpapi.ClusterSpec{Mode: fsm.ModeOne}); err != nil {
		t.Fatal(err)
	}
	before := f.nodes[0].now().Index
	if err := f.clients[at].RestoreSnapshot(ctx, bytes.NewReader(saved.Bytes()), false); err != nil {
		t.Fatal(err)
	}
	for _, n := range f.nodes {
		eventually(t, "the state of the snapshot", func() (bool, string) {
			table := n.now()
			_, kept := table.Clusters["kept"]
			_, later := table.Clusters["later"]
			return kept && !later && table.Index > before, fmt.Sprintf("%+v", table)
		})
	}
	damaged := bytes.Clone(saved.Bytes())
	damaged[len(damaged)/2] ^= 1
	if err := f.clients[at].RestoreSnapshot(ctx, bytes.NewReader(damaged), false); !errors.Is(err, httpapi.ErrBadSnapshot) {
		t.Errorf("corrupt snapshot: %v", err)
	}
}

func (f *threeNodes) testRemoveAndLeave(t *testing.T) {
	ctx := t.Context()
	if err := f.clients[0].RemoveMember(ctx, "n3"); !errors.Is(err, httpapi.ErrConflict) {
		t.Errorf("removing a live node: %v", err)
	}
	if err := f.nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the dead node is removed", func() (bool, string) {
		err := f.clients[0].RemoveMember(ctx, "n3")
		return err == nil, fmt.Sprint(err)
	})
	eventually(t, "the removed node is no longer listed", func() (bool, string) {
		ms, err := f.clients[1].Members(ctx)
		return err == nil && len(ms.Members) == 2, fmt.Sprintf("%+v %v", ms, err)
	})
	id := f.nodes[1].Status().NodeID
	// With two nodes left, only one is a voter. If the voter leaves, the other node is promoted
	// once it has been alive for long enough.
	if err := f.clients[1].Leave(ctx); err != nil {
		t.Fatal(err)
	}
	select {
	case <-f.nodes[1].Departure.Gone():
	case <-time.After(time.Minute):
		t.Fatal("the node left but did not stop")
	}
	if err := f.nodes[1].Close(); err != nil {
		t.Error(err)
	}
	eventually(t, "its collector is gone", func() (bool, string) {
		_, present := f.nodes[0].now().Collector("c1")
		return !present, fmt.Sprintf("%+v", f.nodes[0].now())
	})
	eventually(t, "the remaining node is healthy", func() (bool, string) {
		h, err := f.clients[0].Health(ctx)
		ms, err2 := f.clients[0].Members(ctx)
		ok := err == nil && err2 == nil && h.Healthy && len(h.Nodes) == 1 && len(h.Warnings) == 0
		for _, one := range ms.Members { // gossip lists the departed node for a while
			ok = ok && one.Reason == ""
		}
		return ok, fmt.Sprintf("%+v %v, %+v %v", h, err, ms, err2)
	})
	if now, err := datadir.ReadIdentity(filepath.Join(f.nodes[1].cfg.DataDir, datadir.IdentityFile)); err != nil || now.NodeID == id || now.NetworkID != "" {
		t.Errorf("unexpected result: %+v %v", now, err)
	}
	if err := f.clients[0].Leave(ctx); !errors.Is(err, httpapi.ErrQuorumRisk) || !f.nodes[0].Status().Ready {
		t.Errorf("the last node must not be able to leave: %v, %+v", err, f.nodes[0].Status())
	}
	if err := f.clients[0].SetCluster(ctx, "alone", httpapi.ClusterSpec{Mode: fsm.ModeAll}); err != nil {
		t.Errorf("write on the last node: %v", err)
	}
}

// openWithFakeLeader opens a node that learns by gossip of a leader with a fake API.
func openWithFakeLeader(t *testing.T, leader *fakeServer) *testNode {
	t.Helper()
	port, err := portOf(strings.TrimPrefix(leader.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	pool, err := membership.Open(t.Context(), membership.Config{
		Meta: membership.Meta{
			NodeID: datadir.NewID(), NetworkID: "", Name: "leader", Incarnation: 1, HTTPPort: port, RaftPort: unusedPort,
			HasState: true, Role: membership.Role(httpapi.RoleLeader), Level: fsm.LevelCurrent,
		},
		Listen: "127.0.0.1:0", Stack: simnet.Machine(t).Stack(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := pool.Close(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
	n := mustOpen(t, mustLoadFile(t, memberFile(t, "n1", "127.0.0.1:0", "join: [ "+pool.Addr()+" ]", "")))
	eventually(t, "the leader is known", func() (bool, string) { st := n.Status(); return st.Leader == "leader", fmt.Sprintf("%+v", st) })
	return n
}

// send sends a PUT request for a cluster to a node. A non-empty id marks the request as forwarded.
func send(t *testing.T, n *testNode, id string) (*http.Response, time.Duration) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+n.Addr()+"/v1/clusters/x", strings.NewReader(`{"mode":"all"}`))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Close = true
	if id != "" {
		req.Header.Set("Relay-Forwarded", id)
	}
	began := time.Now()
	resp, err := simnet.Client(t).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp, time.Since(began)
}

// A write is forwarded to the leader under the same request ID on every attempt. A write that was
// already forwarded is not forwarded again.
func TestWriteIsForwardedUnderOneID(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		leader := newFakeServer(t, "", 7)
		var passedOn atomic.Int64
		var seen sync.Map // request IDs
		leader.handler = func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method != http.MethodPut {
				return false
			}
			passedOn.Add(1)
			id := r.Header.Get("Relay-Forwarded")
			if _, again := seen.LoadOrStore(id, true); again && id != "" {
				w.WriteHeader(http.StatusNoContent)
				return true
			}
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = w.Write([]byte(`{"type":"about:blank","title":"T","status":503,"code":"no-leader"}`))
			return true
		}
		n := openWithFakeLeader(t, leader)
		if resp, took := send(t, n, ""); resp.StatusCode/100 != 2 || passedOn.Load() != 2 || took != leaderCheckInterval {
			t.Errorf("status %d after %v and %d forwarded requests, want a success after one retry", resp.StatusCode, took, passedOn.Load())
		}
		before := passedOn.Load()
		resp, took := send(t, n, "r-1")
		if resp.StatusCode != http.StatusServiceUnavailable || resp.Header.Get("Retry-After") == "" || took != writeBudget {
			t.Errorf("forwarded request to a follower: %d after %v, Retry-After %q", resp.StatusCode, took, resp.Header.Get("Retry-After"))
		}
		if passedOn.Load() > before {
			t.Error("the request was forwarded a second time")
		}
	})
}

func TestWriteWithoutALeaderFailsQuickly(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		leader := newFakeServer(t, "", 7)
		leader.handler = silence
		n := openWithFakeLeader(t, leader)
		resp, took := send(t, n, "")
		if resp.StatusCode != http.StatusServiceUnavailable || took != writeBudget {
			t.Errorf("silent leader: %d after %v", resp.StatusCode, took)
		}
		alone := mustOpen(t, mustLoadFile(t, memberFile(t, "n1", "127.0.0.1:0", fmt.Sprintf("join: [ 127.0.0.1:%d ]", unusedPort), "")))
		if resp, took = send(t, alone, ""); resp.StatusCode != http.StatusServiceUnavailable || took != writeBudget {
			t.Errorf("no leader: %d after %v", resp.StatusCode, took)
		}
		h, err := alone.mustMember().Health(t.Context())
		if err != nil || h.Healthy || len(h.Warnings) != 1 || len(h.Nodes) != 1 || h.Leader != "" {
			t.Errorf("health of an isolated node: %+v %v", h, err)
		}
	})
}

func TestInternalErrorsMapToAPIErrors(t *testing.T) {
	for _, c := range []struct{ inner, want error }{
		{fsm.ErrInvalid, httpapi.ErrInvalid}, {fsm.ErrNotFound, httpapi.ErrNotFound}, {fsm.ErrTaken, httpapi.ErrConflict},
		{fsm.ErrInUse, httpapi.ErrConflict}, {fsm.ErrNoPort, httpapi.ErrNoPort}, {fsm.ErrBadSnapshot, httpapi.ErrBadSnapshot},
		{consensus.ErrQuorum, httpapi.ErrQuorumRisk}, {consensus.ErrUnknownServer, httpapi.ErrNotFound},
		{consensus.ErrWrongNetwork, httpapi.ErrWrongNetwork}, {consensus.ErrUnavailable, httpapi.ErrNoQuorum},
		{consensus.ErrClosed, httpapi.ErrUnavailable}, {&consensus.NotLeaderError{ID: "n"}, httpapi.ErrNoLeader},
		{consensus.ErrTooLarge, httpapi.ErrBadSnapshot}, {consensus.ErrNoState, httpapi.ErrNotInNetwork},
	} {
		got := apierror.From(fmt.Errorf("deep: %w", c.inner))
		if !errors.Is(got, c.want) || !strings.Contains(got.Error(), c.inner.Error()) {
			t.Errorf("%v is mapped to %v, want %v", c.inner, got, c.want)
		}
	}
	if got := apierror.From(errors.New("x")); got.Error() != "x" || apierror.From(nil) != nil {
		t.Errorf("an unmapped error was changed to %v", got)
	}
}
