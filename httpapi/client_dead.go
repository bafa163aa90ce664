package httpapi

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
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
// after the id in the argument "after". With limit 0 it only counts them. f.IDs must be nil. A node
// of version 0.2.0 lists only its first thousand dead letters, and sets More if there are others.
func (c *Client) ListDead(ctx context.Context, f DeadFilter, after string, limit int) (DeadList, error) {
	if f.IDs != nil {
		return DeadList{}, Problemf(ErrInvalid, "a list of dead letters cannot be filtered by ids")
	}
	list, err := get[DeadList](ctx, c, pathAt("/v1/dead?"+deadValues(f, after, limit).Encode(), c.node))
	if err == nil && list.Time.IsZero() { // version 0.2.0 silently ignores the filter
		return f.page(list, after, limit), nil
	}
	return list, err
}

// deadValues returns the query of GET /v1/dead.
func deadValues(f DeadFilter, after string, limit int) url.Values {
	q := url.Values{"limit": {strconv.Itoa(limit)}}
	for key, value := range map[string]string{
		"spool":     f.Spool,
		"collector": f.Collector,
		"cluster":   f.Cluster,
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

// RetryDeadAll requeues all dead letters that match f. It sends one request, or one per file to a
// node of version 0.2.0.
func (c *Client) RetryDeadAll(ctx context.Context, f DeadFilter) (DeadChanged, error) {
	done, err := post[DeadChanged](ctx, c, pathAt("/v1/dead/retry", c.node), f)
	if c.node == "" && lacksBulkRoutes(err) {
		return c.changeOneByOne(ctx, f, c.RetryDead)
	}
	return done, err
}

// RemoveDeadAll permanently deletes all dead letters that match f. It sends one request, or one per
// file to a node of version 0.2.0.
func (c *Client) RemoveDeadAll(ctx context.Context, f DeadFilter) (DeadChanged, error) {
	done, err := post[DeadChanged](ctx, c, pathAt("/v1/dead/remove", c.node), f)
	if c.node == "" && lacksBulkRoutes(err) {
		return c.changeOneByOne(ctx, f, c.RemoveDead)
	}
	return done, err
}

// changeOneByOne emulates a bulk change for a node of version 0.2.0.
func (c *Client) changeOneByOne(ctx context.Context, f DeadFilter, change func(context.Context, string) error) (DeadChanged, error) {
	var out DeadChanged
	ids := f.IDs
	if ids == nil {
		list, err := c.ListDead(ctx, f, "", math.MaxInt)
		if err != nil {
			return out, err
		}
		out.More = list.More
		for _, d := range list.Dead {
			ids = append(ids, d.ID)
		}
	}
	for _, id := range ids {
		err := change(ctx, id)
		switch {
		case err == nil:
			out.Done(id)
		case ctx.Err() != nil, errors.Is(err, ErrNoNode):
			return out, err
		case f.IDs == nil && errors.Is(err, ErrNotFound): // another caller handled it first
		default:
			out.Fail(id, err)
		}
	}
	return out, nil
}

// lacksBulkRoutes reports whether err means that the node has no route for bulk changes. A node
// that has /v1/dead/{id} takes the last path segment for an id and responds 405.
func lacksBulkRoutes(err error) bool { return errors.Is(err, ErrNotFound) || errors.Is(err, ErrMethod) }

// page filters and paginates the list from a node of version 0.2.0, as later versions do
// themselves.
func (f DeadFilter) page(all DeadList, after string, limit int) DeadList {
	out := DeadList{Dead: []DeadFile{}, More: all.More}
	matches := f.Matcher()
	for _, d := range all.Dead {
		if !matches(d) {
			continue
		}
		if after == "" {
			out.Total++
		}
		if limit > 0 && (after == "" || compareIDs(d.ID, after) > 0) {
			out.Dead = append(out.Dead, d)
		}
	}
	slices.SortFunc(out.Dead, func(a, b DeadFile) int { return compareIDs(a.ID, b.ID) })
	if len(out.Dead) > limit {
		out.Dead = out.Dead[:limit]
		out.Next = out.Dead[limit-1].ID
		out.More = true
	}
	return out
}

// compareIDs orders ids by outbox, epoch and number. The number is the last part,
// in hexadecimal digits without leading zeros.
func compareIDs(a, b string) int {
	i := strings.LastIndexByte(a, '.') + 1
	j := strings.LastIndexByte(b, '.') + 1
	return cmp.Or(cmp.Compare(a[:i], b[:j]), cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}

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
