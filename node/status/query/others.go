package query

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
)

const (
	// queryTimeout is the timeout for querying all nodes.
	queryTimeout = 4 * time.Second
	// lostTimeout is the timeout for a node that gossip cannot reach.
	lostTimeout = time.Second
)

// response is another node's response or error.
type response[T any] struct {
	network.Other
	value T
	err   error
}

// queryOthers queries the other nodes concurrently. If one response is enough, it queries them in turn
// until one responds.
func queryOthers[T any](
	ctx context.Context, n Network, query func(context.Context, *httpapi.Client) (T, error),
) (responses []response[T], coversAll bool) {
	others, oneIsEnough := n.Others()
	responses = make([]response[T], len(others))
	if oneIsEnough {
		// The link to a server may be slow, and the server needs queryTimeout for the other nodes.
		ctx := httpapi.WithResponseTime(ctx, queryTimeout+time.Second)
		for i, o := range others {
			responses[i] = queryOne(ctx, o, query)
			if responses[i].err == nil {
				return responses[i : i+1], true
			}
		}
		return responses, true
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i, o := range others {
		wg.Go(func() { responses[i] = queryOne(ctx, o, query) })
	}
	wg.Wait()
	return responses, false
}

func queryOne[T any](ctx context.Context, o network.Other, query func(context.Context, *httpapi.Client) (T, error)) response[T] {
	resp := response[T]{Other: o, err: errors.New(o.Why)}
	if o.Client == nil {
		return resp
	}
	if o.Lost {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lostTimeout)
		defer cancel()
	}
	resp.value, resp.err = query(ctx, o.Client)
	return resp
}

// failure returns why a node did not respond, or "" if it did.
func (resp response[T]) failure() string {
	rejected, _ := errors.AsType[*httpapi.Problem](resp.err)
	switch {
	case resp.err == nil:
		return ""
	case rejected != nil && errors.Is(rejected, httpapi.ErrUnreachable): // from the gateway of a site
		return "is unreachable: " + rejected.Detail
	case rejected != nil && errors.Is(rejected, httpapi.ErrForbidden) && resp.NodeID == "": // only a client node's servers have no id
		return httpapi.NeedsReadScope
	case rejected != nil:
		return "rejected the request: " + cmp.Or(rejected.Detail, rejected.Title)
	case errors.Is(resp.err, context.DeadlineExceeded):
		return "did not respond in time"
	}
	return resp.err.Error()
}

// sortByName sorts per-node results by name. all[0] is this node, and other nodes' entries for it are
// removed.
func sortByName[T any](all []T, of func(T) (name, id string)) []T {
	_, own := of(all[0])
	rest := slices.DeleteFunc(all[1:], func(one T) bool {
		_, id := of(one)
		return id == own
	})
	all = all[:1+len(rest)]
	slices.SortFunc(all, func(a, b T) int {
		aName, aID := of(a)
		bName, bID := of(b)
		return cmp.Or(httpapi.CompareNames(aName, bName), cmp.Compare(aID, bID))
	})
	return all
}

// Member queries one member. Its functions have their own timeouts. A failure is a phrase that follows the
// member's name, and is empty after a success.
type Member struct {
	Name, NodeID string
	// Page returns a page of the member's own records.
	Page func(ctx context.Context, f httpapi.HistoryFilter, after string) (_ httpapi.HistoryPage, failure string)
	// Settings is nil for this node.
	Settings func(ctx context.Context) (_ httpapi.SharedSettings, failure string)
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
			resp := queryOne(httpapi.WithResponseTime(ctx, pageResponseTime),
				other, func(ctx context.Context, c *httpapi.Client) (httpapi.HistoryPage, error) {
					return c.HistoryPage(ctx, f, after, httpapi.MaxHistoryPage)
				})
			return resp.value, resp.memberFailure()
		},
		Settings: func(ctx context.Context) (httpapi.SharedSettings, string) {
			resp := queryOne(httpapi.WithResponseTime(ctx, queryTimeout),
				other, func(ctx context.Context, c *httpapi.Client) (httpapi.SharedSettings, error) {
					return c.SharedSettings(ctx)
				})
			return resp.value, resp.memberFailure()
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
