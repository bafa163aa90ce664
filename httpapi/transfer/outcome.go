package transfer

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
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
