package membership

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestNodesWithTheSameSeedsFindEachOther(t *testing.T) {
	for _, n := range []int{3, 7} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newTestNetwork(t, "n1:10090", "n2:10090", "n3", "nobody:10090")
				for i := 1; i <= 3; i++ {
					l.net.SetName(fmt.Sprintf("n%d", i), strings.TrimSuffix(address(i), ":10090"))
				}
				began := time.Now()
				pools := l.form(n)
				t.Logf("%d nodes formed in %v", n, time.Since(began))
				for i, p := range pools {
					if p.Addr() != address(i+1) || p.Reason() != "" {
						t.Errorf("node %d: at %s, reason %q", i+1, p.Addr(), p.Reason())
					}
					if got := member(p, 2); got.Address != address(2) || got.HTTP() != "10.0.2.1:10088" || got.Raft() != "10.0.2.1:10089" {
						t.Errorf("node %d sees %+v", i+1, got)
					}
					ids := func(m Member) string { return m.NodeID }
					if !slices.IsSortedFunc(p.Members(), func(a, b Member) int { return strings.Compare(ids(a), ids(b)) }) {
						t.Errorf("node %d: members are not sorted", i+1)
					}
				}
			})
		})
	}
}

func TestIsolatedNodeReportsWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1), "gone:10090", address(9))
		p := l.open(1, address(1), nil)
		l.within(time.Second, "a reason", func() bool { return p.Reason() != "" })
		for _, want := range []string{"gone", "no such host", address(9), "connection refused"} {
			if !strings.Contains(p.Reason(), want) {
				t.Errorf("reason %q does not mention %q", p.Reason(), want)
			}
		}
		if strings.Contains(p.Reason(), address(1)) {
			t.Errorf("the reason mentions the node's own address: %q", p.Reason())
		}
		l.open(9, address(9), nil)
		l.within(20*time.Second, "the reason is cleared", func() bool { return p.Reason() == "" && alive(p) == 2 })
	})
}

func TestNodeWithoutSeedsReportsNoProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t)
		p := l.open(1, address(1), nil)
		time.Sleep(time.Minute)
		if p.Reason() != "" || len(p.Members()) != 1 {
			t.Errorf("reason %q, members %v", p.Reason(), p.Members())
		}
	})
}

// All nodes usually detect a dead node within 1.5 s. The test uses fake time, so machine load has
// no effect.
func TestDetectionTime(t *testing.T) {
	for _, n := range []int{3, 5} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			var all, first []time.Duration
			for range 40 {
				synctest.Test(t, func(t *testing.T) {
					l := newTestNetwork(t, address(1), address(2))
					var pools []*Pool
					for i := 1; i <= n; i++ {
						time.Sleep(rand.N(200 * time.Millisecond)) // otherwise all nodes would probe at the same instants
						pools = append(pools, l.open(i, address(i), nil))
					}
					time.Sleep(5*time.Second + rand.N(time.Second))
					victim := n
					l.net.Kill(address(victim))
					gone := func(p *Pool) bool { return state(p, victim) == StateFailed }
					others := pools[:n-1]
					soon := l.within(3*time.Second, "one node detects the failure", func() bool { return slices.ContainsFunc(others, gone) })
					late := l.within(3*time.Second, "all nodes detect the failure", func() bool {
						return !slices.ContainsFunc(others, func(p *Pool) bool { return !gone(p) })
					})
					first, all = append(first, soon), append(all, soon+late)
				})
			}
			slices.Sort(first)
			slices.Sort(all)
			t.Logf("n=%d, %d times: first p50 %v max %v, all p50 %v p90 %v max %v", n, len(all),
				first[len(first)/2], first[len(first)-1], all[len(all)/2], all[len(all)*9/10], all[len(all)-1])
			if all[len(all)*9/10] > 1500*time.Millisecond || all[len(all)-1] > 2*time.Second {
				t.Errorf("seen by all too late: p90 %v, want 1.5 s, max %v, want 2 s", all[len(all)*9/10], all[len(all)-1])
			}
		})
	}
}

// A node reports suspects based on its own probes. The test uses two nodes, because a third node's
// report could mark the member as failed at the same moment.
func TestSuspectIsShownBeforeItFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		pools := l.formQuiet(2)
		since := member(pools[0], 2).Since
		l.net.Kill(address(2))
		l.within(time.Second, "suspect", func() bool { return state(pools[0], 2) == StateSuspect })
		if got := member(pools[0], 2).Since; !got.Equal(since) {
			t.Errorf("the suspicion changed Since from %v to %v", since, got)
		}
		l.within(2*time.Second, "failed", func() bool { return state(pools[0], 2) == StateFailed })
		if got := member(pools[0], 2).Since; !got.After(since) {
			t.Errorf("failed since %v, alive since %v", got, since)
		}
	})
}

func TestSuspectThatRespondsIsAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		pools := l.formQuiet(2)
		l.net.Partition([]string{address(2)}, []string{address(1)})
		l.within(time.Second, "suspect", func() bool { return state(pools[0], 2) == StateSuspect })
		l.net.Heal()
		l.within(time.Second, "alive", func() bool { return state(pools[0], 2) == StateAlive })
		time.Sleep(5 * time.Second)
		if !allSee(pools, 2) {
			t.Errorf("the node was declared failed\n%s", l.log.tail(20))
		}
	})
}

func TestRestartAtNewAddressIsSeenWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1), address(2))
		pools := l.form(3)
		l.net.Kill(address(3))
		again := l.open(3, address(33), func(c *Config) { c.Meta.Incarnation = 2 })
		took := l.within(time.Second, "the new incarnation", func() bool {
			return member(pools[0], 3).Incarnation == 2 && member(pools[1], 3).Incarnation == 2 && alive(again) == 3
		})
		t.Logf("seen after %v", took)
		time.Sleep(10 * time.Second) // meanwhile, the old incarnation is declared failed
		for _, p := range append(pools[:2:2], again) {
			if m := member(p, 3); m.State != StateAlive || m.Address != address(33) || len(p.Members()) != 3 {
				t.Errorf("got %+v among %d members", m, len(p.Members()))
			}
			if r := p.Refusals(); len(r) > 0 {
				t.Errorf("a restart caused rejections: %+v", r)
			}
		}
	})
}

func TestAllRestartedAtNewAddressesMeetAgainByName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, "n1:10090", "all:10090")
		l.net.SetName("n1", "10.0.1.1")
		pools := l.form(3)
		for i, p := range pools {
			l.net.Kill(address(i + 1))
			if err := p.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		l.net.SetName("n1")
		var again []*Pool
		for i := 1; i <= 3; i++ {
			again = append(again, l.open(i, address(100+i), func(c *Config) { c.Meta.Incarnation = 2 }))
		}
		time.Sleep(time.Minute)
		if allSee(again, 2) {
			t.Fatal("the nodes joined although no seed resolves")
		}
		l.net.SetName("all", "10.0.99.1", "10.0.101.1", "10.0.102.1", "10.0.103.1") // like the DNS name of a container service
		took := l.within(20*time.Second, "all nodes join", func() bool { return allSee(again, 3) })
		t.Logf("joined %v after the name resolved", took)
	})
}

func TestRestoredNodeIsAdmittedWithLowerIncarnation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		a := l.open(1, address(1), nil)
		b := l.open(2, address(2), func(c *Config) { c.Meta.Incarnation = 9 })
		l.within(time.Minute, "both nodes are alive", func() bool { return allSee([]*Pool{a, b}, 2) })
		l.net.Kill(address(2))
		l.within(3*time.Second, "failed", func() bool { return state(a, 2) == StateFailed })
		l.open(2, address(2), func(c *Config) { c.Meta.Incarnation = 5 })
		l.within(time.Second, "back", func() bool { return state(a, 2) == StateAlive && member(a, 2).Incarnation == 5 })
	})
}

func TestUpdatesSpreadAndAreCoalesced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		pools := l.form(7)
		since := member(pools[6], 1).Since
		seen := make(map[int]bool)
		for i := range 100 {
			pools[0].Update(func(m *Meta) { m.Expect, m.Role, m.NodeID, m.Incarnation = i, RoleVoter, nodeID(77), 77 })
			time.Sleep(10 * time.Millisecond)
			seen[member(pools[6], 1).Expect] = true
		}
		if len(seen) > 15 {
			t.Errorf("100 changes in a second were broadcast %d times", len(seen))
		}
		took := l.within(propagationLimit, "all nodes have the update", func() bool {
			return !slices.ContainsFunc(pools, func(p *Pool) bool { m := member(p, 1); return m.Expect != 99 || m.Role != RoleVoter })
		})
		t.Logf("7 nodes had the update after %v", took)
		m := member(pools[6], 1)
		if m.Incarnation != 1 || !m.Since.Equal(since) {
			t.Errorf("an update changed the identity or Since: %+v, Since was %v", m, since)
		}
		pools[0].Update(func(m *Meta) { m.Name = strings.Repeat("x", MaxNameBytes+1) })
		if got := member(pools[0], 1).Name; got != "n1" {
			t.Errorf("an overlong name was accepted: %q", got)
		}
	})
}

func TestChangedIsClosedAtEachChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		p := l.open(1, address(1), nil)
		changed := p.Changed()
		l.open(2, address(2), nil)
		<-changed
		l.within(time.Second, "two", func() bool { return alive(p) == 2 })
		changed = p.Changed()
		p.Update(func(*Meta) {}) // no change
		time.Sleep(20 * time.Second)
		select {
		case <-changed:
			t.Error("the channel was closed without a change")
		default:
		}
		l.net.Kill(address(2))
		<-changed
	})
}

func TestForgetRemovesOnlyDeadNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		pools := l.form(2)
		l.net.Kill(address(2))
		l.within(3*time.Second, "failed", func() bool { return state(pools[0], 2) == StateFailed })
		pools[0].Forget(nodeID(1))
		if state(pools[0], 1) != StateAlive {
			t.Error("a live node was forgotten")
		}
		pools[0].Forget(nodeID(2))
		if state(pools[0], 2) != "" {
			t.Error("a node that failed was not forgotten")
		}
		l.open(2, address(2), func(c *Config) { c.Meta.Incarnation = 2 })
		l.within(time.Second, "the forgotten node rejoins", func() bool { return alive(pools[0]) == 2 })
	})
}

// A container's name may not be known to its name server yet.
func TestUnresolvedAdvertisedNameDoesNotPreventStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t)
		p := l.open(1, address(1), func(c *Config) { c.Advertise = "n1" })
		synctest.Wait()
		if p.Addr() != address(1) || !strings.Contains(l.log.String(), "cannot use the advertised name") {
			t.Errorf("unexpected address %s, or no warning in the log:\n%s", p.Addr(), l.log.tail(10))
		}
	})
}

func TestCloseIsTemporaryAndLeaveIsPermanent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		pools := l.form(7)
		began := time.Now()
		if err := pools[6].Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("Close took %v", took)
		}
		if err := pools[5].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		rest := pools[:5]
		l.within(propagationLimit, "all nodes see the departures", func() bool { return allSee(rest, 5) })
		// Gossip may detect that a node is gone before it receives the node's intent.
		informed := slices.DeleteFunc(slices.Clone(rest), func(p *Pool) bool {
			stopped, gone := member(p, 7), member(p, 6)
			return stopped.State != StateLeft || stopped.Intent != IntentStop || gone.State != StateLeft || gone.Intent != IntentLeave
		})
		if len(informed) < 4 {
			t.Fatalf("%d of 5 know who stopped and who left", len(informed))
		}
		observer := informed[0]
		if s := member(pools[5], 6); s.State != StateLeft || s.Intent != IntentLeave {
			t.Errorf("the node that left sees itself as %s with intent %q", s.State, s.Intent)
		}
		time.Sleep(2 * time.Minute) // no join loop may bring the node back
		if !allSee(rest, 5) || alive(pools[5]) != 5 {
			t.Error("the node that left has rejoined, or no longer sees the others")
		}
		if err := pools[5].Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		observer.expire(time.Now().Add(leftRetention))
		if state(observer, 6) != "" || state(observer, 7) != StateLeft {
			t.Error("after an hour, the node that left must be forgotten and the stopped node must be listed")
		}
		again := l.open(7, address(7), func(c *Config) { c.Meta.Incarnation = 2 })
		l.within(propagationLimit, "the stopped node rejoins", func() bool { return allSee(append(rest, again), 6) })
		if m := member(observer, 7); m.Intent != IntentNone {
			t.Errorf("the restarted node still has the intent %s", m.Intent)
		}
	})
}

// A pending update must not replace the intent.
func TestStopRightAfterUpdateIsSeenAsStop(t *testing.T) {
	for range 30 {
		synctest.Test(t, func(t *testing.T) {
			l := newTestNetwork(t, address(1))
			pools := l.form(3)
			time.Sleep(time.Second)
			pools[2].Update(func(m *Meta) { m.Role = RoleVoter })
			l.within(time.Second, "the update arrives", func() bool { return member(pools[0], 3).Role == RoleVoter })
			pools[2].Update(func(m *Meta) { m.Role = RoleNonvoter })
			if err := pools[2].Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			l.within(time.Second, "the stop is seen", func() bool { return allSee(pools[:2], 2) })
			for _, p := range pools[:2] {
				if m := member(p, 3); m.Intent != IntentStop || m.State != StateLeft || m.Role != RoleNonvoter {
					t.Errorf("seen as %s, %q, %q", m.State, m.Intent, m.Role)
				}
			}
		})
	}
}

func TestLeaveAndCloseInAnyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		pools := l.form(2)
		for range 2 {
			if err := pools[1].Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 {
			if err := pools[1].Close(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if err := pools[1].Leave(t.Context()); !errors.Is(err, ErrClosed) {
			t.Errorf("Leave after Close: %v, want ErrClosed", err)
		}
		pools[1].Update(func(m *Meta) { m.Expect = 3 })
		pools[1].Forget(nodeID(1))
		if m := member(pools[0], 2); m.State != StateLeft || m.Intent != IntentLeave {
			t.Errorf("Close changed the leave to state %s with intent %q", m.State, m.Intent)
		}
		if len(pools[1].Members()) != 2 {
			t.Error("Members lost the last known state after Close")
		}
	})
}

func TestIntentToLeaveOutlivesClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		pools := l.form(2)
		pools[1].Update(func(m *Meta) { m.Intent = IntentLeave })
		if err := pools[1].Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		l.within(time.Second, "the node is seen as left", func() bool { return member(pools[0], 2).Intent == IntentLeave && state(pools[0], 2) == StateLeft })
	})
}

// Close waits neither for unreachable nodes nor for a dial in progress.
func TestCloseIsBoundedWithoutResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		pools := l.form(3)
		l.net.Partition([]string{address(1)}, []string{address(2), address(3)})
		time.Sleep(30 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		began := time.Now()
		if err := pools[0].Close(ctx); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > streamTimeout+time.Second {
			t.Errorf("Close took %v", took)
		}
	})
}

func TestStoppedAndFailedAreKeptForThreeDays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		tab := newTable(Member{Meta: testMeta(1)})
		for i := 2; i <= 4; i++ {
			tab.setAlive(Member{Meta: testMeta(i), Address: address(i)}, now)
		}
		tab.others[nodeID(3)].Intent = IntentStop
		tab.others[nodeID(4)].Intent = IntentLeave
		for i := 2; i <= 4; i++ {
			tab.setGone(testMeta(i).gossipName(), now)
		}
		shown := func(after time.Duration) (n int) {
			tab.expire(now.Add(after))
			return len(tab.others)
		}
		if shown(time.Hour) != 3 || shown(time.Hour+1) != 2 || shown(72*time.Hour) != 2 || shown(72*time.Hour+1) != 0 {
			t.Error("members expired too early or too late")
		}
	})
}
