package httpapi

import "context"

// ListFailed is like [Client.ListDead] for the node's retained files that are dead letters at their collectors. The
// collector of such a file is the one at which it has failed. A node of version 0.10.0 or older returns ErrNotFound.
func (c *Client) ListFailed(ctx context.Context, f DeadFilter, after string, limit int) (DeadList, error) {
	if f.IDs != nil {
		return DeadList{}, Problemf(ErrInvalid, "a list of failed files cannot be filtered by ids")
	}
	return get[DeadList](ctx, c, pathAt("/v1/failed?"+deadValues(f, after, limit).Encode(), c.node))
}

// RetryFailed has the matching files of [Client.ListFailed] processed again.
func (c *Client) RetryFailed(ctx context.Context, f DeadFilter) (DeadChanged, error) {
	return post[DeadChanged](ctx, c, pathAt("/v1/failed/retry", c.node), f)
}

// RemoveFailed permanently deletes the matching files of [Client.ListFailed], and their dead letters.
func (c *Client) RemoveFailed(ctx context.Context, f DeadFilter) (DeadChanged, error) {
	return post[DeadChanged](ctx, c, pathAt("/v1/failed/remove", c.node), f)
}
