package transfer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// perPart is added to a batch's response timeout for each file, in addition to the time for its
// bytes. A slow disk manages about 100 syncs per second.
const perPart = 10 * time.Millisecond

// PutBatch delivers up to 1,024 files of at most 8 MiB each in one request. It always returns one
// result per offer, in the same order.
//
// The error is nil if the collector responded for each file. Otherwise it is the *[SendError] of
// the whole request, and also the error of each file without its own result. As an exception, a
// file of which nothing was sent is Refused rather than Unknown. A whole batch never fails as
// Permanent: a peer that rejects batches (CodeNoBatch), such as the Node.js collector, may still
// accept the files individually.
func (s *Sender) PutBatch(ctx context.Context, peer Peer, offers []Offer) ([]Result, error) {
	if err := checkBatch(offers); err != nil {
		return allFailed(offers, &SendError{Outcome: Refused, Code: CodeNoBatch, Detail: err.Error(), Err: err})
	}
	if refusals := s.checkNames(ctx, peer, offers); refusals != nil {
		return s.putAccepted(ctx, peer, offers, refusals)
	}
	req, err := s.newRequest(http.MethodPost, peer, "")
	if err != nil {
		return allFailed(offers, err)
	}
	b := newBatch(s.passingAll(offers))
	req.Header.Set("Content-Type", b.contentType())
	x := &exchange{body: b.body(), size: b.size, wait: s.answerTime(b.size) + time.Duration(len(offers))*perPart, access: s.access}
	if err := x.send(ctx, s.keep, req); err != nil {
		return b.failed(x, err)
	}
	defer x.end()
	if err := x.refusedBatch(); err != nil {
		return allFailed(offers, err)
	}
	results, err := decodeResults(x.resp.Body, len(offers))
	for i, r := range results {
		if p, ok := errors.AsType[*httpapi.Problem](r.Err); ok {
			results[i].Err = x.ofAllTries(refusedBy(p, true))
		} else if err := checkReceipt(r.Receipt, offers[i]); err != nil {
			results[i] = Result{Err: err}
		}
	}
	if len(results) == len(offers) {
		return results, nil
	}
	if err == nil {
		err = errors.New("no line for this file")
	}
	err = badReceipt(http.StatusOK, err)
	for len(results) < len(offers) {
		results = append(results, Result{Err: err})
	}
	return results, err
}

// checkBatch returns an error if the offers cannot be sent as a batch.
func checkBatch(offers []Offer) error {
	if len(offers) > maxBatchParts {
		return fmt.Errorf("%d files in a batch", len(offers))
	}
	for _, o := range offers {
		if err := o.check(); err != nil {
			return err
		}
		if o.Unchanged != nil || o.Size > maxBatchPartBytes {
			return fmt.Errorf("a file of %d bytes in a batch, or one without a digest", o.Size)
		}
	}
	return nil
}

// passingAll applies passing to each offer of a batch. The files of an outbox have the same
// watermarks, so only the first file carries them.
func (s *Sender) passingAll(offers []Offer) []Offer {
	all := make([]Offer, len(offers))
	for i, o := range offers {
		all[i] = s.passing(o)
		if i > 0 && slices.Equal(o.Settled, offers[i-1].Settled) {
			all[i].Settled = nil
		}
	}
	return all
}

// allFailed gives every file the same error.
func allFailed(offers []Offer, err error) ([]Result, error) {
	return slices.Repeat([]Result{{Err: err}}, len(offers)), err
}

// failed returns the results of a batch that got no response. Files of which nothing was sent
// cannot have arrived.
func (b *batch) failed(x *exchange, err error) ([]Result, error) {
	e, ok := errors.AsType[*SendError](err)
	if ok && e.Code == CodeSource { // the next read will show which file failed
		e.Outcome, e.Code = Refused, CodeCut
		if x.exposed.Load() { // earlier files may have arrived
			e.Outcome = Unknown
		}
	}
	results, err := allFailed(b.offers, err)
	if ok && e.Outcome == Unknown {
		behind := *e
		behind.Outcome = Refused
		for i := b.begun(x.size - x.left.Load()); i < len(results); i++ {
			results[i].Err = &behind
		}
	}
	return results, err
}

// refusedBatch returns an error unless the response is a list of per-file results.
func (x *exchange) refusedBatch() error {
	status := x.resp.StatusCode
	if status == http.StatusOK && x.resp.Header.Get("Content-Type") == answersType {
		return nil
	}
	if status/100 == 2 {
		e := badReceipt(status, errors.New("a success, but not the answer to a batch"))
		e.Code = CodeNoBatch
		return e
	}
	e := x.refusal()
	foreign := e.Code == httpapi.CodeNoProblem && e.Outcome == Passing && status != http.StatusRequestTimeout
	if e.Outcome == Permanent || foreign {
		e.Outcome, e.Code = Passing, CodeNoBatch
	}
	return x.ofAllTries(e)
}
