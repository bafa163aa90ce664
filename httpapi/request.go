package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

const (
	// maxAdminBody bounds the body of an admin request in bytes.
	maxAdminBody = 1 << 20
	// adminBodyTime is the timeout for reading such a body.
	adminBodyTime = 10 * time.Second
	// maxSnapshot limits the body of PUT /v1/snapshot in bytes. It is enough for a million
	// collectors.
	maxSnapshot = 256 << 20
	// snapshotRate is the minimum rate of a snapshot upload in bytes per second.
	snapshotRate = 16 << 10
)

// boundBody returns the request with size and time limits on its body. The connection's deadline
// also applies when net/http drains an unread body, and net/http clears it when the body ends.
//
// The result is a copy, because net/http inspects the body of its own request to detect a client
// that still waits for 100 Continue. It then does not ask for a body that will not be read.
func boundBody(w http.ResponseWriter, r *http.Request) *http.Request {
	if r.Body == nil || r.Body == http.NoBody {
		return r
	}
	bounded := *r
	if r.URL.Path != pathSnapshot {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(adminBodyTime)) // a closed connection fails at the read
		bounded.Body = http.MaxBytesReader(w, r.Body, maxAdminBody)
		return &bounded
	}
	bounded.Body = http.MaxBytesReader(w, r.Body, maxSnapshot)
	paced := PaceBody(w, &bounded, adminBodyTime, snapshotRate)
	paced.GiveUp()
	bounded.Body = struct {
		io.Reader
		io.Closer
	}{paced, bounded.Body}
	return &bounded
}

// readBody decodes one JSON document and rejects unknown fields and trailing data.
func readBody(r *http.Request, into any) error {
	raw, err := io.ReadAll(r.Body)
	if err != nil {
		return bodyProblem(err)
	}
	if len(bytes.TrimSpace(raw)) == 0 {
		return badBody("it is empty: want a JSON document")
	}
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	if err := dec.Decode(into); err != nil {
		return badBody("%s", complaint(err))
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return badBody("there is something after the document")
	}
	return nil
}

// complaint describes a JSON decoding error without Go type names.
func complaint(err error) string {
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		text := fmt.Sprintf("want %s, not %s", kindOf(wrong.Type), jsonKind(wrong.Value))
		field := wrong.Field
		for outer, rest, nested := strings.Cut(field, "."); nested && outer[0] <= 'Z'; outer, rest, nested = strings.Cut(field, ".") {
			field = rest // outer is an embedded type
		}
		if field != "" {
			text = field + ": " + text
		}
		return text
	}
	if wrong, ok := errors.AsType[*time.ParseError](err); ok {
		return fmt.Sprintf("%.40q is no time: want one like 2026-07-01T12:00:00Z", wrong.Value)
	}
	text := strings.TrimPrefix(err.Error(), "json: ")
	if strings.HasPrefix(text, "Time.UnmarshalJSON: ") {
		return "want a time like 2026-07-01T12:00:00Z, in quotes"
	}
	return text
}

// kindOf describes the expected type of a field for an error message.
func kindOf(t reflect.Type) string {
	switch t.Kind() {
	case reflect.String:
		return "a text"
	case reflect.Bool:
		return "true or false"
	case reflect.Slice, reflect.Array:
		return "a list"
	case reflect.Struct, reflect.Map:
		return "an object"
	case reflect.Float32, reflect.Float64:
		return "a number"
	}
	return "a whole number"
}

// jsonKind describes the value that encoding/json found, for an error message.
func jsonKind(value string) string {
	switch value {
	case "string":
		return "a text"
	case "bool":
		return "true or false"
	case "array":
		return "a list"
	case "object":
		return "an object"
	case "number":
		return "a number"
	}
	return strings.TrimPrefix(value, "number ") // too large, or a fraction
}

// bodyProblem converts an error from reading a body to a problem.
func bodyProblem(err error) error {
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return refusal(ErrTooLarge, "a body of more than %d bytes is not taken here", large.Limit)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, ErrTooSlow):
		return refusal(ErrTooSlow, "the body has to come within %v", adminBodyTime)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return refusal(ErrShort, "the body was cut")
	}
	return badBody("it cannot be read: %v", err)
}

// badBody returns the problem for a malformed body.
func badBody(format string, args ...any) *Problem {
	return &Problem{
		Type: problemURN + "bad-body", Title: "The body cannot be read", Status: http.StatusBadRequest,
		Code: "bad-body", Detail: clip(fmt.Sprintf(format, args...)),
	}
}

// query parses the query of a request. It rejects malformed and repeated parameters, because
// ignoring them would change the meaning of the request.
func query(r *http.Request) (url.Values, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, badQuery("the query cannot be read: %v", err)
	}
	for key, values := range q {
		if len(values) > 1 {
			return nil, badQuery("%.40q is given %d times", key, len(values))
		}
	}
	return q, nil
}

// flagQuery parses a boolean parameter. ?force and ?force=true are true; ?force=false and an absent
// parameter are false.
func flagQuery(q url.Values, key string) (bool, error) {
	if !q.Has(key) {
		return false, nil
	}
	v := q.Get(key)
	if v == "" {
		return true, nil
	}
	on, err := strconv.ParseBool(v)
	if err != nil {
		return false, badQuery("%s=%.40q: want true or false", key, v)
	}
	return on, nil
}

// badQuery returns the problem for a malformed parameter.
func badQuery(format string, args ...any) *Problem {
	return &Problem{
		Type: problemURN + "bad-query", Title: "A parameter cannot be read",
		Status: http.StatusBadRequest, Code: "bad-query", Detail: clip(fmt.Sprintf(format, args...)),
	}
}

// checkIdents validates the path values that name a resource to be created. A new name must be easy
// to type and safe in a URL.
func checkIdents(r *http.Request, keys ...string) error {
	for _, key := range keys {
		if err := fsm.CheckIdent(r.PathValue(key)); err != nil {
			return refusal(ErrInvalid, "%s %v", key, err)
		}
	}
	return nil
}

// refusal returns the problem for sentinel, with a formatted detail.
func refusal(sentinel error, format string, args ...any) *Problem {
	p := problemOf(sentinel)
	p.Detail = clip(fmt.Sprintf(format, args...))
	return p
}

func writeText(w http.ResponseWriter, status int, text string) error {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	// The client may have disconnected, which is not a server error.
	_, _ = io.WriteString(w, text+"\n")
	return nil
}

// writeJSON responds 200 with v. It encodes all of v first, so that an encoding error cannot leave
// a partial response.
func writeJSON(w http.ResponseWriter, v any) error {
	body, err := encodeJSON(v)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body)
	return nil
}

func encodeJSON(v any) ([]byte, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode answer: %w", err)
	}
	return append(body, '\n'), nil
}

// headerForwarded marks a request that one node forwards to another for a client. Its value is the
// ID that ensures that a retried change is applied only once.
const headerForwarded = "Relay-Forwarded"

// maxRequestID limits that ID in bytes. Raft log commands have the same limit.
const maxRequestID = 64

type (
	outgoingKey struct{}
	incomingKey struct{}
)

// Forward returns a context that makes a [Client] mark its requests as forwarded, so that the
// recipient does not forward them again. requestID identifies the change. It must have 1–64 bytes
// and pass fsm.CheckIdent.
func Forward(ctx context.Context, requestID string) context.Context {
	return context.WithValue(ctx, outgoingKey{}, requestID)
}

// Forwarded reports whether another node forwarded the request with this context.
func Forwarded(ctx context.Context) bool { return RequestID(ctx) != "" }

// RequestID returns the ID of the change in a forwarded request, or "" for any other request.
func RequestID(ctx context.Context) string {
	id, _ := ctx.Value(incomingKey{}).(string)
	return id
}

// markForwarded sets headerForwarded on an outgoing request if its context comes from Forward.
func markForwarded(req *http.Request) {
	if id, ok := req.Context().Value(outgoingKey{}).(string); ok {
		req.Header.Set(headerForwarded, id)
	}
}

// forwarded stores the headerForwarded of an incoming request in its context. It rejects a
// malformed header, because ignoring it would let the request be forwarded again. It returns a
// request even with an error.
func forwarded(r *http.Request) (*http.Request, error) {
	ids := r.Header.Values(headerForwarded)
	if len(ids) == 0 {
		return r, nil
	}
	if len(ids) > 1 || len(ids[0]) > maxRequestID || fsm.CheckIdent(ids[0]) != nil {
		return r, refusal(ErrBadHeader, "%s: want one id of at most %d bytes", headerForwarded, maxRequestID)
	}
	return r.WithContext(context.WithValue(r.Context(), incomingKey{}, ids[0])), nil
}

// PacedBody is a request body that must arrive at a minimum rate of quota bytes per window. Only
// time spent waiting for the peer counts, so a slow local disk has no effect. Early data earns no
// credit: a stalled peer is disconnected after one window, however fast it was before.
//
// PacedBody uses read deadlines on the connection. net/http clears them when the body ends, so that
// it can detect a disconnect while the file is published.
type PacedBody struct {
	r      io.Reader
	rc     *http.ResponseController
	window time.Duration
	quota  int64

	left  time.Duration // time remaining in this window
	got   int64         // bytes in this window
	ended bool          // nothing is left to read
}

// PaceBody wraps the body of r, whose response is w, and requires perSecond bytes per second in
// each window.
func PaceBody(w http.ResponseWriter, r *http.Request, window time.Duration, perSecond int64) *PacedBody {
	return &PacedBody{
		r: r.Body, rc: http.NewResponseController(w),
		window: window, quota: max(1, int64(window.Seconds()*float64(perSecond))),
		left:  window,
		ended: r.Body == nil || r.Body == http.NoBody,
	}
}

// Read reads from the body. It returns ErrTooSlow if the peer falls below the minimum rate.
func (b *PacedBody) Read(p []byte) (int, error) {
	if b.ended {
		return 0, io.EOF
	}
	start := time.Now()
	b.deadline(start.Add(b.left))
	n, err := b.r.Read(p)
	b.left -= time.Since(start)
	if b.got += int64(n); b.got >= b.quota {
		b.got, b.left = 0, b.window
	}
	switch {
	case errors.Is(err, io.EOF):
		b.ended = true
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = ErrTooSlow
	}
	return n, err
}

// GiveUp limits how long net/http drains the rest of the body before it responds. Without it, a
// peer that sends nothing would block the response and hold the connection forever.
func (b *PacedBody) GiveUp() {
	if !b.ended {
		b.deadline(time.Now().Add(max(b.left, 0)))
	}
}

func (b *PacedBody) deadline(t time.Time) {
	_ = b.rc.SetReadDeadline(t) // a closed connection fails at the next read
}
