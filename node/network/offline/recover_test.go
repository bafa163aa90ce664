package offline

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// gossip is a fake member list for raft. It is empty until setMembers is called.
type gossip struct {
	mu      sync.Mutex
	members []voters.Member
	changed chan struct{}
}

func (s *gossip) Members() []voters.Member {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.members
}

func (s *gossip) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

func (s *gossip) setMembers(members ...voters.Member) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.members = members
	close(s.changed)
	s.changed = make(chan struct{})
}

// mustStoppedMember creates the data directory of a stopped node n1. Its network has a second server
// n2, whose admin API is at the address http.
func mustStoppedMember(t *testing.T, http string) (dataDir string) {
	t.Helper()
	dataDir = t.TempDir()
	if err := datadir.WriteJSON(filepath.Join(dataDir, datadir.IdentityFile), datadir.Identity{NodeID: "id-1", Name: "n1", NetworkID: "net-1"}); err != nil {
		t.Fatal(err)
	}
	peer := mustPeer(t, dataDir, voters.Member{ID: "id-2", Name: "n2", Alive: true, HTTP: http, Raft: "127.0.0.1:1"})
	nodetest.Eventually(t, "the other server in the configuration and the catalogue", func() (bool, string) {
		view := peer.FSM().View()
		return len(peer.Servers()) == 2 && len(view.Nodes) == 2, view.NetworkID + " " + peer.Status().Reason
	})
	mustClosePeer(t, peer)
	return dataDir
}

// mustPeer starts n1 in dataDir. Gossip lists n1 and the other members.
func mustPeer(t *testing.T, dataDir string, others ...voters.Member) *consensus.Peer {
	t.Helper()
	seen := &gossip{changed: make(chan struct{})}
	peer, err := consensus.Open(t.Context(), consensus.Config{
		NodeID: "id-1", Name: "n1", Dir: filepath.Join(dataDir, "raft"), Listen: "127.0.0.1:0", Expect: 1,
		Multiplier: 1, MaxVoters: 5, DeadAfter: time.Hour, Members: seen, NewID: datadir.NewID,
		Logger: slog.New(slog.DiscardHandler), Network: nodetest.TCP{},
	})
	if err != nil {
		t.Fatal(err)
	}
	seen.setMembers(append(others, voters.Member{
		ID: "id-1", Name: "n1", Expect: 1, Alive: true, Raft: peer.Addr(), HTTP: "127.0.0.1:2",
	})...)
	return peer
}

func mustClosePeer(t *testing.T, peer *consensus.Peer) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := peer.Close(ctx); err != nil {
		t.Fatal(err)
	}
}

// fakeNode starts an admin API that reports the given node id, and returns its host:port.
func fakeNode(t *testing.T, id string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"node_id":"` + id + `"}`))
	}))
	t.Cleanup(server.Close)
	return strings.TrimPrefix(server.URL, "http://")
}

func TestRecoverMakesTheNodeTheOnlyVoter(t *testing.T) {
	dir := mustStoppedMember(t, "127.0.0.1:1")
	inspected, err := Recover(t.Context(), RecoverConfig{DataDir: dir, DryRun: true})
	if err != nil {
		t.Fatal(err)
	}
	if inspected.Name != "n1" || inspected.LastIndex == 0 || inspected.LastTerm == 0 || inspected.Done || inspected.NetworkID == "" ||
		len(inspected.Servers) != 1 || inspected.Servers[0].Name != "n2" || inspected.Servers[0].Answers {
		t.Errorf("dry run: %+v", inspected)
	}
	if again, err := Recover(t.Context(), RecoverConfig{DataDir: dir, DryRun: true}); err != nil || len(again.Servers) != 1 {
		t.Errorf("the dry run changed the state: %+v, %v", again, err)
	}
	done, err := Recover(t.Context(), RecoverConfig{DataDir: dir})
	if err != nil || !done.Done {
		t.Fatalf("%+v, %v", done, err)
	}
	if again, err := Recover(t.Context(), RecoverConfig{DataDir: dir, DryRun: true}); err != nil || again.Generation <= inspected.Generation {
		t.Errorf("a dry run after the recovery: %+v, %v", again, err)
	}
	peer := mustPeer(t, dir)
	defer mustClosePeer(t, peer)
	nodetest.Eventually(t, "a leader", func() (bool, string) {
		_, err := peer.Propose(t.Context(), fsm.Command{Body: fsm.ClusterPut{Name: "c1"}})
		return err == nil, peer.Status().Reason
	})
	if s := peer.Servers(); len(s) != 1 || s[0].ID != "id-1" || !s[0].Voter {
		t.Errorf("servers: %+v", s)
	}
	if got := peer.Status().NetworkID; got != inspected.NetworkID {
		t.Errorf("network %q, was %q", got, inspected.NetworkID)
	}
}

func TestRecoverFailsWhileOtherNodesRun(t *testing.T) {
	dir := mustStoppedMember(t, fakeNode(t, "id-2"))
	for _, dry := range []bool{true, false} {
		r, err := Recover(t.Context(), RecoverConfig{DataDir: dir, DryRun: dry})
		if !errors.Is(err, ErrOthersAnswer) || !strings.Contains(err.Error(), "n2 at 127.0.0.1") || r.LastIndex == 0 || r.Done {
			t.Errorf("dry run %t: %+v, %v", dry, r, err)
		}
	}
	if r, err := Recover(t.Context(), RecoverConfig{DataDir: dir, Force: true}); err != nil || !r.Done {
		t.Errorf("forced: %+v, %v", r, err)
	}
}

// A server that was wiped responds with another node id.
func TestRecoverIgnoresADifferentNodeAtTheSameAddress(t *testing.T) {
	dir := mustStoppedMember(t, fakeNode(t, "id-3"))
	if r, err := Recover(t.Context(), RecoverConfig{DataDir: dir}); err != nil || !r.Done {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestRecoverRequiresAStoppedServer(t *testing.T) {
	running := mustStoppedMember(t, "127.0.0.1:1")
	lock, err := datadir.Lock(filepath.Join(running, "lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = lock.Close() }()
	outsider := mustStoppedMember(t, "127.0.0.1:1")
	if err := datadir.WriteJSON(filepath.Join(outsider, datadir.IdentityFile), datadir.Identity{NodeID: "id-9", Name: "n9"}); err != nil {
		t.Fatal(err)
	}
	alone := t.TempDir()
	if err := datadir.WriteJSON(filepath.Join(alone, datadir.IdentityFile), datadir.Identity{NodeID: "id-1", Name: "n1"}); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]string{
		running: "node n1 is running in", outsider: "node n9 is neither a voter nor a nonvoter",
		alone: "no raft state", filepath.Join(alone, "missing"): "is not a node's data directory",
	} {
		r, err := Recover(t.Context(), RecoverConfig{DataDir: dir})
		if err == nil || !strings.Contains(err.Error(), want) || r.Done {
			t.Errorf("%+v, %v; want %q", r, err, want)
		}
	}
	if _, err := os.Stat(filepath.Join(alone, "missing")); err == nil {
		t.Error("the missing directory was made")
	}
}
