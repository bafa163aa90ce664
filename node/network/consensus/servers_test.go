package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

func TestTransferNeedsNoElectionTimeout(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		p := other(n, leader)
		if err := leader.Transfer(t.Context(), p.cfg.NodeID); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		if got := n.mustLead(); got != p {
			t.Errorf("the leader is %s, want %s", got.cfg.NodeID, p.cfg.NodeID)
		}
		if took := time.Since(start); took > 300*time.Millisecond {
			t.Errorf("the transfer took %s", took)
		}
	})
}

func TestTransferRejectsInvalidTargets(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		if err := leader.Transfer(t.Context(), "nobody"); !errors.Is(err, ErrUnknownServer) {
			t.Errorf("transfer to an unknown node: %v", err)
		}
		if err := leader.Transfer(t.Context(), leader.cfg.NodeID); err != nil {
			t.Errorf("transfer to itself: %v", err)
		}
		for id, p := range n.by {
			if p != leader {
				n.gossip.set(voters.Member{ID: id}) // gossip reports it dead
			}
		}
		if err := leader.Transfer(t.Context(), ""); !errors.Is(err, ErrQuorum) {
			t.Errorf("transfer with only dead voters: %v", err)
		}
	})
}

func TestClosingLeaderHandsOver(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		delete(n.by, leader.cfg.NodeID)
		await.Sleep(t.Context(), time.Second)
		if err := leader.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		n.mustLead()
		if took := time.Since(start); took > 300*time.Millisecond {
			t.Errorf("the next leader took %s", took)
		}
	})
}

func TestLeaderStuckInATransferFails(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		// Simulate hashicorp/raft#696, in which raft rejects commands but otherwise works.
		_ = leader.translateError(t.Context(), raft.ErrLeadershipTransferInProgress)
		await.Sleep(t.Context(), 40*time.Second)
		select {
		case err := <-leader.Failed():
			t.Errorf("the leader accepts commands but failed: %v", err)
		default:
		}
		leader.watchdog.probe = func(context.Context) error { return raft.ErrLeadershipTransferInProgress }
		_ = leader.translateError(t.Context(), raft.ErrLeadershipTransferInProgress)
		await.Sleep(t.Context(), 29*time.Second)
		select {
		case err := <-leader.Failed():
			t.Errorf("the leader failed too early: %v", err)
		default:
		}
		await.Sleep(t.Context(), 3*time.Second)
		select {
		case err := <-leader.Failed():
			if !errors.Is(err, ErrStuck) {
				t.Errorf("failed with %v", err)
			}
		default:
			t.Error("the stuck leader kept running")
		}
	})
}

func TestHealthReportsContactAndLag(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		await.Sleep(t.Context(), time.Second)
		h, err := leader.Health()
		if err != nil || h.FailureTolerance != 1 || len(h.Servers) != 3 {
			t.Fatalf("unexpected result: %+v, %v", h, err)
		}
		for _, s := range h.Servers {
			if s.Lag != 0 || s.LastContact < 0 || s.LastContact > 300*time.Millisecond || !s.Alive {
				t.Errorf("unexpected result: %+v", s)
			}
		}
		p := other(n, leader)
		isolate(n.net, p.cfg.NodeID)
		for _, name := range []string{"c1", "c2", "c3"} {
			mustPropose(t, leader, name)
		}
		await.Sleep(t.Context(), 2*time.Second)
		h, err = leader.Health()
		if err != nil || h.FailureTolerance != 0 {
			t.Errorf("unexpected result: %+v, %v", h, err)
		}
		for _, s := range h.Servers {
			if s.ID == p.cfg.NodeID && (s.Lag != 3 || s.LastContact < time.Second) {
				t.Errorf("health of the isolated server: %+v", s)
			}
		}
		n.net.Heal()
	})
}

func TestRemoveKeepsAHealthyMajority(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		p := other(n, leader)
		third := otherOf(n, leader, p)
		n.stop(p.cfg.NodeID)
		await.Sleep(t.Context(), 2*time.Second)
		if err := leader.Remove(t.Context(), third.cfg.NodeID); !errors.Is(err, ErrQuorum) {
			t.Errorf("removing a healthy voter while another is dead: got %v, want ErrQuorum", err)
		}
		if err := leader.Remove(t.Context(), p.cfg.NodeID); err != nil {
			t.Errorf("removing the dead voter: %v", err)
		}
		if err := leader.Remove(t.Context(), p.cfg.NodeID); !errors.Is(err, ErrUnknownServer) {
			t.Errorf("removing the dead voter again: %v", err)
		}
		if s := leader.Servers(); len(s) != 2 {
			t.Errorf("the remaining servers are %+v", s)
		}
		if err := leader.Remove(t.Context(), third.cfg.NodeID); err != nil {
			t.Errorf("removing one of two healthy voters: %v", err)
		}
		if err := leader.Remove(t.Context(), leader.cfg.NodeID); !errors.Is(err, ErrQuorum) {
			t.Errorf("removing the last voter: %v", err)
		}
		if s := third.Status(); s.Role != RoleFollower && s.Role != RoleVoter {
			t.Errorf("the removed node has the status %+v", s)
		}
	})
}

func TestRemovedLeaderHandsOverFirst(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		await.Sleep(t.Context(), time.Second)
		err := leader.Remove(t.Context(), leader.cfg.NodeID)
		if _, ok := errors.AsType[*NotLeaderError](err); !ok {
			t.Fatalf("remove itself: %v", err)
		}
		next := n.mustLead()
		if next == leader {
			t.Fatal("the node is still the leader")
		}
		await.Sleep(t.Context(), time.Second)
		if err := next.Remove(t.Context(), leader.cfg.NodeID); err != nil {
			t.Error(err)
		}
	})
}

func TestRemoveTakesANodeOutOfTheCatalogue(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		if _, err := leader.Propose(t.Context(), fsm.Command{Body: fsm.NodePut{Node: fsm.Node{ID: "f1", Name: "f1", HTTP: "f1:1"}}}); err != nil {
			t.Fatal(err)
		}
		if err := leader.Remove(t.Context(), "f1"); err != nil {
			t.Error(err)
		}
		if nodes := leader.FSM().View().Nodes; len(nodes) != 0 {
			t.Errorf("the remaining nodes are %+v", nodes)
		}
	})
}

func TestServersAreAddedPromotedDemotedAndRemoved(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		p := n.mustOpen("n4")
		s := voters.Server{ID: "n4", Address: p.Addr()}
		for _, step := range []struct {
			step voters.Step
			want Role
		}{
			{voters.AddNonvoter, RoleNonvoter},
			{voters.Promote, RoleVoter},
			{voters.Demote, RoleNonvoter},
			{voters.Remove, RoleFollower},
		} {
			_, index := leader.configuration()
			s.Voter = step.step == voters.Promote
			if err := leader.changeConfig(t.Context(), step.step, s, index); err != nil {
				t.Fatalf("%s: %v", step.step, err)
			}
			if got := roleOf(leader.Servers(), "n4"); got != step.want {
				t.Errorf("after %s the leader lists the node as %s", step.step, got)
			}
			await.Sleep(t.Context(), time.Second)
			if got := p.Status().Role; got != step.want && step.want != RoleFollower {
				t.Errorf("after %s the node reports the role %s", step.step, got)
			}
		}
		if !p.hasState() {
			t.Error("the added node has no raft state")
		}
	})
}

func TestChangeBasedOnStaleConfigurationIsRejected(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		_, index := leader.configuration()
		if index == 0 {
			t.Fatal("the index of the configuration is not known")
		}
		if err := leader.changeConfig(t.Context(), voters.AddNonvoter, voters.Server{ID: "n4", Address: "n4:1"}, index); err != nil {
			t.Fatal(err)
		}
		if err := leader.changeConfig(t.Context(), voters.AddNonvoter, voters.Server{ID: "n5", Address: "n5:1"}, index); err == nil {
			t.Error("a change based on a stale configuration succeeded")
		}
	})
}

func TestLeaderLoopRunsWhileLeadingOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLeadership()
		var running atomic.Int32
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			l.run(ctx, func(ctx context.Context) {
				running.Add(1)
				<-ctx.Done()
				await.Sleep(context.Background(), time.Second) // slow to stop
				running.Add(-1)
			})
		}()
		expect := func(want int32) {
			t.Helper()
			synctest.Wait()
			if got := running.Load(); got != want {
				t.Errorf("%d are running, want %d", got, want)
			}
		}
		expect(0)
		l.setElected(true)
		expect(1)
		l.setElected(false)
		l.setElected(true) // a new term, whose work starts only after the first has stopped
		expect(1)
		await.Sleep(ctx, 2*time.Second)
		expect(1)
		l.setWithdrawn(true)
		await.Sleep(ctx, 2*time.Second)
		expect(0)
		l.setWithdrawn(false)
		expect(1)
		cancel()
		<-done
		expect(0)
	})
}

func TestRemovedServerIsNotifiedDespiteRequestInFlight(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		p := other(n, leader)
		s, _ := leader.server(p.cfg.NodeID)
		n.net.Delay(p.cfg.NodeID, leader.cfg.NodeID, 200*time.Millisecond) // keeps a request in flight almost all the time
		await.Sleep(t.Context(), time.Second)
		if err := leader.changeConfig(t.Context(), voters.Remove, s, 0); err != nil {
			t.Fatal(err)
		}
		await.Sleep(t.Context(), 100*time.Millisecond)
		if got := roleOf(p.Servers(), s.ID); got != RoleFollower {
			t.Errorf("the removed server still has the role %s", got)
		}
	})
}

// An address change waits for a request to the moving peer. That wait must be short even when the
// leader is idle, and whether the request is waiting, in flight or about to be sent.
func TestAddressChangesAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		p := other(n, leader)
		n.net.Delay(p.cfg.NodeID, leader.cfg.NodeID, time.Millisecond)
		for i := range 40 {
			await.Sleep(t.Context(), 12*time.Second*time.Duration(i%2)+time.Duration(i)*3*time.Millisecond)
			start := time.Now()
			if err := leader.changeConfig(t.Context(), voters.SetAddress, voters.Server{ID: p.cfg.NodeID, Address: fmt.Sprintf("elsewhere:%d", i), Voter: true}, 0); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(start); took > 100*time.Millisecond {
				t.Errorf("change %d took %s", i, took)
			}
		}
	})
}

// With the race detector, this shows that raft does not read an address while it is being changed.
func TestAddressChangesWhileEntriesFlow(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		p := other(n, leader)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for w := range 3 {
			wg.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					mustPropose(t, leader, fmt.Sprintf("c%d-%d", w, i))
					await.Sleep(ctx, time.Millisecond)
				}
			})
		}
		for i := range 30 {
			s := voters.Server{ID: p.cfg.NodeID, Address: fmt.Sprintf("elsewhere:%d", i), Voter: true}
			if err := leader.changeConfig(t.Context(), voters.SetAddress, s, 0); err != nil {
				t.Fatal(err)
			}
		}
		cancel()
		wg.Wait()
	})
}

func TestCancelledChangeReleasesHeldEntries(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		follower := other(n, leader)
		moving := voters.Server{ID: follower.cfg.NodeID, Address: "nowhere.invalid:1", Voter: true}
		isolate(n.net, follower.cfg.NodeID) // no request reaches the gate, so the change has to wait
		await.Sleep(t.Context(), 2*time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		if err := leader.changeConfig(ctx, voters.SetAddress, moving, 0); err == nil {
			t.Error("the change was not cancelled")
		}
		n.net.Heal()
		mustPropose(t, leader, "after")
		n.mustHave(follower, "after")
	})
}
