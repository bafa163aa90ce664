package query

import (
	"context"
	"errors"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
)

// Member queries one member. Its functions have their own timeouts. A failure is a phrase that follows the
// member's name, and is empty after a success.
type Member struct {
	Name, NodeID string
	// Page returns a page of the member's own records.
	Page func(ctx context.Context, f httpapi.HistoryFilter, after string) (_ httpapi.HistoryPage, failure string)
	// Settings is nil for this node. It returns nil without a failure if the member's version is too old.
	Settings func(ctx context.Context) (_ *httpapi.SharedSettings, failure string)
}

// Members returns this node and then the given other members. It sends no request.
func (h *History) Members(others []network.Other) []Member {
	all := []Member{{
		Name:   h.Name,
		NodeID: h.NodeID,
		Page: func(ctx context.Context, f httpapi.HistoryFilter, after string) (httpapi.HistoryPage, string) {
			return h.ownPage(ctx, f, after, httpapi.MaxHistoryPage)
		},
	}}
	for _, other := range others {
		all = append(all, remoteMember(other))
	}
	return all
}

func remoteMember(other network.Other) Member {
	return Member{
		Name:   other.Name,
		NodeID: other.NodeID,
		Page: func(ctx context.Context, f httpapi.HistoryFilter, after string) (httpapi.HistoryPage, string) {
			f, matches := withoutBraces(f)
			resp := queryOne(httpapi.WithResponseTime(ctx, pageResponseTime),
				other, func(ctx context.Context, c *httpapi.Client) (httpapi.HistoryPage, error) {
					return c.HistoryPage(ctx, f, after, httpapi.MaxHistoryPage)
				})
			resp.value.Deliveries = slices.DeleteFunc(resp.value.Deliveries, func(d httpapi.Delivery) bool { return !matches(d) })
			return resp.value, resp.memberFailure()
		},
		Settings: func(ctx context.Context) (*httpapi.SharedSettings, string) {
			resp := queryOne(httpapi.WithResponseTime(ctx, queryTimeout),
				other, func(ctx context.Context, c *httpapi.Client) (httpapi.SharedSettings, error) {
					return c.SharedSettings(ctx)
				})
			if errors.Is(resp.err, httpapi.ErrNotFound) {
				return nil, ""
			}
			return &resp.value, resp.memberFailure()
		},
	}
}

// memberFailure is like failure, but always returns a phrase that can follow the member's name.
func (resp response[T]) memberFailure() string {
	failure := resp.failure()
	if resp.err != nil && failure == resp.err.Error() {
		return "cannot be queried (" + failure + ")"
	}
	return failure
}
