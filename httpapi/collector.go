package httpapi

import (
	"cmp"
	"context"
	"net/url"
)

// AnyCluster stands for the cluster in the path of a collector, if the collector's name or id is enough to select it.
const AnyCluster = "-"

// NamedCollector is the response to GET /v1/clusters/{name}/collectors/{id}.
type NamedCollector struct {
	ClusterCollector
	Cluster string `json:"cluster"`
	// CollectorName is the cluster and the node, such as `prices on shop-4`. It is omitted if the node's name is unknown.
	CollectorName string `json:"collector_name,omitempty"`
}

// Label returns the name of the collector as commands print it, or else its id.
func (c NamedCollector) Label() string { return cmp.Or(ShortName(c.CollectorName), c.ID) }

// Queue returns the name of the queues that hold files for the collector.
func (c NamedCollector) Queue() string { return QueueName(c.Cluster, c.ID) }

// NamedCollector returns the collector with an id, and reports whether the table has it.
func (c Clusters) NamedCollector(id string) (NamedCollector, bool) {
	cluster, one, listed := c.FindCollector(id)
	return NamedCollector{one, cluster, c.CollectorNames(nil).Name(id)}, listed
}

// Collector returns the registered collector that a name selects; see [Catalog]. It returns ErrNotFound if there is
// none, and ErrInvalid if there are several. A node of version 0.8.0 or older returns ErrMethod.
func (c *Client) Collector(ctx context.Context, name string) (NamedCollector, error) {
	return get[NamedCollector](ctx, c, collectorPath(AnyCluster, name))
}

// Member returns the member with a name or id. A node of version 0.8.0 or older returns ErrMethod.
func (c *Client) Member(ctx context.Context, node string) (Member, error) {
	return get[Member](ctx, c, "/v1/members/"+url.PathEscape(node))
}
