package membership

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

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
