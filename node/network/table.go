package network

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// This file reads and changes the table. The table's servers are constructed before the member opens, so
// these methods look for the member at each call.

// Table returns the node's current table, and a channel that is closed when the table or the set of
// absent collectors changes.
func (n *Network) Table() (fsm.Table, <-chan struct{}) { return n.tables.get() }

// Replace installs a new static table.
func (n *Network) Replace(t fsm.Table) {
	t.Index = n.tables.index() + 1
	n.tables.replace(t)
}

// Down returns the absent collectors and those whose nodes gossip cannot reach. Uploaders choose
// them last, and their pending deliveries wait.
func (n *Network) Down() map[fsm.CollectorID]bool { return n.tables.down() }

// Clusters returns the table in its wire format, with the liveness of the collectors.
func (n *Network) Clusters() httpapi.Clusters {
	table, _ := n.tables.get()
	var alive func(fsm.Collector) bool // only a member knows the liveness
	if m, _ := n.parts(); m != nil {
		alive = m.alive()
	}
	out := httpapi.NewClusters(table, alive)
	out.MarkAbsent(n.tables.absentees())
	out.NetworkID = n.ID()
	if n.cfg.Kind() == config.KindClient {
		names := n.names.PresentNodes()
		for name, cluster := range out.Clusters {
			out.Clusters[name] = cluster.WithNodeNames(names)
		}
	}
	if m, _ := n.parts(); m != nil {
		current := m.leaderName() != ""
		out.HasLeader = &current
		out.Keys = keyNames(n.guard.KeyNames())
		if n.guard != nil {
			out.Members = m.sites.Announced()
		}
	}
	return out
}

// Confirm calls [Member.Confirm], or returns the error of [Network.Member].
func (n *Network) Confirm(ctx context.Context) error {
	m, err := n.Member()
	if err != nil {
		return err
	}
	return m.Confirm(ctx)
}

// PutCollector calls [Member.PutCollector], or returns the error of [Network.Member].
func (n *Network) PutCollector(ctx context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error) {
	m, err := n.Member()
	if err != nil {
		return httpapi.Registered{}, err
	}
	return m.PutCollector(ctx, cluster, id, reg)
}

// PutCluster creates or updates a cluster.
func (n *Network) PutCluster(ctx context.Context, name string, spec httpapi.ClusterSpec) error {
	body := fsm.ClusterPut{Name: fsm.ClusterName(name), Mode: spec.Mode, Key: spec.Key}
	if spec.FailoverAfter == fsm.NeverText {
		body.FailoverAfterMS = fsm.FailoverNever.Milliseconds()
	} else if spec.FailoverAfter != "" {
		d, err := time.ParseDuration(spec.FailoverAfter)
		if err != nil || d < time.Millisecond {
			return fmt.Errorf("%w: failover_after %q: want a duration such as 30s", httpapi.ErrInvalid, spec.FailoverAfter)
		}
		body.FailoverAfterMS = d.Milliseconds()
	}
	m, err := n.Member()
	if err != nil {
		return err
	}
	_, err = m.Write(ctx, body, func(ctx context.Context, c *httpapi.Client) error { return c.SetCluster(ctx, name, spec) })
	return err
}

// Register handles a start or a heartbeat of a legacy collector.
func (n *Network) Register(ctx context.Context, o httpapi.LegacyRegistration) (out httpapi.Registered, err error) {
	m, err := n.Member()
	if err != nil {
		return out, err
	}
	put := fsm.CollectorPut{
		ID:        fsm.CollectorID(o.ID),
		Cluster:   fsm.ClusterName(o.Cluster),
		Address:   o.Address,
		Port:      o.Port,
		PortStart: n.cfg.Network.PortStart,
		External:  true,
		EveryMS:   noBeat.Milliseconds(),
	}
	if err := m.checkCluster(put); err != nil {
		return out, err
	}
	request := cmp.Or(httpapi.RequestID(ctx), datadir.NewID())
	err = m.atLeader(ctx, request,
		func(ctx context.Context) (err error) {
			out, err = m.legacy.register(ctx, request, put)
			return err
		},
		func(ctx context.Context, c *httpapi.Client) (err error) {
			out, err = c.Register(ctx, o)
			return err
		})
	if o.ID == "" && !httpapi.Forwarded(ctx) && err != nil && httpapi.ProblemOf(err).Status >= http.StatusInternalServerError {
		// A running collector exits when a heartbeat is rejected, so respond from the last table, even while stopping.
		table, _ := m.tables.get()
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), writeBudget)
		defer cancel()
		if running := probeHost(bounded, m.machine, legacyAt(table, put)).running(); len(running) > 0 {
			return httpapi.Registered{ID: replyID(put, running[0]), Port: running[0].Port}, nil
		}
	}
	return out, err
}

// Unregister removes a legacy collector by the id that Register returned.
func (n *Network) Unregister(ctx context.Context, id string) error {
	m, err := n.Member()
	if err != nil {
		return err
	}
	request := cmp.Or(httpapi.RequestID(ctx), datadir.NewID())
	return m.atLeader(ctx, request,
		func(ctx context.Context) error { return m.legacy.remove(ctx, request, fsm.CollectorID(id)) },
		func(ctx context.Context, c *httpapi.Client) error { return c.Remove(ctx, id) })
}
