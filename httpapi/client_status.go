package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// Status returns the node's identity and state.
func (c *Client) Status(ctx context.Context) (Status, error) {
	return get[Status](ctx, c, "/v1/status")
}

// NodeStatus returns the status of the member or site with a name or id, or of the client's own node for "". It returns
// ErrOutdated if the client's node is of version 0.8.0 or older, which does not forward the request.
func (c *Client) NodeStatus(ctx context.Context, node string) (Status, error) {
	status, err := get[Status](ctx, c, pathAt("/v1/status", node))
	isThatNode := node == "" || status.NodeID == node || strings.EqualFold(status.Name, node)
	if err == nil && !isThatNode {
		return Status{}, fmt.Errorf("%w: node %s has responded in place of %s", ErrOutdated, status.Name, node)
	}
	return status, err
}

// Reload makes the node reread its configuration. An invalid configuration changes nothing and
// returns a *[Problem] that lists the errors. A member keeps a removed network key that is still in use.
func (c *Client) Reload(ctx context.Context) (Reloaded, error) {
	return c.ReloadWith(ctx, ReloadRequest{})
}

// ReloadWith is like [Client.Reload], with options. A node of version 0.5.0 or earlier ignores them.
func (c *Client) ReloadWith(ctx context.Context, req ReloadRequest) (Reloaded, error) {
	var out Reloaded
	return out, c.call(ctx, http.MethodPost, "/v1/reload", req, &out, 0)
}

// Spools returns the state of the node's outboxes and inboxes.
func (c *Client) Spools(ctx context.Context) (Spools, error) {
	return get[Spools](ctx, c, "/v1/spools")
}

// SpoolsOfAll is like Spools, but also returns the spools of all nodes in Nodes. A node of version
// 0.2.0 reports only its own spools and leaves Nodes empty.
func (c *Client) SpoolsOfAll(ctx context.Context) (Spools, error) {
	return get[Spools](ctx, c, "/v1/spools?all")
}

// Activity returns the node's traffic in the last hour. An older node returns ErrNotFound.
func (c *Client) Activity(ctx context.Context) (Activity, error) {
	return get[Activity](ctx, c, "/v1/activity")
}

// Problems returns the node's list of problems. A node of version 0.6.0 or older returns ErrNotFound.
func (c *Client) Problems(ctx context.Context) (ProblemList, error) {
	return get[ProblemList](ctx, c, "/v1/problems")
}

// ProblemsOfAll returns the problems of all nodes. It takes a few seconds if a member hangs. A node of version 0.8.0 or
// older returns only the result of [Client.Problems], with empty Nodes. A site returns ErrClientOnly.
func (c *Client) ProblemsOfAll(ctx context.Context) (ProblemList, error) {
	return get[ProblemList](ctx, c, "/v1/problems?all")
}

// Notified asks a member about the webhook whose URL has the given checksum. Only members may call it. A node of version
// 0.6.0 or older returns ErrNotFound.
func (c *Client) Notified(ctx context.Context, webhook string) (Notified, error) {
	return get[Notified](ctx, c, "/v1/internal/notified?webhook="+url.QueryEscape(webhook))
}

// SharedSettings returns the checksums of a member's settings. Only members may call it. A node of an
// older version returns ErrNotFound.
func (c *Client) SharedSettings(ctx context.Context) (SharedSettings, error) {
	return get[SharedSettings](ctx, c, "/v1/internal/settings")
}
