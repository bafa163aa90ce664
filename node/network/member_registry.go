package network

import (
	"context"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// memberRegistry is the registry of a member's collectors. The registrars are constructed before the member opens, so it
// looks for the member at each call.
type memberRegistry struct{ connection }

// clusterNow implements registry.
func (r memberRegistry) clusterNow(ctx context.Context, name fsm.ClusterName) (httpapi.ClusterSpec, error) {
	m, err := r.Member()
	if err != nil {
		return httpapi.ClusterSpec{}, err
	}
	if err := m.Confirm(ctx); err != nil {
		return httpapi.ClusterSpec{}, err
	}
	table, _ := m.tables.get()
	c, ok := table.Clusters[name]
	if !ok {
		return httpapi.ClusterSpec{}, httpapi.ErrNotFound
	}
	return specOf(c), nil
}

// freeID implements registry. A member removes nothing itself, because the leader removes a dead
// member and its collectors when another member has its name. A holder with a different name has
// been renamed, and keeps its ids.
func (r memberRegistry) freeID(_ context.Context, current config.Collector) (kept bool, err error) {
	m, err := r.Member()
	if err != nil {
		return false, err
	}
	table, _ := m.tables.get()
	holder, listed := table.Collector(current.ID)
	return listed && slices.ContainsFunc(m.Members().Members, func(one httpapi.Member) bool {
		return one.NodeID == holder.Node && one.Name != "" && !strings.EqualFold(one.Name, m.cfg.Name)
	}), nil
}

// isListed reports whether the leader's table has a collector.
func (r memberRegistry) isListed(ctx context.Context, id fsm.CollectorID) (listed bool, err error) {
	m, err := r.Member()
	if err != nil {
		return false, err
	}
	err = m.Read(ctx,
		func(v fsm.View) { _, listed = v.Table.Collector(id) },
		func(ctx context.Context, c *httpapi.Client) error {
			table, err := c.ClustersConsistent(ctx)
			for _, cluster := range table.Clusters {
				listed = listed || slices.ContainsFunc(cluster.Collectors, func(c httpapi.ClusterCollector) bool { return c.ID == string(id) })
			}
			return err
		})
	return listed, err
}
