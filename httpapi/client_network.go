package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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

// portable returns the spec in a form that nodes of every release accept.
func (s ClusterSpec) portable() ClusterSpec {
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
	return c.change(ctx, http.MethodPut, "/v1/clusters/"+url.PathEscape(name), spec.portable())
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
	path, err := c.pathOf(ctx, cluster, id)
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
	path, err := c.pathOf(ctx, cluster, collector)
	if err != nil {
		return err
	}
	if path += "/drain"; !drain {
		path += "?undo"
	}
	return c.change(ctx, http.MethodPost, path, nil)
}

func collectorPath(cluster, id string) string {
	return "/v1/clusters/" + url.PathEscape(cluster) + "/collectors/" + url.PathEscape(id)
}

// pathOf returns the URL path of a collector. If cluster is empty, it looks the cluster up.
func (c *Client) pathOf(ctx context.Context, cluster, id string) (string, error) {
	if cluster != "" {
		return collectorPath(cluster, id), nil
	}
	table, err := c.Clusters(ctx, 0, 0)
	if err != nil {
		return "", err
	}
	for name, cluster := range table.Clusters {
		for _, m := range cluster.Collectors {
			if m.ID == id {
				return collectorPath(name, id), nil
			}
		}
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
	ctx, cancel := context.WithTimeout(ctx, clientAnswer)
	defer cancel()
	resp, err := c.do(ctx, http.MethodHead, "/v1/clusters?consistent", nil, "")
	if err != nil {
		return 0, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return 0, headProblem(resp)
	}
	index, err := strconv.ParseUint(resp.Header.Get(headerIndex), 10, 64)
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

// TransferLeadership transfers leadership to the node with the given name or id. If to is empty,
// the network picks the best candidate.
func (c *Client) TransferLeadership(ctx context.Context, to string) error {
	return c.change(ctx, http.MethodPost, "/v1/leader/transfer", Transfer{To: to})
}

// Probe asks a node whether it agrees to bootstrap a network.
func (c *Client) Probe(ctx context.Context, q Probe) (ProbeAnswer, error) {
	var out ProbeAnswer
	return out, c.call(ctx, http.MethodPost, "/v1/internal/bootstrap-check", q, &out, 0)
}

// Register registers a collector through the legacy endpoint of a Go or Node.js server. The result
// has no index, because the legacy protocol has none.
func (c *Client) Register(ctx context.Context, o OriginalRegistration) (Registered, error) {
	got, err := get[originalRegistered](ctx, c, pathRegister+"?"+registerQuery(o).Encode())
	if err == nil && (fsm.CheckIdent(got.ID) != nil || got.Port == 0) {
		err = fmt.Errorf("register at %s: %w: id %.100q, port %d", c.base, ErrForeign, got.ID, got.Port)
	}
	return Registered{ID: got.ID, Port: int(got.Port)}, err
}

// registerQuery is the inverse of originalRegistration.
func registerQuery(o OriginalRegistration) url.Values {
	q := url.Values{"cluster": {o.Cluster}, "address": {o.Address}}
	if o.ID != "" {
		q.Set("id", o.ID)
	}
	if o.Port != 0 {
		q.Set("port", strconv.Itoa(o.Port))
	}
	return q
}

// Remove removes a collector through the legacy endpoint. It returns ErrNotFound if there is no
// such collector.
func (c *Client) Remove(ctx context.Context, id string) error {
	_, err := get[json.RawMessage](ctx, c, pathRemove+"?"+url.Values{"id": {id}}.Encode())
	if errors.Is(err, errEmpty500) { // the Node.js server fails for no other reason
		return fmt.Errorf("collector %q: %w", id, ErrNotFound)
	}
	return err
}

// OriginalClusters returns the table in the legacy format, from a Go or Node.js server.
func (c *Client) OriginalClusters(ctx context.Context) (OriginalClusters, error) {
	return get[OriginalClusters](ctx, c, pathClusters)
}

// Leave makes the node leave its network immediately and permanently.
func (c *Client) Leave(ctx context.Context) error {
	return c.change(ctx, http.MethodPost, "/v1/leave", nil)
}

var _ Queues = (*Client)(nil)

// Queues returns the queues of all outboxes of the node. An older node returns ErrNotFound.
func (c *Client) Queues(ctx context.Context) (QueueList, error) {
	return get[QueueList](ctx, c, "/v1/queues")
}

// MoveQueue moves the files of a queue to another queue, or has the routing rules applied to them
// again. It returns ErrNotFound if there is no such queue.
func (c *Client) MoveQueue(ctx context.Context, change QueueChange) (QueueChanged, error) {
	return post[QueueChanged](ctx, c, "/v1/queues/move", change)
}

// DropQueue permanently deletes the files of a queue. It returns ErrNotFound if there is no such
// queue.
func (c *Client) DropQueue(ctx context.Context, change QueueChange) (QueueChanged, error) {
	return post[QueueChanged](ctx, c, "/v1/queues/drop", change)
}

// Pause holds files in their queues and returns the pause, including its end time. It returns
// ErrNotFound if nothing has that name.
func (c *Client) Pause(ctx context.Context, change PauseChange) (Pause, error) {
	var out Pause
	return out, c.call(ctx, http.MethodPost, "/v1/pause", change, &out, 0)
}

// Resume ends a pause. It returns ErrNotFound if there is no such pause.
func (c *Client) Resume(ctx context.Context, kind, name string) error {
	return c.change(ctx, http.MethodPost, "/v1/resume", PauseChange{Kind: kind, Name: name})
}

// SaveSnapshot copies the network's state to w and detects truncation. After an error, the caller
// must discard what was written. Only ctx limits the total duration.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer) error {
	resp, err := c.do(ctx, http.MethodGet, pathSnapshot, nil, typeSnapshot)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return answerProblem(resp)
	}
	if err := copyBounded(w, resp.Body, maxSnapshot); err != nil {
		return fmt.Errorf("save snapshot from %s: %w", c.base, err)
	}
	return nil
}

// RestoreSnapshot replaces the network's state with the snapshot in r, of at most 256 MiB. It
// returns ErrWrongNetwork for a snapshot of another network unless force is set, and ErrBadSnapshot
// for a damaged one. Only ctx limits the total duration.
func (c *Client) RestoreSnapshot(ctx context.Context, r io.Reader, force bool) error {
	path := pathSnapshot
	if force {
		path += "?force"
	}
	resp, err := c.do(ctx, http.MethodPut, path, r, typeSnapshot)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode/100 != 2 {
		return answerProblem(resp)
	}
	return nil
}

// answerProblem reads an error response. If the body is unreadable, the error still has the status.
func answerProblem(resp *http.Response) error {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxProblemBytes))
	return ReadProblem(resp.StatusCode, resp.Header, body)
}
