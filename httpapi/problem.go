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
	Obstacle   string     // with CodeUnwritable; see [spool.UnwritableError]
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
	retry  time.Duration // Retry-After; 0 for none
	detail bool          // the error's text is safe to show
	title  string
}

// problemKinds lists all error responses. The first entry that errors.Is matches is used.
var problemKinds = []problemKind{
	{err: spool.ErrInDoubt, status: 500, code: "in-doubt", retry: time.Second, title: "The file may or may not have been published"}, // must precede its causes
	{err: spool.ErrName, status: 422, code: "bad-name", detail: true, title: "Invalid file name"},
	{err: spool.ErrDigest, status: 422, code: "digest-mismatch", title: "The content does not match its digest"},
	{err: spool.ErrDigestConflict, status: 422, code: "digest-conflict", title: "The idempotency key was already used for a different file"},
	{err: spool.ErrNewer, status: 422, code: "newer-there", title: "The inbox has a newer file of this name from the same outbox"}, // wraps ErrNameTaken
	{err: spool.ErrResultName, status: 422, code: "result-name-taken", detail: true, title: "Another file has the name of a result"},
	{err: spool.ErrRunLost, status: 422, code: "run-lost", detail: true, title: "The other results of the job have not arrived"},
	{err: spool.ErrRunIncomplete, status: 409, code: "run-incomplete", detail: true, title: "The other results of the job must arrive first"},
	{err: spool.ErrNameTaken, status: 422, code: "name-taken", title: "The inbox already has a file of this name"},
	{err: spool.ErrUnwritable, status: 422, code: CodeUnwritable, title: "The inbox cannot write to the path of the file"},
	{err: ErrTooLarge, status: 413, code: "too-large", detail: true, title: "The content exceeds the size limit"},
	{err: ErrEncodedBody, status: 415, code: "encoded-body", detail: true, title: "Content-Encoding is not supported"},
	{err: ErrBadHeader, status: 400, code: "bad-header", detail: true, title: "Malformed header or framing"},
	{err: ErrBadBody, status: 400, code: "bad-body", detail: true, title: "Malformed request body"},
	{err: ErrBadQuery, status: 400, code: "bad-query", detail: true, title: "Invalid query parameter"},

	{err: spool.ErrFull, status: 507, code: "full", retry: 2 * time.Second, title: "No space left"},
	{err: spool.ErrAtLimit, status: 503, code: "at-limit", retry: time.Second, title: "The worker has enough unfinished files"},
	{err: ErrBusy, status: 503, code: "busy", retry: time.Second, title: "Too many connections"},
	{err: ErrUnavailable, status: 503, code: "unavailable", retry: time.Second, title: "Temporarily unavailable"},
	{err: spool.ErrClosed, status: 503, code: "unavailable", retry: time.Second, title: "Temporarily unavailable"},
	{err: spool.ErrInFlight, status: 409, code: "under-way", retry: time.Second, title: "An upload with the same idempotency key is in progress"},
	{err: spool.ErrInUse, status: 409, code: "in-use", retry: time.Second, title: "Another program has the file of this name open"},

	{err: spool.ErrBehind, status: 424, code: "behind", title: "An earlier file of the ordered batch was not published"},
	{
		err:    ErrWrongCluster,
		status: 409,
		code:   "wrong-cluster",
		retry:  2 * time.Second,
		detail: true,
		title:  "The inbox belongs to another cluster",
	},
	{
		err:    ErrWrongCollector,
		status: 409,
		code:   "wrong-collector",
		retry:  2 * time.Second,
		detail: true,
		title:  "The request is for another inbox",
	},
	{err: ErrAfterUnknown, status: 409, code: "after-unknown", title: "The inbox has no record of the previous file"},
	{err: ErrPatchRejected, status: 412, code: "patch-rejected", title: "The patch cannot be applied; send the whole file"},
	{err: ErrTooManyHops, status: 508, code: "too-many-hops", detail: true, title: "The file has passed through too many nodes"},
	{err: spool.ErrIO, status: 500, code: "io", title: "The file could not be stored"},
	{err: ErrTooSlow, status: 408, code: "too-slow", title: "The body arrives too slowly"},
	{err: ErrShort, status: 400, code: "short-body", title: "The body is shorter than its declared length"},
	{err: spool.ErrUnknown, status: 404, code: "unknown-upload", title: "Unknown upload"},
	{err: ErrNotFound, status: 404, code: "not-found", detail: true, title: "Not found"},
	{err: ErrMethod, status: 405, code: "method", title: "Method not allowed"},

	{err: ErrStaticNetwork, status: 501, code: "static-network", detail: true, title: "This node's network is static"},
	{err: ErrNoLeader, status: 503, code: "no-leader", retry: time.Second, detail: true, title: "The network has no leader"},
	{err: ErrNoQuorum, status: 503, code: "no-quorum", retry: time.Second, detail: true, title: "The leader could not reach a quorum in time"},
	{err: ErrNotInNetwork, status: 503, code: "not-in-network", retry: time.Second, detail: true, title: "This node is not in a network"},
	{err: ErrUnreachable, status: 503, code: "unreachable", detail: true, title: "The gateway cannot reach the inbox"},
	{err: ErrTokenOver, status: 502, code: "token-over", detail: true, title: "The token of the inbox's node is no longer valid"},
	{err: ErrPlainOnly, status: 502, code: "plain-only", detail: true, title: "The inbox does not support encryption"},
	{err: ErrClientOnly, status: 501, code: "client-only", detail: true, title: "This node is a client node, not a member"},

	{err: ErrQuorumRisk, status: 409, code: "quorum-risk", detail: true, title: "The network would lose its quorum"},
	{err: ErrNoPort, status: 409, code: "no-port", detail: true, title: "No port is free for the inbox"},
	{err: ErrOutdated, status: 409, code: "outdated-nodes", detail: true, title: "Some nodes run an older version"},
	{err: ErrWrongNetwork, status: 409, code: "wrong-network", detail: true, title: "The data belongs to another network"},
	{err: ErrClone, status: 409, code: "clone", detail: true, title: "Another machine has the identity of this site"},
	{err: ErrBadSnapshot, status: 422, code: "bad-snapshot", detail: true, title: "The snapshot is damaged or from a newer version"},
	{err: ErrConflict, status: 409, code: "conflict", detail: true, title: "The resource is in use or has another owner"},
	{err: ErrInvalid, status: 422, code: "invalid", detail: true, title: "Invalid value"},

	{err: ErrForbiddenHost, status: 403, code: "forbidden-host", title: "The Host header does not name this node"},
	{err: ErrNoToken, status: 401, code: "no-token", detail: true, title: "A valid token is required"},
	{err: ErrForbidden, status: 403, code: "forbidden", detail: true, title: "Permission denied"},
	{err: ErrCrossOrigin, status: 403, code: "cross-origin", title: "Cross-origin changes are not allowed"},

	// These errors are listed last, because other errors wrap them.
	{err: io.ErrUnexpectedEOF, status: 400, code: "short-body", title: "The body is shorter than its declared length"},
	{err: context.Canceled, status: 503, code: "unavailable", retry: time.Second, title: "Temporarily unavailable"},
	{err: context.DeadlineExceeded, status: 503, code: "unavailable", retry: time.Second, title: "Temporarily unavailable"},
}

// CodeOffset is the code of a *[spool.OffsetError]. It is not in problemKinds, because the error
// carries an offset.
const CodeOffset = "offset-mismatch"

// CodeUnwritable is the code of [ErrUnwritable], and of the dead letters that this error causes.
const CodeUnwritable = "unwritable"

// problemOf converts err to a problem that is safe to send. If the chain has a *Problem, it returns
// a copy. An unknown error becomes a 500 without detail.
func problemOf(err error) *Problem {
	if p, ok := errors.AsType[*Problem](err); ok {
		q := *p
		return &q
	}
	if off, ok := errors.AsType[*spool.OffsetError](err); ok {
		kind := problemKind{status: 409, code: CodeOffset, detail: true, title: "The offset does not match the partial upload"}
		return newProblem(kind, fmt.Errorf("offset mismatch: resume at %d", off.Have))
	}
	for _, k := range problemKinds {
		if errors.Is(err, k.err) {
			return newProblem(k, err)
		}
	}
	return newProblem(problemKind{status: 500, code: codeInternal, title: "Internal error"}, err)
}

func newProblem(k problemKind, err error) *Problem {
	p := &Problem{Type: problemURN + k.code, Title: k.title, Status: k.status, Code: k.code, RetryAfter: k.retry}
	if k.detail {
		p.Detail = p.add(trimSentinel(err, k.err))
	} else if errors.Is(k.err, spool.ErrIO) {
		p.Detail = systemCause(err)
	}
	if unwritable, ok := errors.AsType[*spool.UnwritableError](err); ok { // the rest of err may have a path of the inbox
		p.Detail = truncate(unwritable.Detail)
		p.Obstacle = unwritable.Obstacle
	}
	for _, conflict := range []error{spool.ErrFileInTheWay, spool.ErrDirectoryInTheWay} {
		if errors.Is(err, conflict) { // the rest of err may have a path of the inbox
			p.Detail = p.add(trimSentinel(conflict, k.err))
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
		return fmt.Sprintf("the node may not write to its inbox (%v)", errno)
	}
	return fmt.Sprintf("the inbox cannot store the file (%v)", errno)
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
	if p.Status < 400 || p.Status > 599 { // a site can send any three digits, and net/http panics on some
		p = Problemf(ErrUnavailable, "another node has responded with the invalid status %03d", p.Status)
	}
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

	// Obstacle comes with the code "unwritable". It is the file or directory that the inbox cannot write to, as a part of
	// the file's name. "." stands for the sender's own directory in the inbox.
	Obstacle string `json:"obstacle,omitempty"`
	// Mistakes lists the errors in a rejected configuration, each with its location and a remedy.
	Mistakes []string `json:"mistakes,omitempty"`
	// Structures has the structure of the detail and the mistakes.
	Structures Structures `json:"structures,omitempty"`
}

// MarshalJSON encodes the problem, with RetryAfter rounded up to whole seconds.
func (p *Problem) MarshalJSON() ([]byte, error) { return json.Marshal(p.wire()) }

func (p *Problem) wire() problemJSON {
	return problemJSON{
		Type:        p.Type,
		Title:       p.Title,
		Status:      p.Status,
		Code:        p.Code,
		Detail:      p.Detail,
		RequestID:   p.RequestID,
		RetryAfterS: wholeSeconds(p.RetryAfter),
		Mistakes:    p.Mistakes,
		Paused:      p.Paused,
		Obstacle:    p.Obstacle,
		Structures:  p.Structures.withOrigin(),
	}
}

// UnmarshalJSON decodes a problem document. It truncates long fields and caps RetryAfter.
func (p *Problem) UnmarshalJSON(b []byte) error {
	var j problemJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	*p = Problem{
		Type:       truncate(j.Type),
		Title:      truncate(j.Title),
		Status:     j.Status,
		Code:       truncate(j.Code),
		Detail:     truncate(j.Detail),
		RequestID:  truncate(j.RequestID),
		RetryAfter: retryAfter(j.RetryAfterS),
		Mistakes:   j.Mistakes,
		Paused:     j.Paused,
		Obstacle:   truncate(j.Obstacle),
		Structures: j.Structures.withOrigin(),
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
