package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	problemURN     = "urn:bucket-relay:problem:" // + code
	maxDetailBytes = 512
	maxRetryAfter  = time.Hour // caps the Retry-After of a peer
	codeInternal   = "internal"
	// maxProblemBytes bounds the problem documents that a client reads.
	maxProblemBytes = 64 << 10
)

// ProblemContentType is the media type of a problem document.
const ProblemContentType = "application/problem+json"

// CodeNoProblem is the code of an error response that is not a problem document.
const CodeNoProblem = "http"

// Problem is an error response: a problem document (RFC 9457) with a stable code. Programs should
// use Code and Status. Title and Detail are for people.
//
// Unwrap returns the sentinel for the code, so errors.Is works in both the server and the client.
type Problem struct {
	Type       string
	Title      string // the same for every problem of one code
	Status     int
	Code       string // stable, kebab-case
	Detail     string // describes this occurrence; contains no paths or secrets
	RequestID  string // identifies the cause in the log of the responding node
	RetryAfter time.Duration
	Paused     bool       // an operator has paused the inbox; Detail describes the pause
	Mistakes   []string   // errors in a rejected configuration, each with its location and a remedy
	Structures Structures // of Detail and Mistakes
}

// Error returns the status, code and message.
func (p *Problem) Error() string {
	text := p.Detail
	if text == "" {
		text = p.Title
	}
	return fmt.Sprintf("%d %s: %s", p.Status, p.Code, text)
}

// Unwrap returns the sentinel for the code, or nil if the code is unknown.
func (p *Problem) Unwrap() error {
	for _, k := range problemKinds {
		if k.code == p.Code {
			return k.err
		}
	}
	return nil
}

// Render makes Detail and Mistakes read as they should on this node. It modifies nothing that copies of p share.
func (p *Problem) Render(r Renderer) {
	detail := []string{p.Detail}
	p.Mistakes = slices.Clone(p.Mistakes)
	p.Structures = p.Structures.Render(r, detail, p.Mistakes)
	p.Detail = detail[0]
}

// add returns the sentence for a text, and records its structure unless the sentence had to be truncated.
func (p *Problem) add(t message.Text) string {
	if sentence := t.String(); truncate(sentence) != sentence {
		return truncate(sentence)
	}
	return p.Structures.Add(t)
}

// problemKind maps one sentinel to its response.
type problemKind struct {
	err    error
	status int
	code   string
	title  string
	retry  time.Duration // Retry-After; 0 for none
	detail bool          // the error's text is safe to show
}

// problemKinds lists all error responses. The first entry that errors.Is matches is used.
var problemKinds = []problemKind{
	{spool.ErrInDoubt, 500, "in-doubt", "The file may or may not have been published", time.Second, false}, // must precede its causes
	{spool.ErrName, 422, "bad-name", "Invalid file name", 0, true},
	{spool.ErrDigest, 422, "digest-mismatch", "The content does not match its digest", 0, false},
	{spool.ErrDigestConflict, 422, "digest-conflict", "The idempotency key was already used for a different file", 0, false},
	{spool.ErrNewer, 422, "newer-there", "The inbox has a newer file of this name from the same outbox", 0, false}, // wraps the next sentinel
	{spool.ErrNameTaken, 422, "name-taken", "The inbox already has a file of this name", 0, false},
	{ErrTooLarge, 413, "too-large", "The content exceeds the size limit", 0, true},
	{ErrEncodedBody, 415, "encoded-body", "Content-Encoding is not supported", 0, true},
	{ErrBadHeader, 400, "bad-header", "Malformed header or framing", 0, true},
	{ErrBadBody, 400, "bad-body", "Malformed request body", 0, true},
	{ErrBadQuery, 400, "bad-query", "Invalid query parameter", 0, true},
	{spool.ErrFull, 507, "full", "No space left", 2 * time.Second, false},
	{ErrBusy, 503, "busy", "Too many connections", time.Second, false},
	{ErrUnavailable, 503, "unavailable", "Temporarily unavailable", time.Second, false},
	{spool.ErrClosed, 503, "unavailable", "Temporarily unavailable", time.Second, false},
	{spool.ErrInFlight, 409, "under-way", "An upload with the same idempotency key is in progress", time.Second, false},
	{spool.ErrInUse, 409, "in-use", "Another program has the file of this name open", time.Second, false},
	{spool.ErrBehind, 424, "behind", "An earlier file of the ordered batch was not published", 0, false},
	{ErrWrongCluster, 409, "wrong-cluster", "The collector belongs to another cluster", 2 * time.Second, true},
	{ErrWrongCollector, 409, "wrong-collector", "The request is for another collector", 2 * time.Second, true},
	{ErrAfterUnknown, 409, "after-unknown", "The inbox has no record of the previous file", 0, false},
	{ErrPatchRejected, 412, "patch-rejected", "The patch cannot be applied; send the whole file", 0, false},
	{ErrTooManyHops, 508, "too-many-hops", "The file has passed through too many nodes", 0, true},
	{spool.ErrIO, 500, "io", "The file could not be stored", 0, false},
	{ErrTooSlow, 408, "too-slow", "The body arrives too slowly", 0, false},
	{ErrShort, 400, "short-body", "The body is shorter than its declared length", 0, false},
	{spool.ErrUnknown, 404, "unknown-upload", "Unknown upload", 0, false},
	{ErrNotFound, 404, "not-found", "Not found", 0, true},
	{ErrMethod, 405, "method", "Method not allowed", 0, false},
	{ErrStaticNetwork, 501, "static-network", "This node's network is static", 0, true},
	{ErrNoLeader, 503, "no-leader", "The network has no leader", time.Second, true},
	{ErrNoQuorum, 503, "no-quorum", "The leader could not reach a quorum in time", time.Second, true},
	{ErrNotInNetwork, 503, "not-in-network", "This node is not in a network", time.Second, true},
	{ErrUnreachable, 503, "unreachable", "The gateway cannot reach the collector", 0, true},
	{ErrTokenOver, 502, "token-over", "The token of the collector's node is no longer valid", 0, true},
	{ErrPlainOnly, 502, "plain-only", "The collector does not support encryption", 0, true},
	{ErrClientOnly, 501, "client-only", "This node is a client node, not a member", 0, true},
	{ErrQuorumRisk, 409, "quorum-risk", "The network would lose its quorum", 0, true},
	{ErrNoPort, 409, "no-port", "No port is free for the collector", 0, true},
	{ErrOutdated, 409, "outdated-nodes", "Some nodes run an older version", 0, true},
	{ErrWrongNetwork, 409, "wrong-network", "The data belongs to another network", 0, true},
	{ErrClone, 409, "clone", "Another machine has the identity of this site", 0, true},
	{ErrBadSnapshot, 422, "bad-snapshot", "The snapshot is damaged or from a newer version", 0, true},
	{ErrConflict, 409, "conflict", "The resource is in use or has another owner", 0, true},
	{ErrInvalid, 422, "invalid", "Invalid value", 0, true},
	{ErrForbiddenHost, 403, "forbidden-host", "The Host header does not name this node", 0, false},
	{ErrNoToken, http.StatusUnauthorized, "no-token", "A valid token is required", 0, true},
	{ErrForbidden, 403, "forbidden", "Permission denied", 0, true},
	{ErrCrossOrigin, 403, "cross-origin", "Cross-origin changes are not allowed", 0, false},
	{io.ErrUnexpectedEOF, 400, "short-body", "The body is shorter than its declared length", 0, false}, // listed late, because other errors wrap it
	{context.Canceled, 503, "unavailable", "Temporarily unavailable", time.Second, false},
	{context.DeadlineExceeded, 503, "unavailable", "Temporarily unavailable", time.Second, false},
}

// CodeOffset is the code of a *[spool.OffsetError]. It is not in problemKinds, because the error
// carries an offset.
const CodeOffset = "offset-mismatch"

// problemOf converts err to a problem that is safe to send. If the chain has a *Problem, it returns
// a copy. An unknown error becomes a 500 without detail.
func problemOf(err error) *Problem {
	if p, ok := errors.AsType[*Problem](err); ok {
		q := *p
		return &q
	}
	if off, ok := errors.AsType[*spool.OffsetError](err); ok {
		return newProblem(problemKind{nil, 409, CodeOffset, "The offset does not match the partial upload", 0, true},
			fmt.Errorf("offset mismatch: resume at %d", off.Have))
	}
	for _, k := range problemKinds {
		if errors.Is(err, k.err) {
			return newProblem(k, err)
		}
	}
	return newProblem(problemKind{nil, 500, codeInternal, "Internal error", 0, false}, err)
}

func newProblem(k problemKind, err error) *Problem {
	p := &Problem{Type: problemURN + k.code, Title: k.title, Status: k.status, Code: k.code, RetryAfter: k.retry}
	if k.detail {
		p.Detail = p.add(trimSentinel(err, k.err))
	} else if errors.Is(k.err, spool.ErrIO) {
		p.Detail = systemCause(err)
	}
	for _, obstacle := range []error{spool.ErrFileInTheWay, spool.ErrDirectoryInTheWay} {
		if errors.Is(err, obstacle) { // the rest of err may have a path of the inbox
			p.Detail = p.add(trimSentinel(obstacle, k.err))
		}
	}
	return p
}

// systemCause describes the operating system's error in err without any path, or returns "".
func systemCause(err error) string {
	errno, ok := errors.AsType[syscall.Errno](err)
	switch {
	case !ok:
		return ""
	case errors.Is(errno, fs.ErrPermission), errno == syscall.EROFS:
		return fmt.Sprintf("the collector may not write to its inbox (%v)", errno)
	}
	return fmt.Sprintf("the collector cannot store the file (%v)", errno)
}

// trimSentinel returns the text of err without the leading text of its sentinel, which the code and
// title already convey. The text of a bare sentinel is kept.
func trimSentinel(err, sentinel error) message.Text {
	text := slices.Clone(message.OfError(err))
	if sentinel == nil || len(text) == 0 {
		return text
	}
	for prefix := sentinel.Error() + ": "; strings.HasPrefix(text[0].Words, prefix); {
		text[0].Words = text[0].Words[len(prefix):]
	}
	return text
}

// Mistaken returns the error for a rejected configuration, with a list of its problems.
func Mistaken(mistakes ...message.Text) error {
	const maxListed = 100
	p := Problemf(ErrInvalid, "the configuration has errors; the previous configuration stays in effect")
	for _, m := range mistakes[:min(len(mistakes), maxListed)] {
		p.Mistakes = append(p.Mistakes, p.add(m))
	}
	if more := len(mistakes) - maxListed; more > 0 {
		p.Mistakes = append(p.Mistakes, p.add(message.Format("and %d more; %s lists them all", more, message.Run("check"))))
	}
	return p
}

func truncate(s string) string {
	if len(s) > maxDetailBytes {
		s = s[:maxDetailBytes] + "…"
	}
	return strings.ToValidUTF8(s, "\ufffd")
}

// ProblemOf returns the problem for err, with a request ID that links the response to the log.
func ProblemOf(err error) *Problem {
	p := problemOf(err)
	if p.RequestID == "" {
		p.RequestID = fmt.Sprintf("%016x", rand.Uint64())
	}
	return p
}

// WriteProblem responds with the problem for err and returns it. The caller should log its request
// ID with err. Nothing may have been written to w before.
func WriteProblem(w http.ResponseWriter, r *http.Request, err error) Problem {
	p := ProblemOf(err)
	h := w.Header()
	h.Set("Content-Type", ProblemContentType)
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	if p.Status == http.StatusUnauthorized && mayChallenge(r) {
		h.Set("WWW-Authenticate", `Basic realm="bucket-relay: a token is the password", charset="UTF-8"`)
	}
	if p.RetryAfter > 0 {
		h.Set("Retry-After", strconv.FormatInt(wholeSeconds(p.RetryAfter), 10))
	}
	w.WriteHeader(p.Status)
	if r.Method != http.MethodHead {
		enc := json.NewEncoder(w) // ends the document with a newline
		enc.SetEscapeHTML(false)  // more readable, and browsers do not render it as HTML
		_ = enc.Encode(p.wire())  // the peer may have disconnected
	}
	return *p
}

func wholeSeconds(d time.Duration) int64 {
	return int64((d + time.Second - 1) / time.Second)
}

// problemJSON is an error response: a problem document as defined in RFC 9457.
//
// It is the wire format of [Problem].
type problemJSON struct {
	Type        string `json:"type"`
	Title       string `json:"title"`                   // the same for every problem with this code
	Status      int    `json:"status"`                  // the HTTP status of the response
	Code        string `json:"code"`                    // stable, for programs
	Detail      string `json:"detail,omitempty"`        // describes this occurrence
	RequestID   string `json:"request_id,omitempty"`    // identifies the cause in the node's log
	RetryAfterS int64  `json:"retry_after_s,omitempty"` // seconds to wait before a retry
	Paused      bool   `json:"paused,omitempty"`        // an operator has paused the inbox; the detail describes the pause

	// Mistakes lists the errors in a rejected configuration, each with its location and a remedy.
	Mistakes []string `json:"mistakes,omitempty"`
	// Structures has the structure of the detail and the mistakes.
	Structures Structures `json:"structures,omitempty"`
}

// MarshalJSON encodes the problem, with RetryAfter rounded up to whole seconds.
func (p *Problem) MarshalJSON() ([]byte, error) { return json.Marshal(p.wire()) }

func (p *Problem) wire() problemJSON {
	return problemJSON{p.Type, p.Title, p.Status, p.Code, p.Detail, p.RequestID, wholeSeconds(p.RetryAfter), p.Paused, p.Mistakes, p.Structures.withOrigin()}
}

// UnmarshalJSON decodes a problem document. It truncates long fields and caps RetryAfter.
func (p *Problem) UnmarshalJSON(b []byte) error {
	var j problemJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	*p = Problem{
		Type: truncate(j.Type), Title: truncate(j.Title), Status: j.Status, Code: truncate(j.Code),
		Detail: truncate(j.Detail), RequestID: truncate(j.RequestID), RetryAfter: retryAfter(j.RetryAfterS), Mistakes: j.Mistakes,
		Paused: j.Paused, Structures: j.Structures.withOrigin(),
	}
	return nil
}

func retryAfter(seconds int64) time.Duration {
	seconds = min(max(seconds, 0), int64(maxRetryAfter/time.Second))
	return time.Duration(seconds) * time.Second
}

// ReadProblem parses an unsuccessful response and never fails. A body that is not a problem
// document, such as a proxy's error page, yields the code "http". The status line and the
// Retry-After header override the values in the body.
func ReadProblem(status int, h http.Header, body []byte) *Problem {
	var p Problem
	if json.Unmarshal(body, &p) != nil || p.Code == "" {
		p = Problem{Type: "about:blank", Title: truncate(http.StatusText(status)), Code: CodeNoProblem}
	}
	if status == http.StatusBadRequest && string(body) == "400 Bad Request" { // from net/http, before any handler
		p.Detail = "the server cannot parse the request; if a proxy adds a PROXY protocol header, turn that off"
	}
	p.Status = status
	if s, err := strconv.ParseInt(h.Get("Retry-After"), 10, 64); err == nil {
		p.RetryAfter = retryAfter(s)
	}
	return &p
}

// Problemf returns the problem for sentinel, with a detail that [message.Format] formats.
func Problemf(sentinel error, format string, args ...any) *Problem {
	p := problemOf(sentinel)
	p.Structures = nil // they describe the sentinel's text
	p.Detail = p.add(message.Format(format, args...))
	return p
}

// mayChallenge reports whether a 401 response may ask for a password. A browser sends the password on the
// kind of connection that asked for it, so that connection must be encrypted. The page handles the end of
// a session itself, without a dialog.
func mayChallenge(r *http.Request) bool {
	return IsEncrypted(r) && !strings.HasPrefix(r.Header.Get("Authorization"), SessionScheme)
}
