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

// perPart is the time that a batch adds to the wait for its answer with every
// file, beside what its bytes add: a slow disk takes some 100 syncs a second.
const perPart = 10 * time.Millisecond

// PutBatch hands many small files over in one request: at most 1,024,
// each of at most 8 MiB. The results are in the order of the offers,
// always one for each.
//
// The error is nil when the collector answered file by file. Else it is the
// *[SendError] of the request as a whole, which is also that of every file,
// except that a file none of which was sent is Refused where others are Unknown.
// A whole batch is never Permanent: a peer that does not want it (CodeNoBatch,
// as the original's collector) may well take its files one by one.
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

// checkBatch finds what no batch can hold.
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

// passingAll is passing for a batch. The marks of an outbox are the same for all of its
// files, so they go with the first of them only.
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

// failed gives every file of a batch without an answer its error. Of those that had not
// begun none can have arrived.
func (b *batch) failed(x *exchange, err error) ([]Result, error) {
	e, ok := errors.AsType[*SendError](err)
	if ok && e.Code == CodeSource { // which file it was shows when it is read again
		e.Outcome, e.Code = Refused, CodeCut
		if x.exposed.Load() { // those before it may have arrived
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

// refusedBatch makes the error of an answer that is not one line a file, or nil.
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
