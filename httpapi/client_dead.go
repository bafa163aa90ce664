package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Dead returns the first page of dead letters. Use ListDead to page through all of them.
func (c *Client) Dead(ctx context.Context) (DeadList, error) {
	return get[DeadList](ctx, c, pathAt("/v1/dead", c.node))
}

// RetryDead requeues a dead letter. A nil error means that the change is durable. It returns
// ErrNotFound if there is no such dead letter.
func (c *Client) RetryDead(ctx context.Context, id string) error {
	return c.change(ctx, http.MethodPost, pathAt("/v1/dead/"+url.PathEscape(id)+"/retry", c.node), nil)
}

// RemoveDead permanently deletes a dead letter.
func (c *Client) RemoveDead(ctx context.Context, id string) error {
	return c.change(ctx, http.MethodDelete, pathAt("/v1/dead/"+url.PathEscape(id), c.node), nil)
}

// ListDead returns up to limit dead letters (at most [MaxDeadPage]) that match f and whose ids sort
// after the id in the argument "after". With limit 0 it only counts them. f.IDs must be nil.
func (c *Client) ListDead(ctx context.Context, f DeadFilter, after string, limit int) (DeadList, error) {
	if f.IDs != nil {
		return DeadList{}, Problemf(ErrInvalid, "a list of dead letters cannot be filtered by ids")
	}
	return get[DeadList](ctx, c, pathAt("/v1/dead?"+deadValues(f, after, limit).Encode(), c.node))
}

// deadValues returns the query of GET /v1/dead.
func deadValues(f DeadFilter, after string, limit int) url.Values {
	q := url.Values{"limit": {strconv.Itoa(limit)}}
	for key, value := range map[string]string{
		"spool":     f.Spool,
		"collector": f.Collector,
		"cluster":   f.Cluster,
		"stage":     f.Stage,
		"code":      f.Code,
		"name":      f.Name,
		"after":     after,
	} {
		if value != "" {
			q.Set(key, value)
		}
	}
	if !f.Before.IsZero() {
		q.Set("before", f.Before.Format(time.RFC3339Nano))
	}
	return q
}

// RetryDeadAll requeues all dead letters that match f. It sends one request.
func (c *Client) RetryDeadAll(ctx context.Context, f DeadFilter) (DeadChanged, error) {
	return post[DeadChanged](ctx, c, pathAt("/v1/dead/retry", c.node), f)
}

// RemoveDeadAll permanently deletes all dead letters that match f. It sends one request.
func (c *Client) RemoveDeadAll(ctx context.Context, f DeadFilter) (DeadChanged, error) {
	return post[DeadChanged](ctx, c, pathAt("/v1/dead/remove", c.node), f)
}

// ListFailed is like [Client.ListDead] for the node's retained files that are dead letters at their collectors. The
// collector of such a file is the one at which it has failed.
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
