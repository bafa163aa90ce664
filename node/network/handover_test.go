package network

import (
	"errors"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// testHandover goes through a follower, which forwards each request to the leader.
func (f *threeNodes) testHandover(t *testing.T) {
	ctx, via := t.Context(), f.clients[f.follower()]
	leader, _ := f.nodes[f.leader()].parts()
	put := func(node string) error {
		_, err := via.PutCollector(ctx, "h", "h1", httpapi.Registration{Node: node, Address: "127.0.0.1", External: true, Heartbeat: "10s"})
		return err
	}
	wantOwner := func(step string, err error, want string) {
		t.Helper()
		if c, _ := leader.peer.FSM().Collector("h1"); err != nil || c.Node != want {
			t.Fatalf("%s: %v, owner %q, want %q", step, err, c.Node, want)
		}
	}
	first, second := keyring.NewClientKey().ID(), keyring.NewClientKey().ID()
	wantOwner("registration", put("plain"), "plain")
	if err := put("another"); !errors.Is(err, httpapi.ErrConflict) {
		t.Fatalf("the id of a living client: %v", err)
	}
	wantOwner("first token", put(first), first)
	if level := leader.peer.FSM().View().Level(); level != fsm.LevelHandover {
		t.Errorf("the state has level %d, so the handover took two steps", level)
	}
	if err := put(second); !errors.Is(err, httpapi.ErrConflict) || site.RetryPolicy(err) != retry.Unavailable {
		t.Fatalf("the id of a client with a token: %#v, want a conflict that permits slow retries", err)
	}
	if err := via.TransferLeadership(ctx, ""); err != nil {
		t.Fatal(err)
	}
	eventually(t, "another leader that all nodes know", func() (bool, string) {
		next, _ := f.nodes[f.leader()].parts()
		for _, n := range f.nodes {
			if st := n.Status(); next == leader || st.Leader != next.cfg.Name {
				return false, st.Leader
			}
		}
		leader = next
		return true, ""
	})
	wantOwner("deletion with a contender from an earlier term", via.DeleteCollector(ctx, "h", "h1"), second)
	wantOwner("deletion without a contender", via.DeleteCollector(ctx, "h", "h1"), "")
}

func TestContendersExpire(t *testing.T) {
	var c contenders
	now, old := time.Now(), fsm.Collector{ID: "a", Node: "old"}
	c.record(fsm.CollectorPut{ID: "a", Node: "new"}, "old", now)
	if _, waiting := c.pending(old, now.Add(contenderLifetime)); !waiting {
		t.Error("a fresh contender is gone")
	}
	if _, waiting := c.pending(old, now.Add(contenderLifetime+time.Second)); waiting {
		t.Error("an abandoned contender is still there")
	}
	elected := now.Add(time.Minute)
	c.lead(2, elected)
	if _, waiting := c.pending(old, elected.Add(time.Second)); !waiting {
		t.Error("a contender expired while there was no leader")
	}
	if _, waiting := c.pending(fsm.Collector{ID: "a", Node: "third"}, elected); waiting {
		t.Error("a contender applies to a later owner")
	}
	if _, waiting := c.pending(old, elected.Add(contenderLifetime+time.Second)); waiting {
		t.Error("an inherited contender outlives the time to repeat it")
	}
}

func TestContenderOfAClientNodeOutlastsItsSlowRetries(t *testing.T) {
	var c contenders
	now, old := time.Now(), fsm.Collector{ID: "a", Node: "old"}
	c.record(fsm.CollectorPut{ID: "a", Node: "new", External: true}, "old", now)
	if _, waiting := c.pending(old, now.Add(2*retry.Unavailable.Limit())); !waiting {
		t.Error("a contender expired after one lost retry")
	}
	if _, waiting := c.pending(old, now.Add(clientLifetime+time.Second)); waiting {
		t.Error("an abandoned contender is still there")
	}
	elected := now.Add(5 * time.Minute)
	c.lead(2, elected)
	if _, waiting := c.pending(old, elected.Add(retry.Unavailable.Limit())); !waiting {
		t.Error("a contender expired before its first retry at a new leader")
	}
}

func TestNewMemberUsesNoTableFromBeforeItJoined(t *testing.T) {
	history := fsm.View{Table: tableAt(3), Nodes: []fsm.Node{{ID: "old"}}}
	joined := fsm.View{Table: tableAt(9), Nodes: []fsm.Node{{ID: "new"}, {ID: "old"}}}
	if !isReplaying(fsm.Table{}, history, "new") {
		t.Error("a table from before the join is used")
	}
	if isReplaying(fsm.Table{}, joined, "new") || isReplaying(tableAt(2), history, "new") {
		t.Error("a current table is not used")
	}
}
