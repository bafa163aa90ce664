package transfer

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// ErrLegacyNotAcknowledged is the error of a query that the Node.js runtime has rejected, at an address
// that may belong to bucket-relay for Node.js. A proxy that runs on Node.js responds in the same way.
var ErrLegacyNotAcknowledged = &link.Error{
	Outcome: link.Refused,
	Code:    link.CodeNotAcknowledged,
	Detail:  "the Node.js collector does not acknowledge processed files",
}

// QueryBlocked returns the error of a query that a server other than a collector has rejected with status.
func QueryBlocked(status int) *link.Error {
	return &link.Error{
		Outcome: link.Refused,
		Status:  status,
		Code:    link.CodeQueryBlocked,
		Detail:  fmt.Sprintf("a proxy or another server rejects the method %s with HTTP %d; allow that method there, or use a TCP proxy", methodAsk, status),
	}
}

// Ask returns the processing state of each file, as [link.Link.Ask] describes. The request is safe for
// every kind of collector.
func (c *Client) Ask(ctx context.Context, to link.Endpoint, cluster string, keys []string) ([]spool.Processing, error) {
	sorted, err := sortKeys(keys)
	if err != nil {
		return nil, badOffer(err)
	}
	states, _, err := c.askWith(ctx, c.newRequest(methodAsk, to, ""), to, cluster, sorted, 0)
	return states, err
}

// askWith sends a query that the collector may hold for some time. It returns the states in the caller's order, and the
// load if the response has one.
func (c *Client) askWith(
	ctx context.Context, req *http.Request, to link.Endpoint, cluster string, keys []askedKey, hold time.Duration,
) ([]spool.Processing, *spool.Load, error) {
	query := encodeQuery(keys)
	resp, body, err := c.sendQuery(ctx, req, to, cluster, query, hold+firstByteTimeout+time.Duration(len(keys))*perPart)
	if err != nil {
		return nil, nil, err
	}
	if resp.StatusCode/100 != 2 {
		return nil, nil, queryRejection(to, resp, body)
	}
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != statesType {
		return nil, nil, badStates(resp.StatusCode, "the response to a query does not come from an inbox")
	}
	codes := stateCodes
	if actionOf(req) != "" {
		codes = workerStateCodes
	}
	inOrderSent, err := decodeStates(query, body, len(keys), codes)
	if err != nil {
		return nil, nil, badStates(resp.StatusCode, err.Error())
	}
	states := make([]spool.Processing, len(keys))
	for i, k := range keys {
		states[k.index] = inOrderSent[i]
	}
	return states, loadOf(resp), nil
}

// sendQuery sends a query on the connections of the files and reads the response.
func (c *Client) sendQuery(
	ctx context.Context, req *http.Request, to link.Endpoint, cluster string, query []byte, timeout time.Duration,
) (*http.Response, []byte, error) {
	return fetch(c.prepareQuery(ctx, req, to, cluster, query), c.pooled, req, to, timeout)
}

// prepareQuery completes the request of a query, and returns its context.
func (c *Client) prepareQuery(ctx context.Context, req *http.Request, to link.Endpoint, cluster string, query []byte) context.Context {
	if cluster != "" {
		req.Header.Set(headerCluster, cluster)
	}
	req.Header[headerKey] = nil // is not sent, but lets the transport retry when a reused connection breaks
	if len(query) > 0 {
		req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(query)), nil }
		req.Body = io.NopCloser(bytes.NewReader(query))
		req.ContentLength = int64(len(query))
	}
	// The response releases files, so it needs a connection that would be allowed to carry them.
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(conn httptrace.GotConnInfo) { c.peers.get(to.Address).checkConn(conn, c.access) },
	})
}

// queryRejection returns the error for an unsuccessful response to a query. Only a collector's own
// rejection of the method means that its receipts are final. After a proxy's rejection, the files would
// be sent again and be retained again, without end.
func queryRejection(to link.Endpoint, resp *http.Response, body []byte) *link.Error {
	p := readProblem(resp, body)
	fromCollector := strings.HasPrefix(p.Type, problemURN)
	switch {
	case fromCollector && p.Status == http.StatusMethodNotAllowed:
		return &link.Error{Outcome: link.Refused, Status: p.Status, Code: link.CodeNotAcknowledged, Detail: "the inbox does not acknowledge processed files", Err: p}
	case isNodeRejection(resp, body) && mayBeLegacy(to):
		return ErrLegacyNotAcknowledged
	case !fromCollector && !mayFollowForwarding(p.Status):
		return QueryBlocked(p.Status)
	case !fromCollector:
		p.Code = httpapi.CodeNoProblem // another server's code has no meaning here
	}
	e := errorFromProblem(p, false)
	e.Outcome = link.Refused
	return e
}

// badStates returns the error for a success response without valid states.
func badStates(status int, detail string) *link.Error {
	return &link.Error{Outcome: link.Refused, Status: status, Code: link.CodeBadStates, Detail: detail}
}

// asksToRetain reports whether a response with receipts asks the sender to retain their files.
func asksToRetain(resp *http.Response) bool {
	return resp.Header.Get(headerAcknowledge) == acknowledgeProcessed
}
