package httpapi

import (
	"context"
	"net/http"
	"net/url"
)

// Status returns the node's identity and state.
func (c *Client) Status(ctx context.Context) (Status, error) {
	return get[Status](ctx, c, "/v1/status")
}

// NodeStatus returns the status of the member or site with a name or id, or of the client's own node for "".
func (c *Client) NodeStatus(ctx context.Context, node string) (Status, error) {
	return get[Status](ctx, c, pathAt("/v1/status", node))
}

// Reload makes the node reread its configuration. An invalid configuration changes nothing and
// returns a *[Problem] that lists the errors. A member keeps a removed network key that is still in use.
func (c *Client) Reload(ctx context.Context) (Reloaded, error) {
	return c.ReloadWith(ctx, ReloadRequest{})
}

// ReloadWith is like [Client.Reload], with options.
func (c *Client) ReloadWith(ctx context.Context, req ReloadRequest) (Reloaded, error) {
	var out Reloaded
	return out, c.call(ctx, http.MethodPost, "/v1/reload", req, &out, 0)
}

// Spools returns the state of the node's outboxes and inboxes.
func (c *Client) Spools(ctx context.Context) (Spools, error) {
	return get[Spools](ctx, c, "/v1/spools")
}

// SpoolsOfAll is like Spools, but also returns the spools of all nodes in Nodes.
func (c *Client) SpoolsOfAll(ctx context.Context) (Spools, error) {
	return get[Spools](ctx, c, "/v1/spools?all")
}

// Activity returns the node's traffic in the last hour.
func (c *Client) Activity(ctx context.Context) (Activity, error) {
	return get[Activity](ctx, c, "/v1/activity")
}

// Problems returns the node's list of problems.
func (c *Client) Problems(ctx context.Context) (ProblemList, error) {
	return get[ProblemList](ctx, c, "/v1/problems")
}

// ProblemsOfAll returns the problems of all nodes. It takes a few seconds if a member hangs. A site returns ErrClientOnly.
func (c *Client) ProblemsOfAll(ctx context.Context) (ProblemList, error) {
	return get[ProblemList](ctx, c, "/v1/problems?all")
}

// Notified asks a member about the webhook whose URL has the given checksum. Only members may call it.
func (c *Client) Notified(ctx context.Context, webhook string) (Notified, error) {
	return get[Notified](ctx, c, "/v1/internal/notified?webhook="+url.QueryEscape(webhook))
}

// SharedSettings returns the checksums of a member's settings. Only members may call it.
func (c *Client) SharedSettings(ctx context.Context) (SharedSettings, error) {
	return get[SharedSettings](ctx, c, "/v1/internal/settings")
}
