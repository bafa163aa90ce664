package link

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Outcome is what is known after an attempt that yielded no receipt. It applies only to that
// attempt: a later Refused does not resolve an earlier Unknown.
type Outcome int

// The outcomes.
const (
	// Refused means that the collector accepted none of the file. The file may be offered to
	// another collector at once, and the routing rules may be applied again.
	Refused Outcome = iota + 1
	// Transient means that the file was not published, although part of it may have been
	// transferred. It may be retried or offered to another collector.
	Transient
	// Unknown means that the collector may have published the file. Only that collector can resolve
	// the doubt. Offering the file to another collector risks a duplicate.
	Unknown
	// Permanent means that the file was not published, and that retrying it unchanged will fail.
	Permanent
	// Settled means that the item's id is covered by the collector's watermark. The collector cannot
	// tell whether it has had the item. The sender must keep the file.
	Settled
)

// String returns the outcome as one lower-case word.
func (o Outcome) String() string {
	return [...]string{"none", "refused", "transient", "unknown", "permanent", "settled"}[o]
}

// Cost is the traffic that a failed attempt has caused. It matters only if the collector is not near.
type Cost uint8

// The costs.
const (
	// CostConnection means that a connection was open, to the collector or to a gateway. Every retry may
	// cost a TLS handshake and a part of the file.
	CostConnection Cost = iota
	// CostDial means that no connection could be opened. The attempt has sent a few packets.
	CostDial
	// CostNone means that the attempt failed on this machine or on the local network.
	CostNone
)

// Codes that a link assigns. They appear in metrics and dead letters, so their values are stable.
const (
	CodeUnreachable = "unreachable" // no connection could be opened
	CodeCut         = "cut"         // the connection broke before a response
	CodeNoAnswer    = "no-answer"   // the response timed out
	CodeStalled     = "stalled"     // the collector stopped reading the body
	CodeCanceled    = "canceled"    // the caller's context ended
	CodeSource      = "source"      // the local file was unreadable, changed or shorter than announced
	CodeBadReceipt  = "bad-receipt" // a success response had no matching receipt
	CodeRedirect    = "redirect"    // the response was a redirect
	CodeBadOffer    = "bad-offer"   // the offer is invalid for any collector
	CodeNoBatch     = "no-batch"    // the collector rejected a batch; the link sends single files from now on
	CodeSettled     = "settled"     // see the outcome Settled
	CodePlainOnly   = "plain-only"  // the collector does not encrypt, and is not exempt from encryption
	CodeOtherUser   = "other-user"  // the collector's local port may belong to another user
	CodeTokenOver   = "token-over"  // the token of the collector's node has expired or is revoked
	CodePaused      = "paused"      // an operator has paused the inbox on its node
	CodeFull        = "full"        // the inbox has no space for the file
	CodeAtLimit     = "at-limit"    // the inbox is a worker that has reached max_unfinished
	CodeFailed      = "failed"      // an error of unknown origin; see ErrorOf
)

// Codes for a file that was not sent, because the collector could not store its name.
const (
	CodeNoSubdirectories = "no-subdirectories" // the name has a slash

	CodeNoTree     = "no-tree"     // the entry is hidden, executable or a directory
	CodeLegacyName = "legacy-name" // the Node.js collector would lose the file
)

// Codes from a collector that decide what happens to a file. A collector has others too.
const (
	CodeUnderWay       = "under-way"       // an earlier request is still publishing the same id
	CodeInUse          = "in-use"          // another program has the file open that the offer would replace
	CodeRunIncomplete  = "run-incomplete"  // the file is the last result of a run, and other results are missing
	CodeDigestMismatch = "digest-mismatch" // the received bytes do not match the offer's digest
	CodeDigestConflict = "digest-conflict" // the id was published before with other content
	CodeUnwritable     = "unwritable"      // an entry below the inbox's top keeps the file from being published
)

// Codes with which an inbox rejects a whole run, in response to its last result.
const (
	CodeResultNameTaken = "result-name-taken" // another file has the name of a result
	CodeRunLost         = "run-lost"          // other results of the run no longer arrive
)

// Codes for files that a sender retains until they are processed.
const (
	// CodeNotAcknowledged means that the collector does not acknowledge processed files: the setting is
	// off, its release is older, or it is bucket-relay for Node.js. It issues final receipts.
	CodeNotAcknowledged = "not-acknowledged"
	// CodeQueryBlocked means that another server, such as a reverse proxy, has rejected a query. The
	// collector may still acknowledge processed files, so sending the files again would not help.
	CodeQueryBlocked = "query-blocked"
	// CodeBadStates means that the response to a query reported success, but was incomplete or malformed.
	CodeBadStates = "bad-states"
	// CodeAfterUnknown means that the collector has no record of the file in [Offer.After]. The outcome is
	// Refused, unless an earlier try of the same request may have arrived.
	CodeAfterUnknown = "after-unknown"
)

// CodePatchRejected means that an offer's patch cannot be used, for example because the collector lacks its base.
// It says nothing about the file or the collector's health.
const CodePatchRejected = "patch-rejected"

// CodeBehind is the code of an offer with InOrder that was not published because an earlier offer
// failed. It says nothing about the file or the collector.
const CodeBehind = "behind"

// ErrBehind is the error of an offer with InOrder that was not sent because an earlier offer failed.
var ErrBehind = &Error{Outcome: Refused, Code: CodeBehind, Detail: "an earlier file was not delivered"}

// Codes with which a collector rejects the sender's credentials.
const (
	CodeNoToken   = "no-token"  // the sender has no valid token
	CodeForbidden = "forbidden" // the sender's token lacks the scope
)

// codeNoProblem is the code of an error response that is not a problem document, such as a proxy's page.
const codeNoProblem = "http"

// Error says why a file got no receipt, or why a probe failed. Several results may share one Error,
// so callers must not modify it.
type Error struct {
	Outcome    Outcome
	Status     int           // HTTP status of the response, or its equivalent; 0 if there was no response
	Code       string        // stable and kebab-case: a Code constant, or any code from the collector
	Detail     string        // the cause for an operator, such as "connection refused"
	Address    string        // the collector's host:port if the connection failed, otherwise ""
	Obstacle   string        // with CodeUnwritable, the entry that causes the error; see spool.UnwritableError
	RetryAfter time.Duration // the delay that the collector requested; 0 for none
	Cost       Cost          // how far the attempt got
	Err        error         // the underlying error; may be nil
}

// ErrorOf returns the Error in the chain of err, which must not be nil. If there is none, nothing is
// known about the file, so the outcome is Unknown.
func ErrorOf(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return &Error{Outcome: Unknown, Code: CodeFailed, Detail: err.Error(), Err: err}
}

// Error returns a text such as "unreachable: connection refused (10.0.0.7:10089)" or
// "507 full: the disk is full".
func (e *Error) Error() string {
	text := e.Code
	if e.Status != 0 {
		text = fmt.Sprintf("%d %s", e.Status, e.Code)
	}
	if e.Detail != "" {
		text += ": " + e.Detail
	}
	if e.Address != "" {
		text += " (" + e.Address + ")"
	}
	return text
}

// IsFromCollector reports whether the error is a collector's own response, and not a failure of the network or a proxy.
func (e *Error) IsFromCollector() bool {
	return e.Status != 0 && e.Code != codeNoProblem && e.Code != CodeUnreachable
}

// Cause returns why the attempt failed, for a message that already names the collector: for example
// "no response for 5s". If the collector responded, the text includes the error code, because an
// operator selects dead letters by that code.
func (e *Error) Cause() string {
	detail := e.Detail
	startsWithCapital := len(detail) > 1 && 'A' <= detail[0] && detail[0] <= 'Z'
	if startsWithCapital && (detail[1] == ' ' || detail[1] >= 'a') {
		detail = strings.ToLower(detail[:1]) + detail[1:] // the title of a problem document
	}
	switch {
	case e.Status != 0 && (detail == "" || e.Code == codeNoProblem):
		return strings.TrimSuffix(fmt.Sprintf("the response was HTTP %d: %s", e.Status, cmp.Or(detail, e.Code)), ": "+codeNoProblem)
	case e.Status != 0 && e.Code != CodePaused:
		return fmt.Sprintf("%s (%s)", detail, e.Code)
	case e.Code == CodeUnreachable && e.hasAddress():
		return fmt.Sprintf("cannot connect to %s: %s", e.Address, cmp.Or(detail, e.Code))
	}
	return cmp.Or(detail, e.Code)
}

// Describe returns the failure as a sentence about the named collector, such as "collector a on
// lyon did not respond in time".
func (e *Error) Describe(collector message.Text) message.Text {
	switch {
	case e.Code == CodePaused:
		return message.Format("%s is %s", collector, e.Detail)
	case e.Status != 0:
	case e.Code == CodeUnreachable && e.hasAddress():
		return message.Format("%s is unreachable at %s (%s)", collector, e.Address, e.Detail)
	case e.Code == CodeUnreachable:
		return message.Format("%s is unreachable (%s)", collector, e.Detail)
	case e.Code == CodeStalled && e.Outcome == Unknown:
		return message.Format("%s stopped reading the request, or the link is down", collector)
	case e.Code == CodeStalled || e.Code == CodeNoAnswer:
		return message.Format("%s did not respond in time", collector)
	}
	return message.Format("delivery to %s failed: %s", collector, e.Cause())
}

// hasAddress reports whether the address helps an operator. The address of a tunnel does not. Neither does an address
// behind a failed gateway, because its port need not be open to this node.
func (e *Error) hasAddress() bool {
	var cause interface{ IsOfGateway() bool }
	if errors.As(e.Err, &cause) && cause.IsOfGateway() {
		return false
	}
	host, _, _ := strings.Cut(e.Address, ":")
	_, tunneled := fsm.TunnelNode(host)
	return e.Address != "" && !tunneled
}

// Unwrap returns the underlying error.
func (e *Error) Unwrap() error { return e.Err }

// Local reports whether the attempt failed at the sender, or only because an earlier file did. Such
// an error says nothing about the collector's health.
func (e *Error) Local() bool {
	return e.Code == CodeSource || e.Code == CodeBadOffer || e.Code == CodeCanceled || e.Code == CodeBehind
}

// FileSpecific reports whether the error concerns only this file, so that the collector may still
// accept others.
func (e *Error) FileSpecific() bool {
	switch e.Code {
	case CodeUnderWay, CodeInUse, CodeRunIncomplete, CodeDigestMismatch:
		return true
	}
	return e.NameUnsupported() || e.Outcome == Permanent || e.Outcome == Settled
}

// NameUnsupported reports whether the collector cannot store the file's name until an operator acts.
func (e *Error) NameUnsupported() bool {
	switch e.Code {
	case CodeNoSubdirectories, CodeNoTree, CodeLegacyName:
		return true
	}
	return false
}

// Untrusted reports whether the sender may give the collector no files until an operator acts.
func (e *Error) Untrusted() bool { return e.Code == CodePlainOnly || e.Code == CodeTokenOver }

// Unavailable reports whether the collector is unreachable or not ready. Such a collector may
// become available again at any time.
func (e *Error) Unavailable() bool {
	const serviceUnavailable = 503
	return e.Code == CodeUnreachable || e.Status == serviceUnavailable
}

// Interrupted reports whether the connection broke or stalled during the request.
func (e *Error) Interrupted() bool { return e.Code == CodeCut || e.Code == CodeStalled }

// FromProxy reports whether the response came from a server other than a collector.
func (e *Error) FromProxy() bool { return e.Code == codeNoProblem || e.Code == CodeRedirect }

// Throttled reports whether the collector, or a proxy in front of it, asked for fewer requests.
func (e *Error) Throttled() bool {
	const tooManyRequests = 429
	return e.Status == tooManyRequests
}
