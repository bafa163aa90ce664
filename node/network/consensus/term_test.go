package consensus

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/node/network/consensus/store"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

func TestFormerLeaderSendsNoFinalEntries(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		former := n.mustLead()
		next := other(n, former)
		mustPropose(t, former, "first")
		await.Sleep(t.Context(), time.Second)
		if err := former.Transfer(t.Context(), next.cfg.NodeID); err != nil {
			t.Fatal(err)
		}
		await.Sleep(t.Context(), time.Second)

		// A request in the current term would even depose its leader.
		server, _ := former.server(next.cfg.NodeID)
		index := former.engine.trans.Contact(server.ID).Index
		if err := former.finalReplication(server, index); !errors.Is(err, raft.ErrLeadershipLost) {
			t.Errorf("got %v, want %v", err, raft.ErrLeadershipLost)
		}
		if state := next.engine.raft.State(); state != raft.Leader {
			t.Errorf("the new leader has become a %s", state)
		}
	})
}

func TestBootstrapKeepsTheTermOfANodeWithALog(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		follower := other(n, leader)
		mustPropose(t, leader, "first")
		n.mustHave(follower, "first")
		want := follower.engine.raft.CurrentTerm()
		if err := follower.bootstrap(t.Context(), follower.Servers()); err != nil {
			t.Fatal(err)
		}
		if got := follower.engine.raft.CurrentTerm(); got != want {
			t.Errorf("the term is %d, want %d", got, want)
		}
	})
}

// The bootstrap lowers the term of n1, so n1 passes through the term of its first vote again.
func TestBootstrapGivesNoSecondVoteToAnAbandonedNetwork(t *testing.T) {
	withBusyNodes(t, 3, time.Millisecond, func(t *testing.T, n busyNodes) {
		voter := n.mustOpen("n1")
		getsVote := func(candidate *Peer) bool {
			header := raft.RPCHeader{
				ProtocolVersion: raft.ProtocolVersionMax,
				ID:              []byte(candidate.cfg.NodeID),
				Addr:            []byte(candidate.Addr()),
			}
			req := &raft.RequestVoteRequest{
				RPCHeader: header, Term: 7, LastLogIndex: 9, LastLogTerm: 6,
				LeadershipTransfer: true, // otherwise a voter with a leader rejects every candidate
			}
			var resp raft.RequestVoteResponse
			err := candidate.engine.trans.RequestVote("n1", raft.ServerAddress(voter.Addr()), req, &resp)
			if err != nil {
				t.Fatal(err)
			}
			return resp.Granted
		}
		if !getsVote(n.mustOpen("n2")) {
			t.Fatal("a node without a log rejects the first candidate")
		}
		alone := []voters.Server{{ID: "n1", Address: voter.Addr(), Voter: true}}
		if err := voter.bootstrap(t.Context(), alone); err != nil {
			t.Fatal(err)
		}
		await.Sleep(t.Context(), 2*time.Second)
		mustPropose(t, voter, "first")
		if getsVote(n.mustOpen("n3")) {
			t.Error("the node has voted for two candidates of one network in term 7")
		}
	})
}

// The candidate and the lost leader are the only nodes with a committed entry.
func TestCandidateCrashesBeforeItStoresTheTermOfAnEarlyVote(t *testing.T) {
	withBusyNodes(t, 3, time.Millisecond, func(t *testing.T, n busyNodes) {
		leader := n.mustForm(n.ids...)
		await.Sleep(t.Context(), time.Second)
		followers := without(n.ids, leader.cfg.NodeID)
		candidate, voter := followers[0], followers[1]
		term := leader.engine.raft.CurrentTerm()
		n.net.Cut(leader.cfg.NodeID, voter)
		mustPropose(t, leader, "committed")

		disk := n.disks[candidate]
		disk.fail(errors.New("power cut"))
		resume := disk.hang()
		defer resume()
		n.stop(leader.cfg.NodeID)
		nodetest.Eventually(t, "the early vote", func() (bool, string) {
			voted, err := n.disks[voter].GetUint64([]byte("LastVoteTerm"))
			return voted == term+1, fmt.Sprintf("term %d, %v", voted, err)
		})
		await.Sleep(t.Context(), time.Second)
		if n.by[candidate].engine.raft.State() == raft.Leader {
			t.Fatal("the candidate leads in a term that it has not stored")
		}

		resume()
		nodetest.Eventually(t, "the failed write", func() (bool, string) { return n.by[candidate].DiskErr() != nil, "" })
		n.stop(candidate)
		if stored, err := disk.GetUint64([]byte(store.KeyTerm)); err != nil || stored != term {
			t.Fatalf("the candidate has stored term %d, %v, want %d", stored, err, term)
		}
		disk.fail(nil)
		n.mustOpen(candidate)
		if got := n.mustLead().cfg.NodeID; got != candidate {
			t.Errorf("%s leads without the committed entry", got)
		}
		n.mustHave(n.by[voter], "committed")
	})
}
