package httpapi

import (
	"bytes"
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
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

const (
	// maxAdminBody bounds the body of an admin request in bytes.
	maxAdminBody = 1 << 20
	// adminBodyTimeout is how long such a body may make no progress.
	adminBodyTimeout = 10 * time.Second
	// MaxSnapshotBytes limits the body of PUT /v1/snapshot in bytes. It is enough for a million
	// collectors.
	MaxSnapshotBytes = 256 << 20
)

// limitBody returns the request with size and time limits on its body. The connection's deadline
// also applies when net/http drains an unread body, and net/http clears it when the body ends.
//
// The result is a copy, because the original request must keep its original Body. net/http inspects
// that Body to detect a client that still waits for 100 Continue, and can then respond without
// asking the client for a body that nobody will read.
func limitBody(w http.ResponseWriter, r *http.Request) *http.Request {
	if r.Body == nil || r.Body == http.NoBody {
		return r
	}
	bounded := *r
	if r.URL.Path != pathSnapshot {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(adminBodyTimeout)) // a closed connection fails at the read
		bounded.Body = http.MaxBytesReader(w, r.Body, maxAdminBody)
		return &bounded
	}
	bounded.Body = http.MaxBytesReader(w, r.Body, MaxSnapshotBytes)
	paced := PaceBody(w, &bounded, adminBodyTimeout, dial.MinProgress)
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
		return badBody("the body is empty: want a JSON document")
	}
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	if err := dec.Decode(into); err != nil {
		return badBody("%s", describeJSONError(err))
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return badBody("unexpected data after the JSON document")
	}
	return nil
}

// describeJSONError describes a JSON decoding error without Go type names.
func describeJSONError(err error) string {
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		text := fmt.Sprintf("want %s, not %s", describeGoType(wrong.Type), describeJSONValue(wrong.Value))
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
		return fmt.Sprintf("invalid time %.40q: want a time like 2026-07-01T12:00:00Z", wrong.Value)
	}
	text := strings.TrimPrefix(err.Error(), "json: ")
	if strings.HasPrefix(text, "Time.UnmarshalJSON: ") {
		return "want a time like 2026-07-01T12:00:00Z, in quotes"
	}
	return text
}

// describeGoType describes the expected type of a field for an error message.
func describeGoType(t reflect.Type) string {
	switch t.Kind() {
	case reflect.String:
		return "a string"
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

// describeJSONValue describes the value that encoding/json found, for an error message.
func describeJSONValue(value string) string {
	switch value {
	case "string":
		return "a string"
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
		return Problemf(ErrTooLarge, "the body exceeds the limit of %d bytes", large.Limit)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, ErrTooSlow):
		return Problemf(ErrTooSlow, "the body made no progress for %v", adminBodyTimeout)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return Problemf(ErrShort, "the body is truncated")
	}
	return badBody("cannot read the body: %v", err)
}

// query parses the query of a request. It rejects malformed and repeated parameters, because
// ignoring them would change the meaning of the request.
func query(r *http.Request) (url.Values, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, badQuery("cannot parse the query: %v", err)
	}
	for key, values := range q {
		if len(values) > 1 {
			return nil, badQuery("parameter %.40q is given %d times", key, len(values))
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

// checkIdents validates the path values that name a resource to be created. A new name must be easy
// to type and safe in a URL.
func checkIdents(r *http.Request, keys ...string) error {
	for _, key := range keys {
		if err := fsm.CheckIdent(r.PathValue(key)); err != nil {
			return Problemf(ErrInvalid, "%s %v", key, err)
		}
	}
	return nil
}

// badBody returns the problem for a malformed body.
func badBody(format string, args ...any) error { return Problemf(ErrBadBody, format, args...) }

// badQuery returns the problem for a malformed parameter.
func badQuery(format string, args ...any) error { return Problemf(ErrBadQuery, format, args...) }
