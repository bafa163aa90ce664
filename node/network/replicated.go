package network

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// Packages access and fleet keep their own records in the replicated state. They use the methods below and
// [Member.Write].

// Table is like [Network.Table].
func (m *Member) Table() (fsm.Table, <-chan struct{}) { return m.tables.get() }

// View returns this member's copy of the replicated state. It may be stale, and is not updated outside raft.
func (m *Member) View() fsm.View { return m.peer.FSM().View() }

// Read makes a linearizable read. It calls here with the state if this member is the leader, and otherwise call with
// a client for the leader. Either may be called several times.
func (m *Member) Read(ctx context.Context, here func(fsm.View), call func(context.Context, *httpapi.Client) error) error {
	return m.atLeader(ctx, datadir.NewID(), func(ctx context.Context) error {
		if err := m.peer.Confirm(ctx); err != nil {
			return err
		}
		here(m.View())
		return nil
	}, call)
}

// Confirm returns when the local table contains every write that was
// acknowledged before the call. It gets the table index from the leader and waits for the local
// table to reach it.
func (m *Member) Confirm(ctx context.Context) error {
	var index uint64
	err := m.Read(ctx,
		func(v fsm.View) { index = v.Table.Index },
		func(ctx context.Context, c *httpapi.Client) (err error) {
			index, err = c.ConsistentIndex(ctx)
			return err
		})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if !m.tables.await(ctx, func(t fsm.Table) bool { return t.Index >= index }) {
		return fmt.Errorf("%w: this node has not caught up with the leader", httpapi.ErrUnavailable)
	}
	return nil
}

// CheckLevel returns ErrOutdated while the command level of any member, even outside raft, is below level.
func (m *Member) CheckLevel(level int) error {
	old := m.peer.Outdated(level)
	for _, one := range m.pool.Members() {
		if one.Reachable() && one.Level < level {
			old = append(old, one.Name)
		}
	}
	if len(old) > 0 {
		return fmt.Errorf("%w: first upgrade %s", httpapi.ErrOutdated, strings.Join(slices.Compact(slices.Sorted(slices.Values(old))), ", "))
	}
	return nil
}

// CheckLeaderLevel returns ErrOutdated if the leader's command level is below level. Such a leader cannot
// report that error itself.
func (m *Member) CheckLeaderLevel(level int) error {
	leader, ok := m.leader()
	if !ok || leader.Level >= level {
		return nil
	}
	names := m.peer.Outdated(level)
	if len(names) == 0 { // this node is outside of raft
		names = []string{leader.Name}
	}
	return fmt.Errorf("%w: first upgrade %s", httpapi.ErrOutdated, strings.Join(names, ", "))
}
