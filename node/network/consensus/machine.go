package consensus

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// machine wraps the FSM for raft. It tracks the applied index and stops the node if the FSM fails.
// Raft calls Apply, Snapshot and Restore from one goroutine. The other methods are safe for
// concurrent use.
type machine struct {
	*fsm.FSM
	failed    func(error)
	contested func(put fsm.CollectorPut, holder string, at time.Time) // see Config.Contested

	mu       sync.Mutex
	applied  uint64        // index of the last command or configuration applied
	config   uint64        // index of the last configuration applied; 0 if unknown
	last     time.Time     // latest timestamp of any command
	progress chan struct{} // closed when applied grows
}

var _ raft.ConfigurationStore = (*machine)(nil)

func newMachine(f *fsm.FSM, failed func(error)) *machine {
	return &machine{FSM: f, failed: failed, progress: make(chan struct{})}
}

// Apply implements raft.FSM.
func (m *machine) Apply(l *raft.Log) any {
	out := m.FSM.Apply(l)
	if err := m.Failed(); err != nil {
		m.failed(err)
		return out // the entry was not applied, so the index must not advance
	}
	c, err := fsm.Decode(l.Data)
	if err != nil {
		c.Time = time.Time{} // the entry is not a valid command
	}
	if outcome, ok := out.(*fsm.Outcome); ok && errors.Is(outcome.Err, fsm.ErrTaken) {
		m.reportContest(c)
	}
	m.advance(l.Index, c.Time)
	return out
}

// reportContest reports a rejected command if it registers a collector id of another node.
func (m *machine) reportContest(c fsm.Command) {
	put, ok := c.Body.(fsm.CollectorPut)
	if !ok || put.Node == "" || m.contested == nil {
		return
	}
	if holder, found := m.Collector(put.ID); found && holder.Node != put.Node {
		m.contested(put, holder.Node, c.Time)
	}
}

// Restore implements raft.FSM.
func (m *machine) Restore(r io.ReadCloser) error {
	if err := m.FSM.Restore(r); err != nil {
		return err
	}
	var last time.Time
	for _, b := range m.Beats() {
		if b.Last.After(last) {
			last = b.Last
		}
	}
	m.advance(m.View().Applied, last)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.config = 0 // the snapshot may contain a newer configuration
	return nil
}

// StoreConfiguration implements raft.ConfigurationStore. It records the index of the configuration,
// which raft does not otherwise expose.
func (m *machine) StoreConfiguration(index uint64, _ raft.Configuration) {
	m.mu.Lock()
	m.config = index // set before advance wakes the waiters
	m.mu.Unlock()
	m.advance(index, time.Time{})
}

func (m *machine) appliedIndex() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.applied
}

func (m *machine) configIndex() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.config
}

func (m *machine) advance(index uint64, at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.applied = index
	if at.After(m.last) {
		m.last = at
	}
	close(m.progress)
	m.progress = make(chan struct{})
}

// stamp returns the timestamp for the next command: now, or 1 ms after the latest timestamp if that
// is later.
func (m *machine) stamp(now time.Time) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	now = now.UTC().Truncate(time.Millisecond)
	if next := m.last.Add(time.Millisecond); now.Before(next) {
		now = next
	}
	m.last = now
	return now
}

// wait blocks until the entry at index is applied. The entry must be a command or a configuration,
// because raft does not pass other entries to the machine.
func (m *machine) wait(ctx context.Context, index uint64) error {
	for {
		m.mu.Lock()
		applied, progress := m.applied, m.progress
		m.mu.Unlock()
		if applied >= index {
			return nil
		}
		select {
		case <-progress:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
