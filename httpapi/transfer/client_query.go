package transfer

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file holds the requests that carry no file.

// methodWho is a nonstandard method that identifies a collector. A Go collector responds with a
// problem document, as for any unknown method. The Node.js runtime rejects the request before it
// reaches the Node.js collector, which stores every other request as a file.
const methodWho = "RELAY-WHO"

// Identity is what a collector reveals about itself without receiving a file.
type Identity struct {
	Legacy        bool // it is bucket-relay for Node.js
	Accepts       spool.Acceptance
	ExtendedNames bool // it accepts names that fail [spool.IsBasicName]
	DeepPaths     bool // it accepts paths that are deeper than [spool.BasicDepth]
}

// Identify asks a collector what it is. The request is safe for every kind of collector.
func (c *Client) Identify(ctx context.Context, to link.Endpoint) (Identity, error) {
	resp, body, err := fetch(ctx, c.oneShot, c.newRequest(methodWho, to, ""), to, firstByteTimeout)
	if err != nil {
		return Identity{}, err
	}
	return Identity{
		Legacy:        isNodeRejection(resp, body),
		Accepts:       c.recordAcceptance(resp, to),
		ExtendedNames: resp.Header.Get(headerExtendedNames) == formatBool(true),
		DeepPaths:     resp.Header.Get(headerDeepPaths) == formatBool(true),
	}, nil
}

// isNodeRejection reports whether a response is the one that the Node.js runtime gives to an unknown method.
func isNodeRejection(resp *http.Response, body []byte) bool {
	return resp.StatusCode == http.StatusBadRequest && resp.Header.Get("Content-Type") == "" && len(body) == 0
}

// mayBeLegacy reports whether the table allows for bucket-relay for Node.js at an endpoint.
func mayBeLegacy(to link.Endpoint) bool {
	return to.Collector == "" && (to.Node == "" || to.Node == link.NoNode)
}

// Ping checks that the intended collector responds. It must not be called for a collector that may
// be bucket-relay for Node.js, which would store the request as a file. The connection is kept for
// the files that follow.
func (c *Client) Ping(ctx context.Context, to link.Endpoint) error {
	resp, body, err := fetch(ctx, c.pooled, c.newRequest(http.MethodGet, to, ""), to, pingTimeout)
	if err == nil && resp.StatusCode >= 400 {
		return errorFromProblem(readProblem(resp, body), false)
	}
	return err
}

// Connect checks that the collector's address accepts connections. It sends no request, so it is
// safe for every kind of collector.
func (c *Client) Connect(ctx context.Context, to link.Endpoint) error {
	conn, err := c.access.Route.Dial(ctx, dial.Dialer{From: c.access.From, Timeout: dialTimeout}, to.Address)
	if err != nil {
		return unreachable(ctx, to, err)
	}
	_ = conn.Close() // nothing was written
	return nil
}

// Settle sends the watermarks of an outbox to a collector without a file, so that the collector can
// drop the ledger rows below them. It must not be called for a legacy collector, which stores any
// request as a file.
//
// The request is a HEAD for the id at the last watermark, which collectors of every release
// understand. The response is irrelevant. An error is a *link.Error and means that no response
// arrived.
func (c *Client) Settle(ctx context.Context, to link.Endpoint, outbox spool.SpoolID, marks []spool.Watermark) error {
	if len(marks) == 0 {
		return nil
	}
	req := c.newRequest(http.MethodHead, to, "settled")
	last := marks[len(marks)-1]
	req.Header.Set(headerKey, formatKey(spool.ID{Spool: outbox, Epoch: last.Epoch, Seq: last.Seq}.String()))
	req.Header.Set(headerSettled, formatWatermarks(marks))
	limited, cancel := dial.WithResponseTimeout(ctx, firstByteTimeout)
	defer cancel()
	resp, err := roundTrip(c.pooled, req.WithContext(limited))
	if err != nil {
		return unreachable(ctx, to, err)
	}
	_ = resp.Body.Close() // the response to a HEAD has no body
	return nil
}

// fetch sends a request and reads at most maxResponseBytes of the response.
func fetch(
	ctx context.Context, via *http.Transport, req *http.Request, to link.Endpoint, timeout time.Duration,
) (*http.Response, []byte, error) {
	return fetchUpTo(ctx, via, req, to, timeout, maxResponseBytes)
}

// fetchUpTo is like fetch with another limit.
func fetchUpTo(
	ctx context.Context, via *http.Transport, req *http.Request, to link.Endpoint, timeout time.Duration, limit int64,
) (*http.Response, []byte, error) {
	limited, cancel := dial.WithResponseTimeout(ctx, timeout)
	defer cancel()
	var body []byte
	resp, err := roundTrip(via, req.WithContext(limited))
	if err == nil {
		body, err = io.ReadAll(io.LimitReader(resp.Body, limit))
		_ = resp.Body.Close()
	}
	if err == nil {
		return resp, body, nil
	}
	e := unreachable(ctx, to, err)
	if e.Code == link.CodeUnreachable && limited.Err() != nil {
		e.Detail = fmt.Sprintf("no response for %v", timeout)
	}
	return nil, nil, e
}

// unreachable returns the error for a request without a file that got no response.
func unreachable(ctx context.Context, to link.Endpoint, err error) *link.Error {
	e := &link.Error{
		Outcome: link.Refused,
		Code:    cmp.Or(accessErrorCode(err), link.CodeUnreachable),
		Detail:  dial.Cause(err),
		Address: to.Address,
		Cost:    costOf(err),
		Err:     err,
	}
	if ctx.Err() != nil {
		e.Code = link.CodeCanceled
	}
	return e
}
