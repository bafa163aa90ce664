package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// ErrInvalidBatch is in the chain of PutBatch's error if the offers cannot form a batch. Nothing was
// sent, and the caller should send the files individually.
var ErrInvalidBatch = errors.New("invalid batch")

// PutBatch delivers up to 1,024 files of at most 8 MiB each in one request. It always returns one
// result per offer, in the same order. The batch is compact if the collector's last response has
// announced that format, and multipart otherwise.
//
// The error is nil if the collector responded for each file. Otherwise it is the [*link.Error] of
// the whole request, and also the error of each file without its own result. As an exception, a
// file of which nothing was sent is Refused rather than Unknown. A whole batch never fails as
// Permanent: a peer that rejects batches (CodeNoBatch), such as the Node.js collector, may still
// accept the files individually.
func (c *Client) PutBatch(ctx context.Context, to link.Endpoint, offers []link.Offer) ([]spool.Result, error) {
	if err := checkBatch(offers); err != nil {
		err = fmt.Errorf("%w: %w", ErrInvalidBatch, err)
		return allFailed(offers, &link.Error{Outcome: link.Refused, Code: link.CodeNoBatch, Detail: err.Error(), Err: err})
	}
	p := c.peers.get(to.Address)
	parts := c.prepareParts(offers, p)
	if !p.compact.Load() || p.compactRejected.Load() || !fitsCompact(parts) {
		return c.postBatch(ctx, to, newBatch(parts))
	}
	results, err := c.postBatch(ctx, to, newCompactBatch(parts))
	if err == nil || link.ErrorOf(err).Code != link.CodeNoBatch || link.ErrorOf(err).Status == http.StatusMethodNotAllowed {
		return results, err
	}
	// Either other software has taken over the address, or a proxy rejects the format.
	p.compactRejected.Store(true)
	if link.ErrorOf(err).Outcome == link.Unknown {
		return results, err // a failure of a second request would hide the doubt
	}
	return c.postBatch(ctx, to, newBatch(parts))
}

// postBatch sends a batch and checks the results.
func (c *Client) postBatch(ctx context.Context, to link.Endpoint, b *batch) ([]spool.Result, error) {
	req := c.newRequest(http.MethodPost, to, "")
	offers := b.offers
	req.Header.Set("Content-Type", b.contentType())
	if len(offers) > 0 {
		setOrder(req.Header, offers[0])
	}
	x := &exchange{
		body:    b.body(),
		size:    b.size,
		timeout: receiptTimeout(b.size) + time.Duration(len(offers))*perPart,
		access:  c.access,
		peer:    c.peers.get(to.Address),
	}
	for _, o := range offers {
		if paced, ok := o.Body.(link.PacedBody); ok {
			x.maxRead = paced.MaxRead()
		}
	}
	if err := c.send(ctx, x, c.pooled, req, to); err != nil {
		return b.failed(x, err)
	}
	defer x.end()
	if err := x.checkBatchResponse(b.resultsType()); err != nil {
		return allFailed(offers, err)
	}
	results, err := b.decodeResults(x.resp.Body)
	wantsPatches := len(offers) > 0 && x.wantsPatches(offers[0])
	load := loadOf(x.resp)
	for i, r := range results {
		if p, ok := errors.AsType[*httpapi.Problem](r.Err); ok {
			results[i].Err = x.withEarlierTries(errorFromProblem(p, true))
		} else if err := checkReceipt(r.Receipt, offers[i]); err != nil {
			results[i] = spool.Result{Err: err}
		} else {
			results[i].Receipt.Retain = asksToRetain(x.resp)
			results[i].Receipt.WantsPatches = wantsPatches
			results[i].Receipt.UsesPositions = usesPositions(x.resp)
			results[i].Receipt.Load = load
		}
	}
	if len(results) == len(offers) {
		return results, nil
	}
	err = badReceipt(http.StatusOK, cmp.Or(err, errors.New("the response has no result for this file")))
	for len(results) < len(offers) {
		results = append(results, spool.Result{Err: err})
	}
	return results, err
}

// checkBatch returns an error if the offers cannot be sent as a batch.
func checkBatch(offers []link.Offer) error {
	if len(offers) > maxBatchParts {
		return fmt.Errorf("%d files exceed the limit of %d", len(offers), maxBatchParts)
	}
	for _, o := range offers {
		if err := checkOffer(o); err != nil {
			return err
		}
		if o.LateDigest != nil || o.Patch != nil || o.Size > maxBatchPartBytes {
			return fmt.Errorf("%s has no digest, is a patch or is larger than %d bytes", o.Name, maxBatchPartBytes)
		}
		if o.After != offers[0].After {
			return errors.New("the files of a batch must all follow the same earlier file")
		}
	}
	return nil
}

// prepareParts applies asSent to each offer of a batch. The files of an outbox have the same
// watermarks, so only the first file carries them.
func (c *Client) prepareParts(offers []link.Offer, to *peer) []link.Offer {
	all := make([]link.Offer, len(offers))
	for i, o := range offers {
		all[i] = c.asSent(o, to)
		if i > 0 && slices.Equal(o.Settled, offers[i-1].Settled) {
			all[i].Settled = nil
		}
	}
	return all
}

// allFailed gives every file the same error.
func allFailed(offers []link.Offer, err error) ([]spool.Result, error) {
	return slices.Repeat([]spool.Result{{Err: err}}, len(offers)), err
}

// failed returns the results of a batch that got no response. Files of which nothing was sent
// cannot have arrived.
func (b *batch) failed(x *exchange, err error) ([]spool.Result, error) {
	e, ok := errors.AsType[*link.Error](err)
	if ok && e.Code == link.CodeSource { // the next read will show which file failed
		e.Outcome = link.Refused
		e.Code = link.CodeCut
		e.Detail = "cannot read a file of the batch: " + e.Detail
		if x.exposed.Load() { // earlier files may have arrived
			e.Outcome = link.Unknown
		}
	}
	results, err := allFailed(b.offers, err)
	if ok && e.Outcome == link.Unknown {
		unsent := *e
		unsent.Outcome = link.Refused
		for i := b.filesStarted(x.size - x.left.Load()); i < len(results); i++ {
			results[i].Err = &unsent
		}
	}
	return results, err
}

// resultsType returns the Content-Type of a collector's response to the batch.
func (b *batch) resultsType() string {
	if b.isCompact() {
		return compactResultsType
	}
	return resultsType
}

// decodeResults parses a collector's response to the batch.
func (b *batch) decodeResults(r io.Reader) ([]spool.Result, error) {
	if b.isCompact() {
		return decodeCompactResults(r, b.offers)
	}
	return decodeResults(r, len(b.offers))
}

// checkBatchResponse returns an error unless the response is a list of per-file results.
func (x *exchange) checkBatchResponse(contentType string) error {
	status := x.resp.StatusCode
	if status == http.StatusOK && x.resp.Header.Get("Content-Type") == contentType {
		return nil
	}
	if status/100 == 2 {
		e := badReceipt(status, errors.New("the response reports success but has no per-file results"))
		e.Code = link.CodeNoBatch
		return e
	}
	e := x.rejection()
	foreign := e.Code == httpapi.CodeNoProblem && e.Outcome == link.Transient && status != http.StatusRequestTimeout
	if e.Outcome == link.Permanent || foreign {
		e.Outcome = link.Transient
		e.Code = link.CodeNoBatch
	}
	return x.withEarlierTries(e)
}
