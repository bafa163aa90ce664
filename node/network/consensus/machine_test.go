package consensus

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
)

func TestWaitBlocksUntilIndexIsApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(fsm.New(), func(error) {})
		done := make(chan error, 1)
		go func() { done <- m.wait(t.Context(), 7) }()
		for index := uint64(5); index < 7; index++ {
			m.advance(index, time.Time{})
			synctest.Wait()
			if len(done) > 0 {
				t.Fatalf("wait returned at index %d", index)
			}
		}
		m.advance(7, time.Time{})
		if err := <-done; err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := m.wait(ctx, 8); err == nil {
			t.Error("wait returned nil for an index that was never applied")
		}
	})
}

func TestRestoreResetsTheConfigurationIndex(t *testing.T) {
	from := fsm.New()
	s, err := from.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := s.Persist(&writerSink{ctx: t.Context(), w: &b}); err != nil {
		t.Fatal(err)
	}
	m := newMachine(fsm.New(), func(error) {})
	m.StoreConfiguration(5, raft.Configuration{})
	if got := m.configIndex(); got != 5 {
		t.Errorf("the configuration index is %d, want 5", got)
	}
	if err := m.Restore(io.NopCloser(&b)); err != nil {
		t.Fatal(err)
	}
	if got := m.configIndex(); got != 0 {
		t.Errorf("the configuration index is %d after a restore, want 0", got)
	}
}

func TestRaftInternalEntriesAreNotAwaited(t *testing.T) {
	inBubble(t, func(t *testing.T, n *nodes) {
		leader := n.mustLead()
		mustPropose(t, leader, "c1")
		command := leader.engine.raft.LastIndex()
		if err := leader.barrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		last := leader.engine.raft.LastIndex()
		if last == command {
			t.Fatal("the barrier added no log entry")
		}
		if got := leader.lastCommandIndex(last); got != command {
			t.Errorf("lastCommandIndex(%d) = %d, want %d", last, got, command)
		}
	})
}

// A snapshot may end with a configuration entry, whose index the restored machine does not know.
func TestReadIsConfirmedAfterARestartFromASnapshot(t *testing.T) {
	n := newNodes(t, nil)
	n.change = func(c *Config) { c.lead = func(ctx context.Context) { <-ctx.Done() } }
	p := n.mustForm("n1")
	mustPropose(t, p, "c1")
	if err := p.changeConfig(t.Context(), voters.AddNonvoter, voters.Server{ID: "n2", Address: "127.0.0.1:1"}, 0); err != nil {
		t.Fatal(err)
	}
	if err := p.engine.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	n.stop("n1")
	p = n.mustOpen("n1")
	n.mustLead()
	if !has(p, "c1") {
		t.Error("a confirmed write is missing")
	}
}
