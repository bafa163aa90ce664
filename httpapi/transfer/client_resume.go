package transfer

import (
	"context"
	"net/http"
	"net/http/httptrace"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// rereadQuickly is the size in bytes of a partial upload that a collector rereads well within the
// stall timeout. At a distant collector, such an upload is resumed on a pooled connection.
const rereadQuickly = 8 << 20

// firstOffset returns the offset at which to resume an upload first. Offset 0 is always safe, because
// the collector corrects it, but the correction closes the connection. A distant collector is
// therefore asked with a HEAD, unless it may be bucket-relay for Node.js.
func (c *Client) firstOffset(ctx context.Context, to link.Endpoint, o link.Offer) (int64, error) {
	if mayBeLegacy(to) || !c.Measured(to).Distant() || o.Size <= resumeAbove {
		return 0, nil
	}
	req := c.newRequest(http.MethodHead, to, o.Name)
	req.Header.Set(headerKey, formatKey(o.Key))
	limited, cancel := dial.WithResponseTimeout(ctx, firstByteTimeout)
	defer cancel()
	limited = httptrace.WithClientTrace(limited, &httptrace.ClientTrace{
		GotConn: func(conn httptrace.GotConnInfo) { c.peers.get(to.Address).checkConn(conn, c.access) }, // the request names a file
	})
	resp, err := roundTrip(c.pooled, req.WithContext(limited))
	if err != nil {
		return 0, unreachable(ctx, to, err)
	}
	_ = resp.Body.Close() // the response to a HEAD has no body
	offset, err := parseCount(resp.Header.Get(headerOffset))
	if err != nil || resp.StatusCode != http.StatusNoContent || offset > o.Size {
		return 0, nil // the PUT gets the receipt or the rejection
	}
	return offset, nil
}

// offsetError returns the offset at which the response asks to resume.
func (x *exchange) offsetError() error {
	have, _ := parseCount(x.resp.Header.Get(headerOffset)) // 0 if it is missing or malformed
	return &spool.OffsetError{Have: have}
}
