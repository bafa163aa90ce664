package consensus

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func putToken(id string) fsm.Command {
	return fsm.Command{ReqID: "put-" + id, Time: time.Now(), Body: fsm.TokenPut{Token: fsm.Token{
		ID: id, Scopes: []string{"read"}, ExpiresMS: time.Now().Add(time.Hour).UnixMilli(),
	}}}
}

// A server stops permanently at a command that it does not know.
func TestNewCommandWaitsUntilAllServersSupportIt(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		other := fsm.New()
		entry, err := putToken("from-elsewhere").Encode()
		if err != nil {
			t.Fatal(err)
		}
		other.Apply(&raft.Log{Index: 1, Data: entry})
		frozen, err := other.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		var snapshot bytes.Buffer
		if err := frozen.Persist(&writerSink{ctx: t.Context(), w: &snapshot}); err != nil {
			t.Fatal(err)
		}
		load := func() error { return leader.Load(t.Context(), bytes.NewReader(snapshot.Bytes()), true) }

		for _, m := range n.gossip.Members() {
			if _, err := leader.Propose(t.Context(), putToken("a")); !errors.Is(err, ErrOutdated) || !strings.Contains(err.Error(), m.Name) {
				t.Errorf("a token while %s is old: %v", m.ID, err)
			}
			if err := load(); !errors.Is(err, ErrOutdated) {
				t.Errorf("a snapshot with a token while %s is old: %v", m.ID, err)
			}
			m.Level = fsm.LevelTokens
			n.gossip.set(m)
		}
		if err := load(); err != nil {
			t.Fatal(err)
		}
		// All current servers support the level, even if gossip no longer says so.
		for _, m := range n.gossip.Members() {
			m.Level = 0
			n.gossip.set(m)
		}
		if _, err := leader.Propose(t.Context(), fsm.Command{Body: fsm.TokenRevoke{ID: "from-elsewhere"}}); err != nil {
			t.Error(err)
		}
	})
}

// A server that supports tokens may not support collector tokens.
func TestCollectorTokenWaitsUntilAllServersSupportIt(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		told := func(level int) {
			for _, m := range n.gossip.Members() {
				m.Level = level
				n.gossip.set(m)
			}
		}
		told(fsm.LevelTokens)
		if _, err := leader.Propose(t.Context(), putToken("a")); err != nil {
			t.Fatal(err)
		}
		put := fsm.Command{Body: fsm.CollectorPut{ID: "c", Cluster: "orders", Node: "far", Address: "10.0.0.1", Port: 1, External: true, Token: "a"}}
		if _, err := leader.Propose(t.Context(), put); !errors.Is(err, ErrOutdated) {
			t.Errorf("servers support only LevelTokens: got %v, want ErrOutdated", err)
		}
		told(fsm.LevelCollectorTokens)
		if _, err := leader.Propose(t.Context(), put); err != nil {
			t.Error(err)
		}
		told(0)
		if old := leader.Outdated(fsm.LevelCollectorTokens); old != nil {
			t.Errorf("%q are reported as outdated although they have the state", old)
		}
	})
}
