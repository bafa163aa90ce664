package network

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/internal/apierror"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
)

// DeleteCluster removes a cluster. It returns ErrConflict if the cluster has collectors.
func (m *Member) DeleteCluster(ctx context.Context, name string) error {
	_, err := m.Write(ctx, fsm.ClusterDelete{Name: fsm.ClusterName(name)},
		func(ctx context.Context, c *httpapi.Client) error { return c.DeleteCluster(ctx, name) })
	return err
}

// DeleteCollector removes a collector from the table.
func (m *Member) DeleteCollector(ctx context.Context, cluster, id string) error {
	_, err := m.Write(ctx, fsm.CollectorDelete{Cluster: fsm.ClusterName(cluster), ID: fsm.CollectorID(id)},
		func(ctx context.Context, c *httpapi.Client) error { return c.DeleteCollector(ctx, cluster, id) })
	return err
}

// DrainCollector starts or ends the drain of a collector. A draining collector gets no new files.
func (m *Member) DrainCollector(ctx context.Context, cluster, id string, drain bool) error {
	state := fsm.StateActive
	if drain {
		state = fsm.StateDraining
	}
	_, err := m.Write(ctx, fsm.CollectorState{Cluster: fsm.ClusterName(cluster), ID: fsm.CollectorID(id), State: state},
		func(ctx context.Context, c *httpapi.Client) error { return c.DrainIn(ctx, cluster, id, drain) })
	return err
}

// TransferLeadership transfers leadership to the node with the given name or id, or to the best candidate
// if the argument "to" is empty.
func (m *Member) TransferLeadership(ctx context.Context, to string) error {
	id := ""
	if to != "" {
		var err error
		if id, err = m.resolve(to); err != nil {
			return err
		}
	}
	return m.longAtLeader(ctx,
		func(ctx context.Context) error { return m.peer.Transfer(ctx, id) },
		func(ctx context.Context, c *httpapi.Client) error { return c.TransferLeadership(ctx, to) })
}

// SaveSnapshot writes the network's state to w. After an error, the caller must discard what was written.
// The snapshot contains every write that was acknowledged
// before the call. A node that is outside raft, or whose table is ahead of its raft state, relays the
// leader's snapshot.
func (m *Member) SaveSnapshot(ctx context.Context, w io.Writer) error {
	if err := m.Confirm(ctx); err != nil {
		return err
	}
	if st := m.peer.Status(); st.Role == consensus.RoleLeader || st.Role.InRaft() && !st.NoDisk && m.tables.index() <= m.peer.FSM().View().Table.Index {
		return apierror.From(m.peer.Save(ctx, w))
	}
	c, err := m.leaderClient()
	if errors.Is(err, errNoLeader) {
		return m.noLeader(ctx, err, false)
	}
	if err != nil {
		return err
	}
	return c.SaveSnapshot(httpapi.Forward(ctx, datadir.NewID()), w)
}

// LoadSnapshot replaces the network's state with the snapshot in r. It returns ErrWrongNetwork for a snapshot
// of another network unless force is set, and ErrBadSnapshot for a damaged one.
func (m *Member) LoadSnapshot(ctx context.Context, r io.Reader, force bool) error {
	// An attempt consumes r, so a retry only repeats its error.
	var first sync.Once
	var result error
	once := func(load func() error) error {
		first.Do(func() { result = load() })
		return result
	}
	return m.longAtLeader(ctx,
		func(ctx context.Context) error { return once(func() error { return m.peer.Load(ctx, r, force) }) },
		func(ctx context.Context, c *httpapi.Client) error {
			return once(func() error { return c.RestoreSnapshot(ctx, r, force) })
		})
}

// queryBootstrap sends a bootstrap probe to the node whose admin API is at http.
func (m *Member) queryBootstrap(ctx context.Context, http string, q voters.Query) (voters.Answer, error) {
	c, err := m.clients.get(http)
	if err != nil {
		return voters.Answer{}, err
	}
	a, err := c.Probe(ctx, httpapi.Probe{From: q.From, Name: q.Name, Expect: q.Expect, Members: q.Members, Version: probeVersion})
	return voters.Answer(a), shorten(err)
}

// Probe responds to the bootstrap probe of another node.
func (m *Member) Probe(_ context.Context, q httpapi.Probe) (httpapi.ProbeAnswer, error) {
	if q.Version != probeVersion {
		return httpapi.ProbeAnswer{Reason: fmt.Sprintf("it uses bootstrap protocol version %d, not %d", probeVersion, q.Version)}, nil
	}
	a := m.peer.Answer(voters.Query{From: q.From, Name: q.Name, Expect: q.Expect, Members: q.Members})
	return httpapi.ProbeAnswer(a), nil
}
