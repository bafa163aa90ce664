package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// HistoryPage returns up to limit of the node's own records, starting at the cursor "after". A node
// of version 0.3.0 or older returns ErrNotFound.
func (c *Client) HistoryPage(ctx context.Context, f HistoryFilter, after string, limit int) (HistoryPage, error) {
	q := f.values()
	q.Set("after", after)
	q.Set("limit", strconv.Itoa(limit))
	return get[HistoryPage](ctx, c, "/v1/history/page?"+q.Encode())
}

// History calls visit for each delivery of all nodes, oldest first, and then returns how well each
// node covers the request. It stops if visit returns an error. A node of version 0.3.0 or older
// returns ErrNotFound.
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

// stream sends a request and passes the body of a 200 response to read. Only the response's header has
// a timeout, because both sides may take any time for the body.
func (c *Client) stream(ctx context.Context, req clientRequest, read func(io.Reader) error) error {
	ctx, timer, cancel := dial.WithResponseTimer(ctx, req.wait+2*responseTimeout)
	defer cancel()
	resp, err := c.do(ctx, req)
	timer.Close()
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return responseProblem(resp)
	}
	return read(resp.Body)
}
