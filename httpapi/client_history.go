package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// HistoryPage returns up to limit of the node's own records, starting at the cursor "after".
func (c *Client) HistoryPage(ctx context.Context, f HistoryFilter, after string, limit int) (HistoryPage, error) {
	q := f.values()
	q.Set("after", after)
	q.Set("limit", strconv.Itoa(limit))
	return get[HistoryPage](ctx, c, "/v1/history/page?"+q.Encode())
}

// History calls visit for each delivery of all nodes, oldest first, and then returns how well each
// node covers the request. It stops if visit returns an error.
func (c *Client) History(ctx context.Context, f HistoryFilter, visit func(Delivery) error) (nodes []HistoryNode, err error) {
	q := f.values()
	if len(f.Sites) > 0 {
		q.Set("site", strings.Join(f.Sites, ","))
	}
	err = c.stream(ctx, clientRequest{method: http.MethodGet, path: "/v1/history?" + q.Encode()}, func(body io.Reader) error {
		dec := json.NewDecoder(body)
		if err := wantTokens(dec, json.Delim('{'), "deliveries", json.Delim('[')); err != nil {
			return err
		}
		for dec.More() {
			var d Delivery
			if err := dec.Decode(&d); err != nil {
				return incomplete(err)
			}
			if err := visit(d); err != nil {
				return err
			}
		}
		if err := wantTokens(dec, json.Delim(']'), "nodes"); err != nil {
			return err
		}
		return incomplete(dec.Decode(&nodes))
	})
	return nodes, err
}

func wantTokens(dec *json.Decoder, tokens ...json.Token) error {
	for _, want := range tokens {
		if got, err := dec.Token(); err != nil {
			return incomplete(err)
		} else if got != want {
			return ErrForeign
		}
	}
	return nil
}

func incomplete(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the node's response is incomplete: %w", err)
}

// Trace returns the history of the files with the given name, pattern or id, or the latest events if name is
// empty. The node queries all other nodes unless local is set.
func (c *Client) Trace(ctx context.Context, name string, local bool) (Trace, error) {
	return c.Search(ctx, TraceQuery{Name: name, Local: local})
}

// TraceFrom is like Trace, and makes a member query a site although no event mentions it. site is the
// site's name or node id.
func (c *Client) TraceFrom(ctx context.Context, name, site string) (Trace, error) {
	return c.Search(ctx, TraceQuery{Name: name, Site: site})
}

// Search is the general form of Trace and TraceFrom.
func (c *Client) Search(ctx context.Context, query TraceQuery) (Trace, error) {
	q := url.Values{"name": {query.Name}}
	if query.Name == "" {
		q = url.Values{"latest": {"true"}}
	}
	if query.Local {
		q.Set("local", "true")
	}
	if query.Site != "" {
		q.Set("site", query.Site)
	}
	if !query.Before.IsZero() {
		q.Set("before", query.Before.UTC().Format(time.RFC3339Nano))
	}
	return get[Trace](ctx, c, "/v1/trace?"+q.Encode())
}
