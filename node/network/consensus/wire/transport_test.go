package wire

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// link is a pair of in-memory transports. n2 accepts or rejects every request.
type link struct {
	n1, n2 *Transport
	to     raft.ServerAddress // of n2
	rpc    chan raft.RPC      // requests that n2 received

	rejects atomic.Bool // n2 rejects requests
}

// neverLeads is a Leads function for a node that is not the leader.
func neverLeads(uint64, string) (bool, <-chan struct{}) { return false, nil }

func newLink(t *testing.T) *link {
	t.Helper()
	l := &link{rpc: make(chan raft.RPC, 100)}
	network := new(memory)
	open := func(id string) *Transport {
		tr, err := Open(t.Context(), Config{
			NodeID: id, Listen: id + ":1", Network: network, Multiplier: 1,
			NetworkID: func() string { return "" }, Address: func(string) string { return "" },
			Logger: slog.New(slog.DiscardHandler), RaftLogger: hclog.NewNullLogger(),
		})
		if err != nil {
			t.Fatal(err)
		}
		return tr
	}
	l.n1, l.n2 = open("n1"), open("n2")
	l.to = l.n2.LocalAddr()
	l.n2.SetHeartbeatHandler(func(r raft.RPC) { t.Error("a heartbeat bypassed the main loop") })
	done := make(chan struct{})
	go func() {
		for {
			select {
			case r := <-l.n2.Consumer():
				l.rpc <- r
				r.Respond(&raft.AppendEntriesResponse{Success: !l.rejects.Load()}, nil)
			case <-done:
				return
			}
		}
	}()
	t.Cleanup(func() {
		close(done)
		_ = l.n1.Close()
		_ = l.n2.Close()
	})
	return l
}

func (l *link) heartbeat() error {
	var resp raft.AppendEntriesResponse
	return l.n1.AppendEntries("n2", l.to, &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{Addr: []byte("n1:1")}, Term: 3}, &resp)
}

func (l *link) entries(from, n uint64) error {
	var resp raft.AppendEntriesResponse
	args := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: from, PrevLogTerm: 3, Entries: make([]*raft.Log, n)}
	for i := range args.Entries {
		args.Entries[i] = &raft.Log{Index: from + uint64(i) + 1, Term: 3}
	}
	return l.n1.AppendEntries("n2", l.to, args, &resp)
}

func TestHeartbeatsGoThroughTheMainLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(t)
		if err := l.heartbeat(); err != nil {
			t.Fatal(err)
		}
		if len(l.rpc) != 1 {
			t.Errorf("the main loop received %d requests, want 1", len(l.rpc))
		}
	})
}

func TestTransportWatchesContactAndAcknowledgements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(t)
		if c := l.n1.Contact("n2"); c != (Contact{}) {
			t.Errorf("before any response: %+v", c)
		}
		if err := l.entries(10, 3); err != nil {
			t.Fatal(err)
		}
		if c := l.n1.Contact("n2"); !c.Last.Equal(time.Now()) || c.Index != 13 {
			t.Errorf("after three entries after 10: %+v", c)
		}
		time.Sleep(time.Minute)
		if err := l.heartbeat(); err != nil {
			t.Fatal(err)
		}
		if c := l.n1.Contact("n2"); !c.Last.Equal(time.Now()) || c.Index != 13 || !c.Confirmed.Equal(time.Now()) {
			t.Errorf("after a heartbeat: %+v", c)
		}
	})
}

// down disconnects n2 and lets n1 detect that.
func (l *link) down(t *testing.T) {
	l.n2.Withdraw(true)
	if err := l.heartbeat(); err == nil {
		t.Fatal("a heartbeat to a disconnected peer succeeded")
	}
}

func TestEntriesWaitForUnresponsivePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(t)
		l.down(t)
		sent := make(chan error, 1)
		go func() { sent <- l.entries(1, 1) }()
		time.Sleep(time.Hour)
		select {
		case err := <-sent:
			t.Fatalf("the entries were not held: %v", err)
		default:
		}
		l.n2.Withdraw(false)
		if err := l.heartbeat(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		select {
		case err := <-sent:
			if err != nil {
				t.Error(err)
			}
		default:
			t.Error("the entries are still held after the peer recovered")
		}
	})
}

func TestHeldEntriesAreReleased(t *testing.T) {
	for name, end := range map[string]func(*Transport){
		"the transport closes":       func(l *Transport) { _ = l.Close() },
		"raft is about to close":     (*Transport).StopWaiting,
		"this node loses leadership": func(l *Transport) { l.SetLeadsFunc(neverLeads) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLink(t)
				l.down(t)
				done := make(chan struct{})
				go func() { defer close(done); l.n1.awaitResponsive("n2", 3) }()
				synctest.Wait()
				end(l.n1)
				start := time.Now()
				<-done
				if took := time.Since(start); took > time.Second {
					t.Errorf("the entries were held for another %s", took)
				}
			})
		})
	}
}

func TestPeerIsDialledWhereGossipSeesIt(t *testing.T) {
	seen := ""
	tr := &Transport{cfg: Config{Address: func(string) string { return seen }}}
	if got := tr.target("n2", "old:1"); got != "n2@old:1" {
		t.Errorf("node unknown to gossip: the target is %q", got)
	}
	seen = "new:1"
	if got := tr.target("n2", "old:1"); got != "n2@new:1" {
		t.Errorf("gossip has %s, but the target is %q", seen, got)
	}
}

// A rejection deposes a leader. A rejection from an earlier term must not depose the current
// leader, which may be the same node.
func TestLateRejectionDoesNotDeposeLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(t)
		l.rejects.Store(true)
		if err := l.heartbeat(); err != nil {
			t.Errorf("while n1 is the leader: %v", err)
		}
		l.n1.SetLeadsFunc(neverLeads)
		if err := l.heartbeat(); !errors.Is(err, errOutdated) {
			t.Errorf("after n1 lost leadership: %v", err)
		}
	})
}

// Gossip sees a returning node shortly before that node responds to raft. This short interval must
// not cause the warning that a live node is unresponsive.
func TestReturningPeerCausesNoWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		c := contacts{log: slog.New(slog.NewTextHandler(&out, nil)), name: Config{}.displayName}
		for i := range 60 {
			c.record("n2", errors.New("refused"))
			c.warn(func(string) bool { return i > 55 })
			time.Sleep(time.Second)
		}
		if c.record("n2", nil); out.Len() > 0 {
			t.Errorf("unexpected log output: %s", out.String())
		}
	})
}

func TestLiveUnresponsivePeerIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		c := contacts{log: slog.New(slog.NewTextHandler(&out, nil)), name: Config{}.displayName}
		for range 60 { // n3 is dead, n4 fails one request, and n5 recovers as after a restart
			c.record("n2", errors.New("refused"))
			c.record("n3", errors.New("refused"))
			c.warn(func(id string) bool { return id != "n3" })
			if time.Sleep(time.Second); c.byID["n4"] == nil {
				c.record("n4", errors.New("refused"))
				c.record("n5", errors.New("refused"))
				c.record("n5", nil)
			}
		}
		c.record("n2", nil)
		c.record("n2", nil)
		c.record("n3", nil)
		if got := strings.Count(out.String(), "\n"); got != 2 || strings.Count(out.String(), "peer=n2") != 2 {
			t.Errorf("%d messages:\n%s", got, out.String())
		}
	})
}
