package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/consensus"
	"github.com/bucket-relay/bucket-relay/node/consensus/voters"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// asMember returns the node's member once it is open.
func (n *Network) asMember() (*member, error) {
	if n.cfg.Kind() == config.KindClient {
		return nil, fmt.Errorf("%w: run the command on a member, such as %s", httpapi.ErrClientOnly, strings.Join(n.cfg.Network.Servers, ", "))
	}
	m, _ := n.parts()
	if m != nil {
		return m, nil
	}
	if reason := n.notOpenReason(); reason != "" {
		return nil, fmt.Errorf("%w: %s", httpapi.ErrNotInNetwork, reason)
	}
	return nil, errStarting
}

// PutCluster creates or updates a cluster.
func (n *Network) PutCluster(ctx context.Context, name string, spec httpapi.ClusterSpec) error {
	body := fsm.ClusterPut{Name: fsm.ClusterName(name), Mode: spec.Mode, Key: spec.Key}
	if spec.FailoverAfter != "" {
		d, err := time.ParseDuration(spec.FailoverAfter)
		if err != nil || d < time.Millisecond {
			return fmt.Errorf("%w: failover_after %q: want a duration such as 30s", httpapi.ErrInvalid, spec.FailoverAfter)
		}
		body.FailoverAfterMS = d.Milliseconds()
	}
	_, err := n.write(ctx, body, func(ctx context.Context, c *httpapi.Client) error { return c.SetCluster(ctx, name, spec) })
	return err
}

// DeleteCluster removes a cluster. It returns ErrConflict if the cluster has collectors.
func (n *Network) DeleteCluster(ctx context.Context, name string) error {
	_, err := n.write(ctx, fsm.ClusterDelete{Name: fsm.ClusterName(name)},
		func(ctx context.Context, c *httpapi.Client) error { return c.DeleteCluster(ctx, name) })
	return err
}

// PutCollector registers a collector, and gives it a port if it has none.
func (n *Network) PutCollector(ctx context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error) {
	if err := n.checkNotOrphan(ctx, fsm.ClusterName(cluster), fsm.CollectorID(id)); err != nil {
		return httpapi.Registered{}, err
	}
	reg.Token = n.presentedToken(ctx, reg)
	body := fsm.CollectorPut{
		ID: fsm.CollectorID(id), Cluster: fsm.ClusterName(cluster), Node: reg.Node, Address: reg.Address, Port: reg.Port,
		SkipPorts: reg.SkipPorts, PortStart: reg.PortStart, External: reg.External, Token: reg.Token,
	}
	if reg.External {
		every, err := time.ParseDuration(reg.Heartbeat)
		if err != nil || every < time.Second {
			return httpapi.Registered{}, fmt.Errorf("%w: heartbeat %q: want at least 1s", httpapi.ErrInvalid, reg.Heartbeat)
		}
		body.EveryMS = every.Milliseconds()
	}
	if m, _ := n.parts(); m != nil {
		if got, absorbed := m.sites.AbsorbHeartbeat(ctx, body); absorbed {
			httpapi.TellIndex(ctx, got.Index)
			return got, nil
		}
	}
	if err := cmp.Or(n.checkNode(ctx, body), n.checkTunnel(body)); err != nil {
		return httpapi.Registered{}, err
	}
	if err := n.replaceTokenless(ctx, body); err != nil {
		return httpapi.Registered{}, err
	}
	return n.register(ctx, body, func(ctx context.Context, c *httpapi.Client) (httpapi.Registered, error) {
		return c.PutCollector(ctx, cluster, id, reg)
	})
}

// checkNode rejects a registration for an unknown node, because no uploader would send to that
// collector. It skips external collectors, this node's own collectors, and forwarded requests,
// which the forwarding node has checked.
func (n *Network) checkNode(ctx context.Context, b fsm.CollectorPut) error {
	m, err := n.asMember()
	if err != nil || b.External || httpapi.Forwarded(ctx) || b.Node == m.id.Get().NodeID {
		return err
	}
	if old, known := m.peer.FSM().View().Table.Collector(b.ID); known && old.Node == b.Node {
		return nil
	}
	hint := "GET /v1/members lists all node ids"
	for _, one := range m.members().Members {
		if one.NodeID == b.Node {
			return nil
		}
		if strings.EqualFold(one.Name, b.Node) {
			hint = "the id of that node is " + one.NodeID
		}
	}
	return fmt.Errorf("%w: the network has no node with the id %s: %s", httpapi.ErrInvalid, b.Node, hint)
}

// checkCluster rejects a registration that would take the id of a collector without a node from
// another cluster. The caller cannot prove that it owns the id, so the move is allowed only at the
// same address. Only the leader performs this check.
func (n *Network) checkCluster(b fsm.CollectorPut) error {
	m, err := n.asMember()
	if err != nil || b.Node != "" || b.ID == "" || m.peer.Status().Role != consensus.RoleLeader {
		return err
	}
	table := m.peer.FSM().View().Table
	if _, repeated := slices.BinarySearchFunc(table.Clusters[b.Cluster].Collectors, b.ID,
		func(c fsm.Collector, id fsm.CollectorID) int { return cmp.Compare(c.ID, id) }); repeated {
		return nil
	}
	old, known := table.Collector(b.ID)
	if !known || old.Node != "" ||
		strings.EqualFold(old.Address, b.Address) && (b.Port == 0 || b.Port == old.Port) {
		return nil
	}
	return fmt.Errorf("%w: collector id %s belongs to %s in cluster %s; choose another id, or first run `bucket-relay collectors rm %[2]s`",
		httpapi.ErrConflict, b.ID, old.HostPort(), old.Cluster)
}

// replaceTokenless deletes the collector that a client node had before its first token, if the
// leader is too old to hand it over.
func (n *Network) replaceTokenless(ctx context.Context, b fsm.CollectorPut) error {
	m, _ := n.parts()
	if m == nil || httpapi.Forwarded(ctx) || !keyring.IsClient(b.Node) || m.checkLeaderLevel(fsm.LevelHandover) == nil {
		return nil
	}
	table, _ := n.tables.get()
	old, known := table.Collector(b.ID)
	if !known || !isFirstToken(b, old) {
		return nil
	}
	err := n.DeleteCollector(ctx, string(old.Cluster), string(old.ID))
	if errors.Is(err, httpapi.ErrNotFound) {
		return nil // the local table is stale
	}
	return err
}

// register proposes a registration, locally or through the leader, and returns the result.
func (n *Network) register(ctx context.Context, body fsm.CollectorPut,
	call func(context.Context, *httpapi.Client) (httpapi.Registered, error)) (out httpapi.Registered, err error) {
	if err := n.checkCluster(body); err != nil {
		return httpapi.Registered{}, err
	}
	body.PortStart = cmp.Or(body.PortStart, n.cfg.Network.PortStart)
	res, err := n.write(ctx, body, func(ctx context.Context, c *httpapi.Client) (err error) {
		out, err = call(ctx, c)
		return err
	})
	if err != nil {
		return httpapi.Registered{}, err
	}
	if out.ID == "" {
		out = httpapi.Registered{ID: string(res.Collector.ID), Port: res.Collector.Port, Index: res.Index}
	}
	return out, nil
}

// DeleteCollector removes a collector from the table.
func (n *Network) DeleteCollector(ctx context.Context, cluster, id string) error {
	_, err := n.write(ctx, fsm.CollectorDelete{Cluster: fsm.ClusterName(cluster), ID: fsm.CollectorID(id)},
		func(ctx context.Context, c *httpapi.Client) error { return c.DeleteCollector(ctx, cluster, id) })
	return err
}

// freeID implements registry. A member removes nothing itself, because the leader removes a dead
// member and its collectors when another member has its name. A holder with a different name has
// been renamed, and keeps its ids.
func (n *Network) freeID(_ context.Context, current config.Collector) (kept bool, err error) {
	m, err := n.asMember()
	if err != nil {
		return false, err
	}
	table, _ := n.tables.get()
	holder, listed := table.Collector(current.ID)
	return listed && slices.ContainsFunc(m.members().Members, func(one httpapi.Member) bool {
		return one.NodeID == holder.Node && one.Name != "" && !strings.EqualFold(one.Name, n.cfg.Name)
	}), nil
}

// DrainCollector starts or ends the drain of a collector. A draining collector gets no new files.
func (n *Network) DrainCollector(ctx context.Context, cluster, id string, drain bool) error {
	state := fsm.StateActive
	if drain {
		state = fsm.StateDraining
	}
	_, err := n.write(ctx, fsm.CollectorState{Cluster: fsm.ClusterName(cluster), ID: fsm.CollectorID(id), State: state},
		func(ctx context.Context, c *httpapi.Client) error { return c.DrainIn(ctx, cluster, id, drain) })
	return err
}

// TransferLeadership transfers leadership to the node with the given name or id, or to the best candidate
// if the argument "to" is empty.
func (n *Network) TransferLeadership(ctx context.Context, to string) error {
	m, err := n.asMember()
	if err != nil {
		return err
	}
	id := ""
	if to != "" {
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
func (n *Network) SaveSnapshot(ctx context.Context, w io.Writer) error {
	if err := n.Confirm(ctx); err != nil {
		return err
	}
	m, err := n.asMember()
	if err != nil {
		return err
	}
	if st := m.peer.Status(); st.Role == consensus.RoleLeader || st.Role.InRaft() && !st.NoDisk && m.tables.index() <= m.peer.FSM().View().Table.Index {
		return apiError(m.peer.Save(ctx, w))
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
func (n *Network) LoadSnapshot(ctx context.Context, r io.Reader, force bool) error {
	m, err := n.asMember()
	if err != nil {
		return err
	}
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

// Confirm returns when the local table contains every write that was
// acknowledged before the call. It gets the table index from the leader and waits for the local
// table to reach it.
func (n *Network) Confirm(ctx context.Context) error {
	m, err := n.asMember()
	if err != nil {
		return err
	}
	var index uint64
	err = m.atLeader(ctx, datadir.NewID(),
		func(ctx context.Context) error {
			err := m.peer.Confirm(ctx)
			index = m.peer.FSM().View().Table.Index
			return err
		},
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

// queryBootstrap sends a bootstrap probe to the node whose admin API is at http.
func (m *member) queryBootstrap(ctx context.Context, http string, q voters.Query) (voters.Answer, error) {
	c, err := m.clients.get(http)
	if err != nil {
		return voters.Answer{}, err
	}
	a, err := c.Probe(ctx, httpapi.Probe{From: q.From, Name: q.Name, Expect: q.Expect, Members: q.Members, Version: probeVersion})
	return voters.Answer(a), shorten(err)
}

// Probe responds to the bootstrap probe of another node.
func (n *Network) Probe(_ context.Context, q httpapi.Probe) (httpapi.ProbeAnswer, error) {
	m, err := n.asMember()
	if err != nil {
		return httpapi.ProbeAnswer{}, err
	}
	if q.Version != probeVersion {
		return httpapi.ProbeAnswer{Reason: fmt.Sprintf("it uses bootstrap protocol version %d, not %d", probeVersion, q.Version)}, nil
	}
	a := m.peer.Answer(voters.Query{From: q.From, Name: q.Name, Expect: q.Expect, Members: q.Members})
	return httpapi.ProbeAnswer(a), nil
}
