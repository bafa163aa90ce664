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
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Outcome is what is known after an attempt that yielded no receipt. It applies only to that
// attempt: a later Refused does not resolve an earlier Unknown.
type Outcome int

// The outcomes.
const (
	// Refused means that the collector accepted none of the file. The file may be offered to
	// another collector at once, and the routing rules may be applied again.
	Refused Outcome = iota + 1
	// Passing means a transient failure. Part of the file may have been transferred, but the file
	// was not published. It may be retried or offered to another collector.
	Passing
	// Unknown means that the collector may have published the file. Only that collector can resolve
	// the doubt. Offering the file to another collector risks a duplicate.
	Unknown
	// Permanent means that the file was not published, and that retrying it unchanged will fail.
	Permanent
	// Settled means that the item's id is covered by the collector's watermark. The collector had
	// the item once but no longer has its receipt. The sender must keep the file.
	Settled
)

// String returns the outcome as one lower-case word.
func (o Outcome) String() string {
	words := [...]string{"none", "refused", "passing", "unknown", "permanent", "settled"}
	return words[o]
}

// Codes that the sender assigns to a SendError, in addition to the codes in collectors' problem
// documents.
const (
	CodeUnreachable = "unreachable" // the connection was refused, or the dial timed out
	CodeCut         = "cut"         // the connection broke before a response
	CodeNoAnswer    = "no-answer"   // the response timed out
	CodeStalled     = "stalled"     // the collector stopped reading the body
	CodeCanceled    = "canceled"    // the caller's context ended
	CodeSource      = "source"      // the local file was unreadable or shorter than announced
	CodeBadReceipt  = "bad-receipt" // a success response without a matching receipt
	CodeRedirect    = "redirect"    // the response was a redirect
	CodeBadOffer    = "bad-offer"   // the offer is invalid for any collector
	CodeNoBatch     = "no-batch"    // the peer did not accept a batch; send the files individually
	CodeSettled     = "settled"     // see the outcome Settled
	CodePlainOnly   = "plain-only"  // see httpapi.ErrPlainOnly
	CodeTokenOver   = "token-over"  // see httpapi.ErrTokenOver
	// CodeNoSubdirectories: the name has a slash, and the collector has not announced support for
	// subdirectories. The file was not sent.
	CodeNoSubdirectories = "no-subdirectories"
	// CodeNoExtendedNames: the collector runs a release that would reject the name. The file was not sent.
	CodeNoExtendedNames = "no-extended-names"
	// CodeLegacyName: the Node.js collector cannot store the name. The file was not sent.
	CodeLegacyName = "legacy-name"
)

// SendError says why a file got no receipt.
type SendError struct {
	Outcome    Outcome
	Status     int           // of the response; 0 if there was none
	Code       string        // stable, kebab-case; from the problem document, or a Code constant
	Detail     string        // human-readable
	RetryAfter time.Duration // the delay that the collector requested; 0 for none
	Err        error         // the cause; may be nil
}

// Error returns the status, code and detail.
func (e *SendError) Error() string {
	text := e.Code
	if e.Status != 0 {
		text = fmt.Sprintf("%d %s", e.Status, e.Code)
	}
	if e.Detail != "" {
		text += ": " + e.Detail
	}
	return text
}

// Unwrap returns the cause, which is a *[httpapi.Problem] if the collector responded with one.
func (e *SendError) Unwrap() error { return e.Err }

// outcomeOfCode lists the problem codes that determine the outcome regardless of the status.
var outcomeOfCode = map[string]Outcome{
	// An earlier request that the sender abandoned is still publishing the same id.
	"under-way": Unknown,
	// The collector failed while publishing, and may complete that when it recovers.
	"in-doubt": Unknown,
	// The collector checks the cluster before it reads the file.
	"wrong-cluster": Refused,
	// The collector checks Relay-To before it reads the file.
	"wrong-collector": Refused,
	// The bytes changed in transit or at the source. Hash and send the file again.
	"digest-mismatch":  Passing,
	"short-body":       Passing,
	"too-slow":         Passing,
	httpapi.CodeOffset: Passing,
	// The disk failed before the file was recorded, and the file was dropped.
	"io": Passing,
}

// problemURN is the prefix of the type of every problem document that a collector writes.
const problemURN = "urn:bucket-relay:problem:"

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

// judge returns the outcome of a response that is not a success. sent reports that the peer may
// have received part of the file, or its end.
//
// Only a collector can promise that it did not publish a file. If the file was sent and the response
// is not a collector's problem document, the outcome is Unknown for every status that
// mayFollowForwarding accepts. Otherwise outcomeOfCode applies, and then this table:
//
//	1xx 3xx               Passing    the peer is not a collector
//	400                   Permanent  with a problem document; otherwise Passing: some other server
//	413 415 422 508       Permanent
//	429 503 507           Refused    rejected before the file was accepted
//	409                   Unknown
//	other 4xx, 501, 505   Passing    for example 401 or 404: the configuration may be corrected
//	other 5xx             Unknown    if sent, otherwise Refused
func judge(p *httpapi.Problem, sent bool) Outcome {
	if sent && !strings.HasPrefix(p.Type, problemURN) && mayFollowForwarding(p.Status) {
		return Unknown
	}
	if o, ok := outcomeOfCode[p.Code]; ok {
		return o
	}
	switch p.Status {
	case http.StatusBadRequest:
		if p.Code == httpapi.CodeNoProblem {
			return Passing
		}
		return Permanent
	case http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType,
		http.StatusUnprocessableEntity, http.StatusLoopDetected:
		return Permanent
	case http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusInsufficientStorage:
		return Refused
	case http.StatusConflict:
		return Unknown
	case http.StatusNotImplemented, http.StatusHTTPVersionNotSupported:
		return Passing
	}
	switch {
	case p.Status < 500:
		return Passing
	case sent:
		return Unknown
	}
	return Refused
}

// refusedBy returns the error for an unsuccessful response.
func refusedBy(p *httpapi.Problem, sent bool) *SendError {
	e := &SendError{
		Outcome: judge(p, sent), Status: p.Status, Code: p.Code, Detail: p.Detail, RetryAfter: p.RetryAfter, Err: p,
	}
	if e.Detail == "" {
		e.Detail = p.Title
	}
	if p.Status < 400 {
		e.Code, e.Detail = CodeRedirect, fmt.Sprintf("answered %d; redirects are not followed", p.Status)
	}
	return e
}

// badReceipt returns the error for a success response without a valid receipt. The collector may
// have published the file and the response may have been corrupted, so the outcome is Unknown
// however little was sent.
func badReceipt(status int, err error) *SendError {
	return &SendError{Outcome: Unknown, Status: status, Code: CodeBadReceipt, Detail: fmt.Sprintf("%.500s", err), Err: err}
}

// badOffer returns the error for an offer that no collector could accept.
func badOffer(err error) *SendError {
	return &SendError{Outcome: Permanent, Code: CodeBadOffer, Detail: err.Error(), Err: err}
}

// checkReceipt verifies that a receipt matches an offer. An error is a *SendError.
func checkReceipt(r Receipt, o Offer) error {
	if err := matches(r, o); err != nil {
		return badReceipt(statusOf(r), err)
	}
	if r.Settled {
		return &SendError{
			Outcome: Settled, Status: statusOf(r), Code: CodeSettled,
			Detail: "the collector has already received this file ID; the outbox may have been restored from an older copy",
		}
	}
	return nil
}

// DurabilityGroup means that the file's content, name and delivery record were on stable storage
// before the receipt was sent. They were synced in one group with concurrent deliveries.
const DurabilityGroup = "group"

// Receipt and Result are aliases for callers that do not import package spool.
type (
	Receipt = spool.Receipt
	Result  = spool.Result
)

// statusOf returns the HTTP status for a receipt.
func statusOf(r Receipt) int {
	if r.Duplicate {
		return http.StatusOK
	}
	return http.StatusCreated
}

// parseReceipt parses a receipt from a response body.
func parseReceipt(status int, body []byte) (Receipt, error) {
	var r Receipt
	if err := json.Unmarshal(body, &r); err != nil {
		return Receipt{}, err
	}
	return received(r, status)
}

// received validates a decoded receipt and sets Duplicate from the status.
func received(r Receipt, status int) (Receipt, error) {
	if status != http.StatusOK && status != http.StatusCreated {
		return Receipt{}, fmt.Errorf("no status of a delivery: %d", status)
	}
	if r.ID == "" {
		return Receipt{}, errors.New("receipt: no id")
	}
	r.Duplicate = status == http.StatusOK
	return r, nil
}

// matches returns an error if a receipt does not match the file that was sent. For a settled
// receipt, it compares only the id.
func matches(r Receipt, o Offer) error {
	switch {
	case r.ID != o.Key:
		return fmt.Errorf("receipt is of item %.200q", r.ID)
	case r.Settled:
		return nil
	case r.Size != o.Size:
		return fmt.Errorf("receipt says %d bytes, sent %d", r.Size, o.Size)
	case r.SHA256 != *o.Digest:
		return fmt.Errorf("receipt says digest %s, sent %s", r.SHA256, o.Digest)
	}
	return nil
}

// resultLine is the format of a receipt in the response to a batch.
type resultLine struct {
	Status int `json:"status"`
	Receipt
}

// encodeResults returns the response to a batch. It has one JSON object per line, in the order of
// the parts: either a receipt with its status, or a problem document.
func encodeResults(results []Result) []byte {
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
func decodeResults(r io.Reader, n int) ([]Result, error) {
	results := make([]Result, 0, n)
	lines := bufio.NewReaderSize(r, maxAnswerBytes)
	for {
		line, err := lines.ReadSlice('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return results, nil
		}
		var result Result
		switch {
		case err != nil: // a last line without a newline is truncated
		case len(results) == n:
			err = errors.New("more lines than parts")
		default:
			result, err = decodeResult(line)
		}
		if err != nil {
			return results, fmt.Errorf("batch answer: line %d: %w", len(results)+1, err)
		}
		results = append(results, result)
	}
}

// decodeResult decodes one line. A receipt, which is the common case, is parsed only once.
func decodeResult(line []byte) (Result, error) {
	var l resultLine
	err := json.Unmarshal(line, &l)
	if l.Status >= 400 && l.Status <= 599 {
		var p httpapi.Problem
		err = json.Unmarshal(line, &p)
		return Result{Err: &p}, err
	}
	if err != nil {
		return Result{}, err
	}
	r, err := received(l.Receipt, l.Status)
	return Result{Receipt: r}, err
}
