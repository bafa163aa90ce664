package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// The methods in this file that concern members or change the table need a consensus network. A
// node of a static network rejects them with ErrStaticNetwork.

// ClusterSpec is the body of PUT /v1/clusters/{name}. An empty field keeps the current value, or
// selects the default for a new cluster.
type ClusterSpec struct {
	Mode          fsm.Mode `json:"mode,omitempty"`
	Key           string   `json:"key,omitempty"`            // in mode key, the regexp that extracts the routing key
	FailoverAfter string   `json:"failover_after,omitempty"` // in time.ParseDuration format, or "never"
}

// Portable returns the spec in a form that nodes of every release accept. Version 0.3.0 and earlier
// do not know "never", so it is sent as the duration that stands for it.
func (s ClusterSpec) Portable() ClusterSpec {
	if s.FailoverAfter == fsm.NeverText {
		s.FailoverAfter = fsm.FailoverNever.String()
	}
	return s
}

// Members returns the members of the network according to gossip.
func (c *Client) Members(ctx context.Context) (Members, error) {
	return get[Members](ctx, c, "/v1/members")
}

// RemoveMember permanently removes a node from the network.
func (c *Client) RemoveMember(ctx context.Context, node string) error {
	return c.change(ctx, http.MethodDelete, "/v1/members/"+url.PathEscape(node), nil)
}

// Health returns the health of the network.
func (c *Client) Health(ctx context.Context) (Health, error) {
	return get[Health](ctx, c, "/v1/health")
}

// SetCluster creates or updates a cluster.
func (c *Client) SetCluster(ctx context.Context, name string, spec ClusterSpec) error {
	return c.change(ctx, http.MethodPut, "/v1/clusters/"+url.PathEscape(name), spec.Portable())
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
	return "", fmt.Errorf("collector %q: %w", id, ErrNotFound)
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

// TransferLeadership transfers leadership to the node with the given name or id. If the argument
// "to" is empty, the network picks the best candidate.
func (c *Client) TransferLeadership(ctx context.Context, to string) error {
	return c.change(ctx, http.MethodPost, "/v1/leader/transfer", Transfer{To: to})
}

// Probe asks a node whether it agrees to bootstrap a network.
func (c *Client) Probe(ctx context.Context, q Probe) (ProbeAnswer, error) {
	var out ProbeAnswer
	return out, c.call(ctx, http.MethodPost, "/v1/internal/bootstrap-check", q, &out, 0)
}

// Leave makes the node leave its network immediately and permanently. It is LeaveWith without force.
func (c *Client) Leave(ctx context.Context) error {
	_, err := c.LeaveWith(ctx, false)
	return err
}

// HeaderWarning describes a consequence of a successful change. A response may have several.
const HeaderWarning = "Relay-Warning"

// RemovalWarning is the HeaderWarning for the removal of a member.
const RemovalWarning = "any unfinished files and dead letters in the node's inboxes may be lost, unless their senders retain them; " +
	"if its disk survives, rescue them from each inbox and its .relay/each"

// LeaveWith makes the node leave, and returns a warning for each inbox that keeps unfinished files or dead letters.
// Without force, it returns ErrConflict if an inbox with the option worker has the only copy of such a file.
func (c *Client) LeaveWith(ctx context.Context, force bool) (warnings []string, _ error) {
	resp, err := c.exchange(ctx, clientRequest{method: http.MethodPost, path: "/v1/leave"})
	if force && errors.Is(err, ErrConflict) { // version 0.9.0 and older reject the parameter
		resp, err = c.exchange(ctx, clientRequest{method: http.MethodPost, path: "/v1/leave?force"})
	}
	if err != nil {
		return nil, err
	}
	return resp.Header.Values(HeaderWarning), nil
}
