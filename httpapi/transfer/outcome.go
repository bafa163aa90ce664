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

// Outcome says what is known after an attempt that yielded no receipt. It is
// about this attempt alone: after an Unknown one, a later Refused says nothing
// about the earlier.
type Outcome int

// The outcomes.
const (
	// Refused: nothing of the file was accepted, it surely is not there. Another
	// collector may be offered it at once, and rules may be applied again.
	Refused Outcome = iota + 1
	// Passing: some of it may have been transferred, but it surely was not
	// published. Another collector may be offered it; worth trying again.
	Passing
	// Unknown: the collector may have it. Only the same collector can tell; any
	// other that is offered it might publish it a second time.
	Unknown
	// Permanent: it surely was not published, and never will be as it is.
	Permanent
	// Settled: the collector knows the item as one that is over, so it had it
	// once, and can no longer say more. The file must be kept.
	Settled
)

// String returns the outcome as one lower-case word.
func (o Outcome) String() string {
	words := [...]string{"none", "refused", "passing", "unknown", "permanent", "settled"}
	return words[o]
}

// Codes of a SendError that the sender itself gives, beside those that
// collectors put into their problem documents.
const (
	CodeUnreachable = "unreachable" // no connection: refused, or none within the dial timeout
	CodeCut         = "cut"         // the connection broke before an answer
	CodeNoAnswer    = "no-answer"   // connected, and silent for too long
	CodeStalled     = "stalled"     // took nothing of the body for too long
	CodeCanceled    = "canceled"    // the caller's context ended
	CodeSource      = "source"      // our own file could not be read, or was shorter than said
	CodeBadReceipt  = "bad-receipt" // a success that is not a receipt for this file
	CodeRedirect    = "redirect"    // an answer that sends us elsewhere
	CodeBadOffer    = "bad-offer"   // the offer cannot be sent to anyone
	CodeNoBatch     = "no-batch"    // the peer took no batch: send the files singly
	CodeSettled     = "settled"     // see the outcome of this name
	CodePlainOnly   = "plain-only"  // see httpapi.ErrPlainOnly
	CodeTokenOver   = "token-over"  // see httpapi.ErrTokenOver
	// CodeNoSubdirectories: the name has a slash, and the collector has not said that it takes such. It was
	// not offered the file.
	CodeNoSubdirectories = "no-subdirectories"
	// CodeNoExtendedNames: the collector runs a release that would reject the name. The file was not sent.
	CodeNoExtendedNames = "no-extended-names"
	// CodeLegacyName: the Node.js collector cannot store the name. The file was not sent.
	CodeLegacyName = "legacy-name"
)

// SendError says why a file got no receipt.
type SendError struct {
	Outcome    Outcome
	Status     int           // of the answer; 0 when there was none
	Code       string        // stable, kebab-case: of the problem document, or a Code constant
	Detail     string        // in words
	RetryAfter time.Duration // the collector's wish; 0 when it has none
	Err        error         // the cause; may be nil
}

// Error joins status, code and words.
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

// Unwrap returns the cause: a *[httpapi.Problem] when the collector answered with one.
func (e *SendError) Unwrap() error { return e.Err }

// outcomeOfCode is the part of the table where the code of a problem document
// says more than its status.
var outcomeOfCode = map[string]Outcome{
	// The same id is being published by a request that we gave up.
	"under-way": Unknown,
	// It failed after it began to publish, and may yet do so when it has recovered.
	"in-doubt": Unknown,
	// The collector looked at the cluster before it looked at the file.
	"wrong-cluster": Refused,
	// It looked at the collector that the request is for before it looked at anything else.
	"wrong-collector": Refused,
	// The bytes changed on their way or at their source: hash and send again.
	"digest-mismatch":  Passing,
	"short-body":       Passing,
	"too-slow":         Passing,
	httpapi.CodeOffset: Passing,
	// The disk failed before the file was recorded, and it was dropped.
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

// refusedBy makes the error of an answer that is no success.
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

// badReceipt makes the error of a success that proves nothing. The collector may
// have published the file and its answer may have suffered on the way, so the
// outcome is Unknown however little was sent.
func badReceipt(status int, err error) *SendError {
	return &SendError{Outcome: Unknown, Status: status, Code: CodeBadReceipt, Detail: fmt.Sprintf("%.500s", err), Err: err}
}

// badOffer makes the error of an offer that no collector could make good.
func badOffer(err error) *SendError {
	return &SendError{Outcome: Permanent, Code: CodeBadOffer, Detail: err.Error(), Err: err}
}

// checkReceipt finds out whether a receipt is that of an offer. The error is a *SendError.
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

// DurabilityGroup says that the bytes, the name and the record of the delivery
// were on stable storage before the receipt was written, in one group with the
// deliveries that waited at the same time.
const DurabilityGroup = "group"

// Receipt and Result are those of the spool, for who does not know it.
type (
	Receipt = spool.Receipt
	Result  = spool.Result
)

// statusOf is the HTTP status that goes with a receipt.
func statusOf(r Receipt) int {
	if r.Duplicate {
		return http.StatusOK
	}
	return http.StatusCreated
}

// parseReceipt reads a receipt from the body of an answer.
func parseReceipt(status int, body []byte) (Receipt, error) {
	var r Receipt
	if err := json.Unmarshal(body, &r); err != nil {
		return Receipt{}, err
	}
	return received(r, status)
}

// received completes a receipt that came with a status.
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

// matches reports why a receipt is not that of the file that was sent, or nil. A
// settled receipt matches by its id alone.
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

// resultLine is the form of a receipt in the answer to a batch.
type resultLine struct {
	Status int `json:"status"`
	Receipt
}

// encodeResults gives the answer to a batch: one JSON object a line, a receipt
// with its status or a problem document, in the order of the parts.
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

// decodeResults reads the answer to a batch of n parts. A batch that broke off
// has fewer lines than parts: of the parts without a line nothing was published.
//
// An error says that the answer is not one of ours, or was cut; the results
// before it are returned with it and hold.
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
		case err != nil: // a last line without an end was cut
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

// decodeResult reads a line once if it is a receipt, as nearly all are.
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
