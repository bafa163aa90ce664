package transfer

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// outcomeOfCode lists the problem codes that determine the outcome regardless of the status.
var outcomeOfCode = map[string]link.Outcome{
	// An earlier request that the sender abandoned is still publishing the same id.
	"under-way": link.Unknown,
	// The collector failed while publishing, and may complete that when it recovers.
	"in-doubt": link.Unknown,
	// The collector checks the cluster before it reads the file.
	"wrong-cluster": link.Refused,
	// The collector checks Relay-To before it reads the file.
	"wrong-collector": link.Refused,
	// The collector checks Relay-After before it reads the file.
	link.CodeAfterUnknown: link.Refused,
	// The bytes changed in transit or at the source. Hash and send the file again.
	"digest-mismatch":  link.Transient,
	"short-body":       link.Transient,
	"too-slow":         link.Transient,
	httpapi.CodeOffset: link.Transient,
	// An earlier file of an ordered batch has failed.
	link.CodeBehind: link.Refused,
	// The file was not published, and the collector may have kept its content.
	link.CodeInUse: link.Transient,
	// The file was not published. No other collector may get it, because this one has the other results.
	link.CodeRunIncomplete: link.Transient,
	// The disk failed before the file was recorded, and the file was dropped.
	"io": link.Transient,
}

// problemURN is the prefix of the type of every problem document that a collector writes.
const problemURN = "urn:bucket-relay:problem:"

// maxProblemMemory is the limit of [httpapi.CheckResponse] for the problem of one file, of which a batch may have 1024.
const maxProblemMemory = 16 << 10

// readProblem is [httpapi.ReadProblem] for a collector, which may run on a site. A document above the limit counts as
// another server's response, so it cannot promise that a file was not published.
func readProblem(resp *http.Response, body []byte) *httpapi.Problem {
	err := httpapi.CheckResponse(body, &httpapi.Problem{}, maxProblemMemory)
	if err == nil || !json.Valid(body) {
		return httpapi.ReadProblem(resp.StatusCode, resp.Header, body)
	}
	p := httpapi.ReadProblem(resp.StatusCode, resp.Header, nil)
	p.Detail = err.Error()
	return p
}

// mayFollowForwarding reports whether a proxy may respond with a status after it has forwarded the
// request. That covers upstream failures, timeouts (408, and nginx's 499), overload and redirects
// to an error page. The other statuses reject the request itself.
func mayFollowForwarding(status int) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, 499:
		return true
	case http.StatusNotImplemented, http.StatusHTTPVersionNotSupported:
		return false
	}
	return status/100 == 3 || status >= 500
}

// outcomeOf returns the outcome of a response that is not a success. sent reports that the peer may
// have received part of the file, or its end.
//
// Only a collector can promise that it did not publish a file. If the file was sent and the response
// is not a collector's problem document, the outcome is Unknown for every status that
// mayFollowForwarding accepts. Otherwise outcomeOfCode applies, and then this table:
//
//	1xx 3xx               Transient  the peer is not a collector
//	400                   Permanent  with a problem document; otherwise Transient: another server
//	413 415 422 508       Permanent
//	429 503 507           Refused    rejected before the file was accepted
//	409                   Unknown
//	other 4xx, 501, 505   Transient  for example 401 or 404: the configuration may be corrected
//	other 5xx             Unknown    if sent, otherwise Refused
func outcomeOf(p *httpapi.Problem, sent bool) link.Outcome {
	if sent && !strings.HasPrefix(p.Type, problemURN) && mayFollowForwarding(p.Status) {
		return link.Unknown
	}
	if o, ok := outcomeOfCode[p.Code]; ok {
		return o
	}
	switch p.Status {
	case http.StatusBadRequest:
		if p.Code == httpapi.CodeNoProblem {
			return link.Transient
		}
		return link.Permanent
	case http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType,
		http.StatusUnprocessableEntity, http.StatusLoopDetected:
		return link.Permanent
	case http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusInsufficientStorage:
		return link.Refused
	case http.StatusConflict:
		return link.Unknown
	case http.StatusNotImplemented, http.StatusHTTPVersionNotSupported:
		return link.Transient
	}
	switch {
	case p.Status < 500:
		return link.Transient
	case sent:
		return link.Unknown
	}
	return link.Refused
}

// errorFromProblem returns the error for an unsuccessful response.
func errorFromProblem(p *httpapi.Problem, sent bool) *link.Error {
	e := &link.Error{
		Outcome:    outcomeOf(p, sent),
		Status:     p.Status,
		Code:       p.Code,
		Detail:     p.Detail,
		Obstacle:   p.Obstacle,
		RetryAfter: p.RetryAfter,
		Err:        p,
	}
	if e.Detail == "" {
		e.Detail = p.Title
	}
	if p.Paused && p.Status == http.StatusServiceUnavailable {
		e.Code = link.CodePaused
	}
	if p.Status < 400 {
		e.Code = link.CodeRedirect
		e.Detail = fmt.Sprintf("the server responded %d, and redirects are not followed", p.Status)
	}
	return e
}

// costOf returns the cost of a request that got no response.
func costOf(err error) link.Cost {
	switch {
	case dial.FailedNearby(err):
		return link.CostNone
	case dial.Connected(err):
		return link.CostConnection
	}
	return link.CostDial
}

// badReceipt returns the error for a success response without a valid receipt. The collector may
// have published the file and the response may have been corrupted, so the outcome is Unknown
// however little was sent.
func badReceipt(status int, err error) *link.Error {
	return &link.Error{
		Outcome: link.Unknown,
		Status:  status,
		Code:    link.CodeBadReceipt,
		Detail:  fmt.Sprintf("%.500s", dial.Cause(err)),
		Err:     err,
	}
}

// badOffer returns the error for an offer that no collector could accept.
func badOffer(err error) *link.Error {
	return &link.Error{Outcome: link.Permanent, Code: link.CodeBadOffer, Detail: err.Error(), Err: err}
}

// checkReceipt verifies that a receipt matches an offer. An error is a *link.Error.
func checkReceipt(r spool.Receipt, o link.Offer) error {
	if err := matchReceipt(r, o); err != nil {
		return badReceipt(statusOf(r), err)
	}
	if r.Settled {
		return &link.Error{
			Outcome: link.Settled,
			Status:  statusOf(r),
			Code:    link.CodeSettled,
			Detail:  "another copy of the outbox has closed this file id, so the collector cannot tell whether it has received the file",
		}
	}
	return nil
}

// DurabilityGroup means that the file's content, name and delivery record were on stable storage
// before the receipt was sent. They were synced in one group with concurrent deliveries.
const DurabilityGroup = "group"

// statusOf returns the HTTP status for a receipt.
func statusOf(r spool.Receipt) int {
	if r.Duplicate {
		return http.StatusOK
	}
	return http.StatusCreated
}

// parseReceipt parses a receipt from a response body.
func parseReceipt(status int, body []byte) (spool.Receipt, error) {
	var r spool.Receipt
	if err := json.Unmarshal(body, &r); err != nil {
		return spool.Receipt{}, err
	}
	return validateReceipt(r, status)
}

// validateReceipt validates a decoded receipt and sets Duplicate from the status.
func validateReceipt(r spool.Receipt, status int) (spool.Receipt, error) {
	if status != http.StatusOK && status != http.StatusCreated {
		return spool.Receipt{}, fmt.Errorf("unexpected status %d", status)
	}
	if r.ID == "" {
		return spool.Receipt{}, errors.New("the receipt has no id")
	}
	if r.Winner != "" && spool.CheckName(r.Winner) != nil { // the sender stores and prints it
		r.Winner = spool.UnknownSender
	}
	if r.Beside != "" && spool.CheckTreePath(r.Beside) != nil { // likewise
		r.Beside = r.Name
	}
	r.Duplicate = status == http.StatusOK
	return r, nil
}

// matchReceipt returns an error if a receipt does not match the file that was sent. For a settled
// receipt, it compares only the id.
func matchReceipt(r spool.Receipt, o link.Offer) error {
	switch {
	case r.ID != o.Key:
		return fmt.Errorf("the receipt is for another file, %.200q", r.ID)
	case r.Settled:
		return nil
	case r.Size != o.Size:
		return fmt.Errorf("the receipt is for %d bytes, but %d were sent", r.Size, o.Size)
	case r.SHA256 != *o.Digest:
		return fmt.Errorf("the receipt has the digest %s, but %s was sent", r.SHA256, o.Digest)
	}
	return nil
}

// resultLine is the format of a receipt in the response to a batch.
type resultLine struct {
	Status int `json:"status"`
	spool.Receipt
}

// encodeResults returns the response to a batch. It has one JSON object per line, in the order of
// the parts: either a receipt with its status, or a problem document.
func encodeResults(results []spool.Result) []byte {
	const usualLine = 320 // bytes
	out := bytes.NewBuffer(make([]byte, 0, usualLine*len(results)))
	enc := json.NewEncoder(out) // ends each object with a newline; strings and numbers always encode
	for _, r := range results {
		if r.Err != nil {
			_ = enc.Encode(httpapi.ProblemOf(r.Err))
			continue
		}
		_ = enc.Encode(resultLine{statusOf(r.Receipt), r.Receipt})
	}
	return out.Bytes()
}

// decodeResults parses the response to a batch of n parts. An aborted batch has fewer lines than
// parts, and the parts without a line were not published.
//
// An error means that the response is truncated or does not come from a collector. The results
// before the error are returned too and are valid.
func decodeResults(r io.Reader, n int) ([]spool.Result, error) {
	results := make([]spool.Result, 0, n)
	lines := bufio.NewReaderSize(r, maxResponseBytes)
	for {
		line, err := lines.ReadSlice('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return results, nil
		}
		var result spool.Result
		switch {
		case err != nil: // a last line without a newline is truncated
		case len(results) == n:
			err = errors.New("more lines than parts")
		default:
			result, err = decodeResult(line)
		}
		if err != nil {
			return results, fmt.Errorf("line %d of the batch response: %w", len(results)+1, err)
		}
		results = append(results, result)
	}
}

// decodeResult decodes one line. A receipt, which is the common case, is parsed only once.
func decodeResult(line []byte) (spool.Result, error) {
	var l resultLine
	err := json.Unmarshal(line, &l)
	if l.Status >= 400 && l.Status <= 599 {
		var p httpapi.Problem
		if err := httpapi.CheckResponse(line, &p, maxProblemMemory); err != nil {
			return spool.Result{}, err
		}
		err = json.Unmarshal(line, &p)
		return spool.Result{Err: &p}, err
	}
	if err != nil {
		return spool.Result{}, err
	}
	r, err := validateReceipt(l.Receipt, l.Status)
	return spool.Result{Receipt: r}, err
}
