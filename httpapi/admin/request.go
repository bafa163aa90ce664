package admin

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/listen"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Request is a request to the admin API, with the means to parse it and to check the caller's rights.
type Request struct {
	*http.Request
	cfg   *Config
	right httpapi.Right  // of the route
	index *atomic.Uint64 // set by [httpapi.TellIndex]; see ChangedIndex
	// proxiedTo is the client for the node that has responded in place of this node, or nil.
	proxiedTo *httpapi.Client

	isRejectionLogged bool // see MarkRejectionLogged
}

func (s *server) newRequest(r *http.Request, rt Route) *Request {
	ctx, index := httpapi.WithIndexSlot(r.Context())
	return &Request{Request: r.WithContext(ctx), cfg: &s.cfg, right: rt.Right, index: index}
}

// ChangeLog returns the logger for a change that the request has made. It adds the caller's address.
func (r *Request) ChangeLog() *slog.Logger { return r.cfg.Logger.With("peer", r.RemoteAddr) }

// MarkRejectionLogged keeps the server from logging the request's rejection. The handler decides whether to log it.
func (r *Request) MarkRejectionLogged() { r.isRejectionLogged = true }

// ChangedIndex returns the index of the first table that includes the request's change, or 0.
func (r *Request) ChangedIndex() uint64 { return r.index.Load() }

// Logger returns the logger of the admin API.
func (r *Request) Logger() *slog.Logger { return r.cfg.Logger }

// Renderer returns the renderer for the sentences in a successful response. The server renders errors itself.
func (r *Request) Renderer() httpapi.Renderer { return r.cfg.ViewOf("") }

// Render returns a text as it reads on this node. It is for a plain string in a response, which the client cannot
// render again.
func (r *Request) Render(text message.Text) string {
	var structures httpapi.Structures
	sentences := []string{structures.Add(text)}
	structures.Render(r.Renderer(), sentences)
	return sentences[0]
}

// Caller returns the credentials of the request.
func (r *Request) Caller() httpapi.Caller {
	if r.cfg.Identify == nil {
		return httpapi.Caller{}
	}
	return r.cfg.Identify(r.Request)
}

// Authorize returns nil if the caller has a right. For RightNode, cluster is a node id. See [httpapi.Authorize].
func (r *Request) Authorize(right httpapi.Right, cluster string) error {
	return r.cfg.Authorize.Check(r.Request, right, cluster)
}

// AuthorizeOwner rejects a change to a collector unless the caller is the client node that owns the
// collector or has RightOperate. id, node and external describe the collector; external means that no member runs it.
func (r *Request) AuthorizeOwner(id, node string, external bool) error {
	if r.Authorize(httpapi.RightOperate, "") == nil {
		return nil
	}
	if external && node != "" && r.Authorize(httpapi.RightNode, node) == nil {
		return nil
	}
	return httpapi.Problemf(httpapi.ErrForbidden, "inbox %s belongs to node %q, and only that node may change it; if the node is gone, run %s",
		id, node, message.RunOnMember("collectors rm", message.Word(id)))
}

// Visible filters the table to the clusters that the caller may see. It fails if the caller's token became
// invalid during a long poll. If it returned an empty table instead, the caller would conclude that there
// are no collectors, and its files would have no destination.
func (r *Request) Visible(table httpapi.Clusters) (httpapi.Clusters, error) {
	if r.Authorize(httpapi.RightFollow, httpapi.EveryCluster) == nil {
		return table, nil
	}
	all := table.Clusters
	table.Clusters = map[string]httpapi.Cluster{}
	for name, cluster := range all {
		switch err := r.Authorize(httpapi.RightFollow, name); {
		case err == nil:
			table.Clusters[name] = cluster
		case !errors.Is(err, httpapi.ErrForbidden):
			return httpapi.Clusters{}, err
		}
	}
	return table, nil
}

// Query parses the query of a request. It rejects malformed and repeated parameters, because
// ignoring them would change the meaning of the request.
func (r *Request) Query() (url.Values, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, BadQuery("cannot parse the query: %v", err)
	}
	for key, values := range q {
		if len(values) > 1 {
			return nil, BadQuery("parameter %.40q is given %d times", key, len(values))
		}
	}
	return q, nil
}

// setQuery replaces the query. It leaves the server's own request unchanged.
func (r *Request) setQuery(q url.Values) {
	u := *r.URL
	u.RawQuery = q.Encode()
	r.Request = new(*r.Request)
	r.URL = &u
}

func (r *Request) isRead() bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// Flag parses a boolean query parameter. ?force and ?force=true are true; ?force=false and an absent
// parameter are false.
func (r *Request) Flag(key string) (bool, error) {
	q, err := r.Query()
	if err != nil || !q.Has(key) {
		return false, err
	}
	v := q.Get(key)
	if v == "" {
		return true, nil
	}
	on, err := strconv.ParseBool(v)
	if err != nil {
		return false, BadQuery("%s=%.40q: want true or false", key, v)
	}
	return on, nil
}

// BadQuery returns the problem for a malformed parameter.
func BadQuery(format string, args ...any) error {
	return httpapi.Problemf(httpapi.ErrBadQuery, format, args...)
}

// CheckIdents validates the path values that name a resource to be created. A new name must be easy
// to type and safe in a URL.
func (r *Request) CheckIdents(keys ...string) error {
	for _, key := range keys {
		if err := fsm.CheckIdent(r.PathValue(key)); err != nil {
			return httpapi.Problemf(httpapi.ErrInvalid, "%s %v", key, err)
		}
	}
	return nil
}

const (
	// MaxBodyBytes bounds the body of an admin request in bytes.
	MaxBodyBytes = 1 << 20
	// MaxSmallBodyBytes replaces that limit for [Request.Decode] on a route that sites reach. The decoder builds an error
	// for each unknown field, at up to 30 times the size of its name.
	MaxSmallBodyBytes = 64 << 10
	// bodyTimeout is how long such a body may make no progress.
	bodyTimeout = 10 * time.Second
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
	if r.URL.Path != "/v1/snapshot" {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout)) // a closed connection fails at the read
		bounded.Body = http.MaxBytesReader(w, r.Body, MaxBodyBytes)
		return &bounded
	}
	bounded.Body = http.MaxBytesReader(w, r.Body, httpapi.MaxSnapshotBytes)
	paced := listen.PaceBody(w, &bounded, bodyTimeout, dial.MinProgress)
	paced.GiveUp()
	bounded.Body = struct {
		io.Reader
		io.Closer
	}{paced, bounded.Body}
	return &bounded
}

// bufferBody reads the body before the request is proxied. Later, a body that is too large or too slow would look like
// a failure of the other node.
func (r *Request) bufferBody() error {
	raw, err := io.ReadAll(r.Body)
	if err != nil {
		return BodyProblem(err)
	}
	r.Body = io.NopCloser(bytes.NewReader(raw))
	return nil
}

// isPrivileged reports whether only operators or members reach the route. Their lists may name every site or file.
func (r *Request) isPrivileged() bool {
	return r.right == httpapi.RightOperate || r.right == httpapi.RightMember
}

// readJSON reads the body, and applies [httpapi.BoundJSON] unless the route is privileged.
func (r *Request) readJSON(maxList int) ([]byte, error) {
	raw, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, BodyProblem(err)
	}
	if r.isPrivileged() {
		return raw, nil
	}
	return httpapi.BoundJSON(raw, maxList)
}

// Decode decodes the body as one JSON document, and rejects unknown fields and trailing data.
func (r *Request) Decode(into any) error {
	if !r.isPrivileged() {
		r.Body = http.MaxBytesReader(nil, r.Body, MaxSmallBodyBytes)
	}
	raw, err := r.readJSON(httpapi.WholeLists)
	if err != nil {
		return err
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

// DecodeLenient decodes an optional JSON body that a newer version may have extended.
func (r *Request) DecodeLenient(into any) (present bool, err error) {
	return r.DecodeShortened(into, httpapi.WholeLists)
}

// DecodeShortened is like DecodeLenient for a route that sites reach. It ignores all but the first maxList entries of
// each list.
func (r *Request) DecodeShortened(into any, maxList int) (present bool, err error) {
	raw, err := r.readJSON(maxList)
	if err != nil {
		return false, err
	}
	if len(raw) == 0 {
		return false, nil
	}
	if err := json.Unmarshal(raw, into); err != nil {
		return false, badBody("%s", describeJSONError(err))
	}
	return true, nil
}

// describeJSONError describes a JSON decoding error without Go type names.
func describeJSONError(err error) string {
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		text := fmt.Sprintf("want %s, not %s", describeGoType(wrong.Type), describeJSONValue(wrong.Value))
		if wrong.Field != "" {
			text = wrong.Field + ": " + text
		}
		return text
	}
	if wrong, ok := errors.AsType[*time.ParseError](err); ok {
		return fmt.Sprintf("invalid time %.40q: want a time like 2026-07-01T12:00:00Z", wrong.Value)
	}
	return strings.TrimPrefix(err.Error(), "json: ")
}

// describeGoType describes the expected type of a field for an error message.
func describeGoType(t reflect.Type) string {
	if t == reflect.TypeFor[time.Time]() {
		return `a time like "2026-07-01T12:00:00Z"`
	}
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

// BodyProblem converts an error from reading a body to a problem.
func BodyProblem(err error) error {
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return httpapi.Problemf(httpapi.ErrTooLarge, "the body exceeds the limit of %d bytes", large.Limit)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, httpapi.ErrTooSlow):
		return httpapi.Problemf(httpapi.ErrTooSlow, "the body made no progress for %v", bodyTimeout)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return httpapi.Problemf(httpapi.ErrShort, "the body is truncated")
	}
	return badBody("cannot read the body: %v", err)
}

// badBody returns the problem for a malformed body.
func badBody(format string, args ...any) error {
	return httpapi.Problemf(httpapi.ErrBadBody, format, args...)
}

// JobsTimeout returns how long a list of jobs may wait for other nodes.
func (r *Request) JobsTimeout() (time.Duration, error) {
	q, err := r.Query()
	if err != nil || !q.Has("timeout") {
		return httpapi.DefaultJobsTimeout, err
	}
	timeout, err := httpapi.ParseDuration(q.Get("timeout"))
	if err != nil || timeout <= 0 || timeout > httpapi.MaxJobsTimeout {
		return 0, BadQuery("timeout=%.40q: want a positive duration of at most %s", q.Get("timeout"), httpapi.MaxJobsTimeout)
	}
	return timeout, nil
}
