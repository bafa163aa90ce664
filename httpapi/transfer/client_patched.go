package transfer

import (
	"context"
	"io"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// socketBytes is the size of a body that fits into the collector's socket buffer.
const socketBytes = 32 << 10

// putPatched is put for an offer with a patch.
func (c *Client) putPatched(ctx context.Context, to link.Endpoint, o link.Offer, offset int64) (spool.Receipt, error) {
	start, err := o.Patch.Locate(max(0, offset))
	if err != nil {
		return spool.Receipt{}, &link.Error{Outcome: link.Refused, Code: link.CodePatchRejected, Detail: err.Error(), Err: err}
	}
	req := c.newRequest(methodPatched, to, o.Name)
	h := req.Header
	offerHeaders{Offer: c.asSent(o, c.peers.get(to.Address))}.each(h.Set)
	setOrder(h, o)
	h.Set(headerBase, formatDigest(o.Patch.Base))
	h.Set(headerBaseProof, formatDigest(o.Patch.Proof))
	h.Set(headerLength, formatCount(o.Size))
	if offset != fromStart {
		h.Set(headerOffset, formatCount(offset))
	}
	size := o.Patch.Size - start
	work := o.Patch.BaseSize + o.Size
	x := &exchange{
		body:      io.NewSectionReader(o.Body, start, size),
		size:      size,
		timeout:   receiptTimeout(work),
		access:    c.access,
		peer:      c.peers.get(to.Address),
		mayResume: true,
	}
	if paced, ok := o.Body.(link.PacedBody); ok {
		x.maxRead = paced.MaxRead()
	}
	via := c.pooled
	if size > socketBytes && work > 2*rereadQuickly {
		// The collector reads nothing while it verifies the base or copies from it. That is not a stalled link.
		patient := c.oneShotConfig
		patient.Stall = receiptTimeout(o.Size)
		via = c.peers.transport(patient)
	}
	if err := c.send(ctx, x, via, req, to); err != nil {
		return spool.Receipt{}, x.patchError(err, offset)
	}
	defer x.end()
	r, err := x.receipt(o, nil)
	if err != nil {
		return spool.Receipt{}, x.patchError(err, offset)
	}
	if r.Legacy { // the Node.js collector cannot have applied a patch
		return spool.Receipt{}, &link.Error{Outcome: link.Unknown, Status: http.StatusOK, Code: link.CodePatchRejected}
	}
	return r, nil
}

// patchError classifies the failure of a request that has sent a patch from offset.
func (x *exchange) patchError(err error, offset int64) error {
	e := link.ErrorOf(err)
	switch {
	case e.Code == httpapi.CodeOffset && offset != fromStart:
		return x.offsetError()
	case e.Code == link.CodeSource, e.Status == http.StatusMethodNotAllowed, e.Status == http.StatusBadRequest && e.Outcome == link.Permanent,
		e.Code == httpapi.CodeNoProblem && !mayFollowForwarding(e.Status):
		// The patch is unreadable, or the collector or a proxy does not accept the request.
		e.Code = link.CodePatchRejected
		if x.repeated.Load() {
			e.Outcome = link.Unknown
		} else if e.Outcome == link.Permanent {
			e.Outcome = link.Transient
		}
	}
	return e
}

// wantsPatches returns [spool.Receipt.WantsPatches] for an offer. On a fast local link, a copy of the file and a
// patch take longer than the file itself. A patch is too small to show that a link is still slow.
func (x *exchange) wantsPatches(o link.Offer) bool {
	_, limited := o.Body.(link.PacedBody)
	return x.resp.Header.Get(headerPatches) == formatBool(true) && (limited || o.Patch != nil || x.peer.compression.Scarce())
}
