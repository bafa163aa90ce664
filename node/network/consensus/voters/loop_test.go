package voters

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func TestLoopGrowsANetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, c := newFakeRaft(t, "1", "1"), newGossip(member("1"))
		r, _ := lead(t, f, c, nil)
		after(t, f, time.Second, "name", "put n1")
		c.put(member("2"))
		after(t, f, time.Second, "put n2", "nonvoter 2 at h2:1")
		after(t, f, time.Hour)
		if reason := r.Reasons()["2"]; reason != "standby voter: a third member is needed for another voter" {
			t.Errorf("unexpected reason for node 2: %q", reason)
		}
		c.put(member("3"))
		after(t, f, 9*time.Second, "put n3", "nonvoter 3 at h3:1")
		after(t, f, 3*time.Second, "voter 2 at h2:1", "voter 3 at h3:1")
		after(t, f, time.Hour)
	})
}

// after sleeps for d and compares the actions executed meanwhile with want.
func after(t *testing.T, f *fakeRaft, d time.Duration, want ...string) {
	t.Helper()
	synctest.Sleep(d)
	if diff := cmp.Diff(want, f.drainActions()); diff != "" {
		t.Errorf("within %s: -want +got\n%s", d, diff)
	}
}

// healthyVoters returns fakes in which the given nodes are healthy voters.
func healthyVoters(t *testing.T, ids ...string) (*fakeRaft, *fakeGossip) {
	f, c := newFakeRaft(t, ids[0], ids...), newGossip()
	f.state.NetworkID = "net"
	for _, id := range ids {
		m := member(id)
		c.put(m)
		f.state.Nodes = append(f.state.Nodes, fsm.Node{ID: m.ID, Name: m.Name, HTTP: m.HTTP})
	}
	return f, c
}

func TestLoopSwapsADeadVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, c := healthyVoters(t, "1", "2", "3")
		c.put(member("4"))
		lead(t, f, c, nil)
		after(t, f, time.Minute, "put n4", "nonvoter 4 at h4:1")
		kill(f, c, "3")
		after(t, f, 29*time.Second)
		after(t, f, 2*time.Second, "voter 4 at h4:1", "demote 3")
		revive(f, c, "3")
		after(t, f, time.Hour)
		kill(f, c, "3")
		after(t, f, 170*time.Minute)
		after(t, f, 20*time.Minute, "remove 3", "delete 3")
	})
}

func kill(f *fakeRaft, c *fakeGossip, id string) {
	f.with(func() { f.silent[id] = true })
	c.change(id, func(m *Member) { m.Alive = false })
}

func revive(f *fakeRaft, c *fakeGossip, id string) {
	f.with(func() { f.silent[id] = false })
	c.change(id, func(m *Member) { m.Alive = true })
}

// A voter that gossip reports dead keeps its vote while it responds to raft.
func TestLoopTrustsRaftOverGossip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, c := healthyVoters(t, "1", "2", "3")
		c.put(member("4"))
		lead(t, f, c, nil)
		after(t, f, time.Minute, "put n4", "nonvoter 4 at h4:1")
		c.change("3", func(m *Member) { m.Alive = false })
		after(t, f, time.Hour)
		f.with(func() { f.silent["3"] = true })
		after(t, f, 29*time.Second)
		after(t, f, 12*time.Second, "voter 4 at h4:1", "demote 3")
	})
}

func TestLoopReactsToGossipAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, c := healthyVoters(t, "1", "2", "3")
		lead(t, f, c, nil)
		after(t, f, time.Minute)
		c.change("2", func(m *Member) { m.Raft = "elsewhere:1" })
		after(t, f, 20*time.Millisecond, "voter 2 at elsewhere:1")
	})
}

func TestLoopRetriesFailedActionAndContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		f, c := healthyVoters(t, "1")
		f.fail["put n2"] = errors.New("no such luck")
		lead(t, f, c, slog.New(slog.NewTextHandler(&log, nil)))
		synctest.Wait()
		c.put(member("2"))
		after(t, f, 900*time.Millisecond, "put n2 failed", "nonvoter 2 at h2:1")
		after(t, f, time.Second, "put n2 failed")
		synctest.Sleep(10 * time.Minute)
		if n := len(f.drainActions()); n < 15 || n > 40 {
			t.Errorf("tried %d times in ten minutes", n)
		}
		if n := strings.Count(log.String(), "no such luck"); n != 1 {
			t.Errorf("logged %d times:\n%s", n, log.String())
		}
		f.with(func() { delete(f.fail, "put n2") })
		after(t, f, 31*time.Second, "put n2")
	})
}

// An action without effect gets a backoff too. Here it is a transfer that leaves the leader
// unchanged.
func TestLoopDoesNotSpin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, c := healthyVoters(t, "1", "2", "3")
		lead(t, f, c, nil)
		synctest.Wait()
		c.change("1", func(m *Member) { m.Leaving = true })
		after(t, f, 900*time.Millisecond, "transfer to 2")
		synctest.Sleep(30 * time.Second)
		if actions := f.drainActions(); len(actions) < 4 || len(actions) > 8 {
			t.Errorf("actions within 30 s: %q", actions)
		}
	})
}

func TestLoopWaitsForTheBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, c := healthyVoters(t, "1")
		c.put(member("2"))
		begin := time.Now()
		f.atBarrier = func() error {
			if time.Since(begin) < 5*time.Second {
				return errors.New("not yet")
			}
			return nil
		}
		lead(t, f, c, nil)
		after(t, f, 4900*time.Millisecond)
		after(t, f, time.Second, "put n2", "nonvoter 2 at h2:1")
	})
}

// A nonvoter that gossip sees but raft cannot reach does not keep another node from taking its
// place. It is not removed, because it would not learn of its removal.
func TestLoopTriesAnotherNonvoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, c := healthyVoters(t, "1", "2", "3", "4")
		for _, id := range []string{"5", "6"} {
			c.put(member(id))
		}
		f.with(func() { f.silent["5"] = true })
		r, _ := lead(t, f, c, nil)
		after(t, f, time.Second, "put n5", "put n6", "nonvoter 5 at h5:1")
		if reason := r.Reasons()["5"]; reason != "does not respond to the leader's raft requests" {
			t.Errorf("unexpected reason for node 5: %q", reason)
		}
		if reason := r.Reasons()["6"]; !strings.HasPrefix(reason, "follows the table") {
			t.Errorf("unexpected reason for node 6: %q", reason)
		}
		after(t, f, 58*time.Second)
		after(t, f, 3*time.Second, "nonvoter 6 at h6:1", "voter 6 at h6:1")
		after(t, f, time.Hour)
		f.with(func() { f.silent["5"] = false })
		after(t, f, 2*time.Second, "remove 5")
	})
}

// Each new leader restarts the timer of a server that gossip does not know.
func TestNewLeaderRestartsTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, c := healthyVoters(t, "1", "2", "3", "4")
		c.forget("4")
		f.silent["4"] = true
		r, stop := lead(t, f, c, nil)
		after(t, f, 170*time.Minute, "demote 4")
		stop()
		if len(r.Reasons()) > 0 {
			t.Error("reasons remain after the leadership has ended")
		}
		lead(t, f, c, nil)
		after(t, f, 170*time.Minute)
		after(t, f, 20*time.Minute, "remove 4", "delete 4")
	})
}

func TestReplacedNodeKeepsItsCollectorsForItsSuccessor(t *testing.T) {
	s := scene("1V 2V 3V 4F:dead=80h,name=n3,inbox")
	if got := steps(s.decide()); len(got) > 0 || s.successors()["4"] != "3" {
		t.Errorf("actions %v, successors %v", got, s.successors())
	}
	if s.hasPendingTimer() {
		t.Error("the leader stays busy for as long as the collectors wait")
	}
	if got := scene("1V 2V 3N 4V:dead=1m,name=n3").successors(); len(got) > 0 {
		t.Errorf("a raft server has a successor: %v", got)
	}
}
