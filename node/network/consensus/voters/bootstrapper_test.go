package voters

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// formTime is how long nodes that start together need to form a network. A node that is queried
// before it sees the others rejects the query, which is retried after a second.
const formTime = 1500 * time.Millisecond

// wantNetworks sleeps for d and then compares the bootstrapped networks with want.
func wantNetworks(t *testing.T, v *fakeNodes, d time.Duration, want ...[]string) {
	t.Helper()
	synctest.Sleep(d)
	if diff := cmp.Diff(want, v.networks()); diff != "" {
		t.Errorf("after %s: -want +got\n%s", d, diff)
	}
}

func wantReason(t *testing.T, n *fakeNode, want string) {
	t.Helper()
	synctest.Wait()
	if got := n.lastReason(); !strings.Contains(got, want) {
		t.Errorf("node %s reports %q, want %q", n.Self, got, want)
	}
}

func TestThreeFormANetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		three := v.start("3", 3)
		wantNetworks(t, v, time.Minute)
		wantReason(t, three, "found 1 of 3 nodes (n3)")
		two := v.start("2", 3)
		wantNetworks(t, v, time.Minute)
		wantReason(t, two, "found 2 of 3 nodes (n2, n3)")
		one := v.start("1", 3)
		wantNetworks(t, v, formTime, []string{"1", "2", "3"})
		wantReason(t, one, "")
		if n := two.asked + three.asked; n != 0 {
			t.Errorf("nodes without the lowest id sent %d queries", n)
		}
		one.joinNetwork("net")
		wantNetworks(t, v, time.Minute, []string{"1", "2", "3"})
		wantReason(t, two, "waiting to be added to the network of n1")
		two.joinNetwork("net")
		wantNetworks(t, v, time.Minute, []string{"1", "2", "3"})
		if reason := two.lastReason(); reason != "" {
			t.Errorf("a node with a network reports %q", reason)
		}
	})
}

func TestLowestIDsFormTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		v.lost = func(string, string) bool { return true }
		for _, id := range []string{"5", "4", "3", "2", "1"} {
			v.start(id, 3)
		}
		wantNetworks(t, v, time.Minute)
		wantReason(t, v.byID["1"], "n2 cannot be queried: connection refused")
		wantReason(t, v.byID["4"], "found 3 of 3 nodes (n1, n2, n3); waiting for n1 to bootstrap it")
		v.mu.Lock()
		v.lost = nil
		v.mu.Unlock()
		wantNetworks(t, v, 2*time.Second, []string{"1", "2", "3"})
	})
}

func TestOneFormsAloneAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		v.start("1", 1)
		wantNetworks(t, v, 0, []string{"1"})
	})
}

func TestJoinOnlyNeverForms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		one := v.start("1", 0)
		wantReason(t, one, "no other member responds")
		v.start("2", 0)
		wantNetworks(t, v, time.Hour)
		wantReason(t, one, "no network has formed yet on n2; to form one, set bootstrap_expect")
		v.start("3", 1).joinNetwork("net")
		wantReason(t, one, "waiting to be added to the network of n3")
	})
}

func TestNodeWithoutExpectIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		one, two := v.start("1", 3), v.start("2", 0)
		v.start("3", 3)
		wantNetworks(t, v, time.Minute)
		wantReason(t, one, "found 2 of 3 nodes (n1, n3); without bootstrap_expect: n2")
		if reason := two.lastReason(); strings.Contains(reason, "bootstrap_expect") {
			t.Errorf("a node that only joins reports %q", reason)
		}
	})
}

func TestExpectMismatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		one, two := v.start("1", 2), v.start("2", 5)
		v.start("3", 2)
		wantNetworks(t, v, time.Hour)
		wantReason(t, one, "bootstrap_expect differs: n2 has 5 and this node has 2; set the same value on all nodes")
		wantReason(t, two, "bootstrap_expect differs: n1 has 2 and this node has 5")
	})
}

func TestNameClashPreventsBootstrap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		one := v.start("1", 2)
		one.gossip.put(Member{ID: "2", Name: "n1", Raft: "h2:1", HTTP: "h2:2", Alive: true, Expect: 2})
		wantNetworks(t, v, time.Hour)
		wantReason(t, one, "two nodes are named n1")
	})
}

func TestUnknownRaftAddressWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		one := v.start("1", 2)
		one.gossip.put(Member{ID: "2", Name: "n2", HTTP: "h2:2", Alive: true, Expect: 2})
		wantNetworks(t, v, time.Hour)
		wantReason(t, one, "n2 has not announced its raft address")
	})
}

func TestSlowResponsesPreventBootstrap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		v.delay = func(string, string) time.Duration { return queryTimeout + time.Second }
		one := v.start("1", 2)
		v.start("2", 2)
		wantNetworks(t, v, time.Hour)
		wantReason(t, one, "n2 cannot be queried: context deadline exceeded")
	})
}

// An agreement does not count if it arrives after the promise may have expired.
func TestLateResponsesPreventBootstrap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		v.ignoreContext = true
		v.delay = func(string, string) time.Duration { return promiseLifetime + time.Second }
		one := v.start("1", 2)
		v.start("2", 2)
		wantNetworks(t, v, 10*time.Minute)
		wantReason(t, one, "the other nodes did not respond in time")
		time.Sleep(time.Minute) // let the pending queries finish
	})
}

// Gossip sees all nodes, but one of them cannot be queried.
func TestUnreachableNodePreventsBootstrap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		v.lost = func(_, to string) bool { return to == "3" }
		for _, id := range []string{"1", "2", "3"} {
			v.start(id, 3)
		}
		wantNetworks(t, v, time.Hour)
		wantReason(t, v.byID["1"], "n3 cannot be queried")
	})
}

// The initiator and one of the queried nodes see different sets of nodes.
func TestDifferentVoterListsPreventBootstrap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		v.lost = func(string, string) bool { return true }
		for _, id := range []string{"1", "2", "3", "4"} {
			v.start(id, 3)
		}
		v.byID["2"].limitView("3", "4")
		v.mu.Lock()
		v.lost = nil
		v.mu.Unlock()
		wantNetworks(t, v, time.Hour)
		wantReason(t, v.byID["1"], "n2 rejected the bootstrap: it has found 3 of 3 nodes: n2, n3, n4")
		wantReason(t, v.byID["2"], "n3 rejected the bootstrap: it has found 4 of 3 nodes: n1, n2, n3, n4")
	})
}

// The initiator is lost with its disk before any other node learns of the bootstrap.
func TestBootstrapperWipedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		for _, id := range []string{"1", "2", "3"} {
			v.start(id, 3)
		}
		wantNetworks(t, v, formTime, []string{"1", "2", "3"})
		v.byID["1"].kill()
		v.start("4", 3)
		wantNetworks(t, v, 20*time.Second, []string{"1", "2", "3"})
		wantReason(t, v.byID["2"], "agreed to a bootstrap by node n1")
		wantNetworks(t, v, 15*time.Second, []string{"1", "2", "3"}, []string{"2", "3", "4"})
	})
}

// An initiator that is wiped later sees the network that it bootstrapped, and waits to be added.
func TestBootstrapperWipedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		for _, id := range []string{"1", "2", "3"} {
			v.start(id, 3)
		}
		wantNetworks(t, v, formTime, []string{"1", "2", "3"})
		v.byID["2"].joinNetwork("net")
		v.byID["3"].joinNetwork("net")
		v.byID["1"].kill()
		again := v.start("0", 3)
		wantNetworks(t, v, time.Hour, []string{"1", "2", "3"})
		wantReason(t, again, "waiting to be added to the network of n2, n3")
	})
}

// A node that knows its network but has no raft state never bootstraps another network, even if no
// node of its own network is alive.
func TestKnownNetworkIsNotBootstrappedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		v.start("2", 3).joinNetwork("net")
		one := v.start("1", 3)
		v.mu.Lock()
		one.own = "net"
		v.mu.Unlock()
		wantNetworks(t, v, time.Minute)
		wantReason(t, one, "")
		v.byID["2"].kill()
		v.start("3", 3)
		v.start("4", 3)
		wantNetworks(t, v, time.Hour)
		wantReason(t, one, "waiting for a node of network net: none is reachable")
	})
}

func TestKnownSingleNodeNetworkIsNotBootstrappedAgain(t *testing.T) {
	v := newFakeNodes(t)
	n := &fakeNode{v: v, gossip: newGossip(member("1")), own: "net"}
	n.Bootstrapper = &Bootstrapper{Self: "1", Expect: 1, Members: n.gossip, Logger: slog.New(slog.DiscardHandler), NetworkID: n.network, Bootstrap: n.bootstrap}
	if reason := n.try(t.Context()); !strings.HasPrefix(reason, "waiting for a node of network net: none is reachable; start a member") {
		t.Errorf("unexpected reason %q", reason)
	}
	if len(v.networks()) > 0 {
		t.Error("a second network was bootstrapped")
	}
}

func TestNodeWithStateSendsNoQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newFakeNodes(t)
		v.start("2", 2).joinNetwork("")
		one := v.start("1", 2)
		one.joinNetwork("")
		wantNetworks(t, v, time.Hour)
		if one.asked != 0 {
			t.Errorf("the node sent %d queries", one.asked)
		}
	})
}

func TestAnswer(t *testing.T) {
	list := []string{"1", "2", "3"}
	for _, test := range []struct {
		name string
		q    Query
		when func(*fakeNode)
		want string // part of the reason; empty if the node agrees
	}{
		{"agrees", Query{From: "1", Expect: 3, Members: list}, nil, ""},
		{"agrees in any order", Query{From: "1", Expect: 3, Members: []string{"3", "1", "2"}}, nil, ""},
		{"state", Query{From: "1", Expect: 3, Members: list}, func(n *fakeNode) { n.state = true }, "already belongs to a network"},
		{"network", Query{From: "1", Expect: 3, Members: list}, func(n *fakeNode) { n.own = "net" }, "already belongs to a network"},
		{"sees another network", Query{From: "1", Expect: 3, Members: list}, func(n *fakeNode) { n.gossip.put(Member{ID: "9", Name: "n9", Alive: true, HasState: true}) }, "existing network on n9"},
		{"join only", Query{From: "1", Expect: 3, Members: list}, func(n *fakeNode) { n.Expect = 0 }, "only joins"},
		{"expect", Query{From: "1", Expect: 4, Members: list}, nil, "bootstrap_expect is 3, not 4"},
		{"other list", Query{From: "1", Expect: 3, Members: []string{"1", "2", "4"}}, nil, "found 3 of 3 nodes: n1, n2, n3"},
		{"sees too few nodes", Query{From: "1", Expect: 3, Members: list}, func(n *fakeNode) { n.gossip.forget("3") }, "found 2 of 3 nodes: n1, n2"},
		{"a voter is dead", Query{From: "1", Expect: 3, Members: list}, func(n *fakeNode) { n.gossip.change("3", func(m *Member) { m.Alive = false }) }, "found 2 of 3 nodes: n1, n2"},
		{"empty list and no members", Query{From: "1", Expect: 3}, func(n *fakeNode) { n.gossip.forget("1"); n.gossip.forget("2"); n.gossip.forget("3") }, "found 0 of 3"},
		{"a voter is leaving", Query{From: "1", Expect: 3, Members: list}, func(n *fakeNode) { n.gossip.change("3", func(m *Member) { m.Leaving = true }) }, "found 2 of 3 nodes: n1, n2"},
		{"not the lowest", Query{From: "3", Expect: 3, Members: list}, nil, "lowest id must start"},
		{"promised", Query{From: "1", Expect: 3, Members: list}, func(n *fakeNode) { n.promise("0") }, "agreed to a bootstrap by node 0"},
		{"promised to the same", Query{From: "1", Expect: 3, Members: list}, func(n *fakeNode) { n.promise("1") }, ""},
		{"own attempt yields to a lower id", Query{From: "1", Expect: 3, Members: list}, func(n *fakeNode) { n.begin() }, ""},
		{"founding", Query{From: "1", Expect: 3, Members: list}, func(n *fakeNode) { n.begin(); n.commit() }, "already bootstrapping"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := newFakeNodes(t)
				v.lost = func(string, string) bool { return true }
				for _, id := range list {
					v.start(id, 3)
				}
				n := v.byID["2"]
				n.stop()
				if test.when != nil {
					test.when(n)
				}
				a := n.Answer(test.q)
				if a.OK != (test.want == "") || !strings.Contains(a.Reason, test.want) {
					t.Errorf("got %+v, want the reason %q", a, test.want)
				}
				if a.Expect != n.Expect || a.HasState != n.state || a.NetworkID != n.own {
					t.Errorf("the response misdescribes the node: %+v", a)
				}
			})
		})
	}
}

// An initiator makes no promise to a node with a higher id. A promise to a node with a lower id
// cancels its own attempt.
func TestPromiseDuringOwnAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &Bootstrapper{Self: "2", Members: newGossip()}
		if reason := b.begin(); reason != "" {
			t.Fatal(reason)
		}
		if reason := b.promise("3"); reason != "it is starting a bootstrap itself" {
			t.Errorf("to a higher id: %q", reason)
		}
		if reason := b.promise("1"); reason != "" {
			t.Errorf("to a lower id: %q", reason)
		}
		if reason := b.commit(); reason != "forming the network: gave way to a bootstrap by node 1" {
			t.Errorf("commit of its own attempt: %q", reason)
		}
		b.release()
		if reason := b.begin(); reason != "forming the network: agreed to a bootstrap by node 1" {
			t.Errorf("second attempt: %q", reason)
		}
		time.Sleep(promiseLifetime)
		if reason := b.begin(); reason != "" {
			t.Errorf("after the promise expired: %q", reason)
		}
	})
}

// No node may be a voter of two networks, whatever the nodes see and whichever queries are lost.
// This holds as long as a promise lasts longer than a new network takes to reach its voters.
func TestNoNodeIsBootstrappedTwice(t *testing.T) {
	formed := 0
	for seed := range uint64(150) {
		synctest.Test(t, func(t *testing.T) {
			formed += chaos(t, seed)
		})
	}
	if formed < 50 {
		t.Errorf("only %d networks were formed in all", formed)
	}
}

func chaos(t *testing.T, seed uint64) int {
	v := newFakeNodes(t)
	r, wire := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2)) // v.mu guards wire
	loss := r.Float64() * 0.6
	v.lost = func(string, string) bool { return wire.Float64() < loss }
	v.delay = func(string, string) time.Duration { return time.Duration(wire.IntN(3000)) * time.Millisecond }
	v.adopted = promiseLifetime - queryTimeout
	var all []string
	for i := range 3 + r.IntN(4) {
		id := fmt.Sprint(i)
		all = append(all, id)
		v.start(id, 2+r.IntN(2)*r.IntN(2))
	}
	for range 40 {
		id := all[r.IntN(len(all))]
		other := all[r.IntN(len(all))]
		alive := r.IntN(3) > 0
		if id != other {
			v.byID[id].gossip.change(other, func(m *Member) { m.Alive = alive })
		}
		time.Sleep(time.Duration(r.IntN(2000)) * time.Millisecond)
	}
	seen := make(map[string]bool)
	for _, list := range v.networks() {
		for _, id := range list {
			if seen[id] {
				t.Errorf("node %s is in two of %v", id, v.networks())
			}
			seen[id] = true
		}
	}
	return len(v.networks())
}

func TestExpiredPromisesPreventBootstrap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &Bootstrapper{Self: "2", Members: newGossip()}
		if reason := b.begin(); reason != "" {
			t.Fatal(reason)
		}
		time.Sleep(promiseLifetime)
		if reason := b.commit(); reason == "" {
			t.Error("commit succeeded although the promises may have expired")
		}
		if b.committed {
			t.Error("the bootstrapper is committed")
		}
	})
}
