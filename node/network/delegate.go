package network

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Member returns the part of the network that only a member has. The error is ErrClientOnly on a client node. It is
// ErrNotInNetwork in a static network and until raft and gossip are open, which a full disk delays beyond Open.
func (n *Network) Member() (*Member, error) {
	if n.cfg.Kind() == config.KindClient {
		return nil, fmt.Errorf("%w: run the command on a member, such as %s", httpapi.ErrClientOnly, strings.Join(n.selectedServers(), ", "))
	}
	m, _ := n.parts()
	if m != nil {
		return m, nil
	}
	if c := n.Outdated(); !c.OK() {
		return nil, message.Errorf("%w: %s; %s", httpapi.ErrNotInNetwork, c.ReasonText(), message.First(c.RemedyText(), message.Of("try again")))
	}
	if reason := n.notOpenReason(); reason != "" {
		return nil, fmt.Errorf("%w: %s", httpapi.ErrNotInNetwork, reason)
	}
	return nil, errStarting
}

// Records returns the member's records of tokens and grants, or the error of [Network.Member].
func (n *Network) Records() (access.Records, error) {
	m, err := n.Member()
	if err != nil {
		return access.Records{}, err
	}
	return access.NewRecords(m), nil
}

// The registrars and the table's server are constructed before the member opens. They use the methods below, which
// look for the member at each call.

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
	if spec.FailoverAfter != "" {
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

// freeID implements registry. A member removes nothing itself, because the leader removes a dead
// member and its collectors when another member has its name. A holder with a different name has
// been renamed, and keeps its ids.
func (n *Network) freeID(_ context.Context, current config.Collector) (kept bool, err error) {
	m, err := n.Member()
	if err != nil {
		return false, err
	}
	table, _ := n.tables.get()
	holder, listed := table.Collector(current.ID)
	return listed && slices.ContainsFunc(m.Members().Members, func(one httpapi.Member) bool {
		return one.NodeID == holder.Node && one.Name != "" && !strings.EqualFold(one.Name, n.cfg.Name)
	}), nil
}
