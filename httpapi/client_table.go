package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// The methods in this file that change the table need a consensus network. A node of a static network
// rejects them with ErrStaticNetwork.

// ClusterSpec is the body of PUT /v1/clusters/{name}. An empty field keeps the current value, or
// selects the default for a new cluster.
type ClusterSpec struct {
	Mode          fsm.Mode `json:"mode,omitempty"`
	Key           string   `json:"key,omitempty"`            // in mode key, the regexp that extracts the routing key
	FailoverAfter string   `json:"failover_after,omitempty"` // in time.ParseDuration format, or "never"; see also ChosenFailover
}

// DefaultFailover is the value of [ClusterSpec.FailoverAfter] for the default.
const DefaultFailover = "30s"

// ChosenFailover returns the value of [ClusterSpec.FailoverAfter] for a duration that applies to every inbox.
func ChosenFailover(d time.Duration) string { return fsm.ChosenFailover(d).String() }

// Clusters returns the node's copy of the table. If wait is 0, it returns immediately. Otherwise it
// returns when the table's index exceeds index or wait has passed. The node caps wait at [MaxWait]
// and adds up to a sixteenth as jitter.
//
// If the node's index is below the requested one, the node responds after 2 s. Either the node is
// behind, or the table was rolled back by a recovery or by another network at this address. The
// caller should keep the newer table and ask another node. Once it has confirmed a rollback, it
// should accept the older table and continue from that index.
//
// Clusters returns ErrBusy if too many requests are already waiting. Ask another node or retry
// later.
func (c *Client) Clusters(ctx context.Context, index uint64, wait time.Duration) (Clusters, error) {
	var out Clusters
	return out, c.call(ctx, http.MethodGet, clustersPath(index, wait), nil, &out, wait+wait/16)
}

func clustersPath(index uint64, wait time.Duration) string {
	if wait <= 0 {
		return "/v1/clusters"
	}
	return fmt.Sprintf("/v1/clusters?index=%d&wait=%s", index, wait)
}

// Cluster returns the named cluster, or ErrNotFound.
func (c *Client) Cluster(ctx context.Context, name string) (Cluster, error) {
	return get[Cluster](ctx, c, "/v1/clusters/"+url.PathEscape(name))
}

// ClusterWithBacklog is like [Client.Cluster], and adds the jobs that the network has for the cluster.
func (c *Client) ClusterWithBacklog(ctx context.Context, name string) (ClusterWithBacklog, error) {
	return get[ClusterWithBacklog](ctx, c, "/v1/clusters/"+url.PathEscape(name))
}

// Collector returns the registered collector that a name selects; see [Catalog]. It returns ErrNotFound if there is
// none, and ErrInvalid if there are several.
func (c *Client) Collector(ctx context.Context, name string) (NamedCollector, error) {
	return get[NamedCollector](ctx, c, collectorPath(AnyCluster, name))
}

// SetCluster creates or updates a cluster.
func (c *Client) SetCluster(ctx context.Context, name string, spec ClusterSpec) error {
	return c.change(ctx, http.MethodPut, "/v1/clusters/"+url.PathEscape(name), spec)
}

// DeleteCluster removes a cluster that has no collectors.
func (c *Client) DeleteCluster(ctx context.Context, name string) error {
	return c.change(ctx, http.MethodDelete, "/v1/clusters/"+url.PathEscape(name), nil)
}

// PutCollector registers a collector. It returns the collector's port and the index of the first
// table that includes the registration.
func (c *Client) PutCollector(ctx context.Context, cluster, id string, reg Registration) (Registered, error) {
	var out Registered
	return out, c.call(ctx, http.MethodPut, collectorPath(cluster, id), reg, &out, 0)
}

// DeleteCollector removes a collector from the table. If cluster is empty, it looks the cluster up
// first.
func (c *Client) DeleteCollector(ctx context.Context, cluster, id string) error {
	path, err := c.lookUpCollectorPath(ctx, cluster, id)
	if err != nil {
		return err
	}
	return c.change(ctx, http.MethodDelete, path, nil)
}

// Drain stops new files from being assigned to a collector. It looks up the collector's cluster
// first, and returns ErrNotFound if no cluster has that collector.
func (c *Client) Drain(ctx context.Context, collector string) error {
	return c.DrainIn(ctx, "", collector, true)
}

// Undrain lets a drained collector receive new files again.
func (c *Client) Undrain(ctx context.Context, collector string) error {
	return c.DrainIn(ctx, "", collector, false)
}

// DrainIn starts or ends the drain of a collector. If cluster is empty, it looks the cluster up
// first.
func (c *Client) DrainIn(ctx context.Context, cluster, collector string, drain bool) error {
	path, err := c.lookUpCollectorPath(ctx, cluster, collector)
	if err != nil {
		return err
	}
	if path += "/drain"; !drain {
		path += "?undo"
	}
	return c.change(ctx, http.MethodPost, path, nil)
}

// DrainSite starts or ends the drain of the calling site's collectors. node is its id.
func (c *Client) DrainSite(ctx context.Context, node string, drain bool) error {
	path := "/v1/sites/" + url.PathEscape(node) + "/drain"
	if !drain {
		path += "?undo"
	}
	return c.change(ctx, http.MethodPost, path, nil)
}

func collectorPath(cluster, id string) string {
	return "/v1/clusters/" + url.PathEscape(cluster) + "/collectors/" + url.PathEscape(id)
}

// lookUpCollectorPath returns the URL path of a collector. If cluster is empty, it looks the
// cluster up.
func (c *Client) lookUpCollectorPath(ctx context.Context, cluster, id string) (string, error) {
	if cluster != "" {
		return collectorPath(cluster, id), nil
	}
	table, err := c.Clusters(ctx, 0, 0)
	if err != nil {
		return "", err
	}
	if name, _, listed := table.FindCollector(id); listed {
		return collectorPath(name, id), nil
	}
	return "", fmt.Errorf("inbox %q: %w", id, ErrNotFound)
}

// ClustersConsistent returns a table that includes every change acknowledged before the call. It
// returns ErrNoLeader or ErrNoQuorum if the network cannot confirm that.
func (c *Client) ClustersConsistent(ctx context.Context) (Clusters, error) {
	return get[Clusters](ctx, c, "/v1/clusters?consistent")
}

// ConsistentIndex returns the index of the table that has every change
// acknowledged so far.
func (c *Client) ConsistentIndex(ctx context.Context) (uint64, error) {
	ctx, cancel := c.withTimeout(ctx, 0)
	defer cancel()
	resp, err := c.do(ctx, clientRequest{method: http.MethodHead, path: "/v1/clusters?consistent"})
	if err != nil {
		return 0, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return 0, headProblem(resp)
	}
	index, err := strconv.ParseUint(resp.Header.Get(HeaderIndex), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("HEAD /v1/clusters at %s: %w", c.base, ErrForeign)
	}
	return index, nil
}

// headProblem returns the error for a failed HEAD request, whose response has no problem document.
func headProblem(resp *http.Response) error {
	if resp.StatusCode == http.StatusServiceUnavailable {
		return fmt.Errorf("%w: %s", ErrNoLeader, resp.Status)
	}
	return ReadProblem(resp.StatusCode, resp.Header, nil)
}
