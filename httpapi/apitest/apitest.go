// Package apitest sends requests to the handlers of the admin API in tests, and validates each response
// against the OpenAPI document.
//
// Subpackage wiretest has the validation, and sends raw requests to any HTTP server.
package apitest

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// Request sends a request with the given Host to a handler, and validates the response against
// openapi.yaml.
func Request(h http.Handler, method, target, host string, header map[string]string) *http.Response {
	r := httptest.NewRequest(method, target, nil)
	r.Host = host
	r.Header.Set("User-Agent", "test") // a request without one counts as a legacy request
	for k, v := range header {
		r.Header.Set(k, v)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	mustMatchOpenAPI(r, w)
	return w.Result()
}

// RequestWithBody is like Request, with a body and the Host localhost.
func RequestWithBody(h http.Handler, method, target, body string, header map[string]string) *http.Response {
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	r.Host = "localhost"
	for k, v := range header {
		r.Header.Set(k, v)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	mustMatchOpenAPI(r, w)
	return w.Result()
}

// Send sends the request "METHOD /path body". It returns the problem code, which is empty on
// success, and the response body.
func Send(t *testing.T, h http.Handler, call string) (code, response string) {
	t.Helper()
	parts := append(strings.SplitN(call, " ", 3), "")
	response = MustRead(t, RequestWithBody(h, parts[0], parts[1], parts[2], nil))
	var p httpapi.Problem
	_ = json.Unmarshal([]byte(response), &p) // a success has no code
	return p.Code, response
}

// MustRead returns the body of a response.
func MustRead(t *testing.T, resp *http.Response) string {
	t.Helper()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// WantRejection checks the status and code of an error response, and returns its problem document.
func WantRejection(t *testing.T, what string, resp *http.Response, status int, code string) httpapi.Problem {
	t.Helper()
	var p httpapi.Problem
	body := MustRead(t, resp)
	if err := json.Unmarshal([]byte(body), &p); err != nil {
		t.Errorf("%s: %d %q: %v", what, resp.StatusCode, body, err)
		return p
	}
	if resp.StatusCode != status || p.Code != code {
		t.Errorf("%s: got %d %s (%s), want %d %s", what, resp.StatusCode, p.Code, p.Detail, status, code)
	}
	return p
}

var timeField = regexp.MustCompile(`"time":"[0-9TZ:.-]{20,30}"`)

// WithoutTime replaces the node's time in a JSON document with "now".
func WithoutTime(document string) string { return timeField.ReplaceAllString(document, `"time":"now"`) }

// NewClient serves h until the test ends and returns a client for it. In [simnet.Test], both use the
// simulated network.
func NewClient(t *testing.T, h http.Handler) *httpapi.Client {
	t.Helper()
	srv := simnet.Serve(t, Validate(t, h))
	c, err := httpapi.NewClientWith(httpapi.Access{From: simnet.Machine(t)}, srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// Check fails the test if err is not nil, or if got differs from want.
func Check[T any](t *testing.T, want, got T, err error) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("(-want +got):\n%s%v", diff, err)
	}
}

// document is openapi.yaml without the paths of a collector's port.
var document = sync.OnceValue(func() *wiretest.API {
	api, err := wiretest.ParseAPI([]byte(httpapi.OpenAPI), false)
	if err != nil {
		panic(err)
	}
	return api
})

// matchOpenAPI validates a response against openapi.yaml. It skips compressed and legacy responses,
// and responses that do not come from an admin server.
func matchOpenAPI(r *http.Request, status int, h http.Header, body []byte) error {
	isLegacy := r.UserAgent() == "" && slices.Contains([]string{"/register", "/remove", "/clusters"}, r.URL.Path)
	if h.Get("Content-Security-Policy") == "" || h.Get("Content-Encoding") != "" || isLegacy {
		return nil
	}
	return document().CheckResponse(r.Method, r.URL.EscapedPath(), status, h, body)
}

// mustMatchOpenAPI panics if a recorded response does not match openapi.yaml.
func mustMatchOpenAPI(r *http.Request, w *httptest.ResponseRecorder) {
	if err := matchOpenAPI(r, w.Code, w.Header(), w.Body.Bytes()); err != nil {
		panic(err)
	}
}

// Validate wraps h so that the test fails if a response does not match openapi.yaml.
func Validate(t *testing.T, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen := &recordingWriter{ResponseWriter: w, status: http.StatusOK}
		h.ServeHTTP(seen, r)
		if err := matchOpenAPI(r, seen.status, w.Header(), seen.body.Bytes()); err != nil {
			t.Error(err)
		}
	})
}

// recordingWriter keeps a copy of the response that it writes.
type recordingWriter struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

func (s *recordingWriter) Unwrap() http.ResponseWriter { return s.ResponseWriter }

func (s *recordingWriter) WriteHeader(status int) {
	s.status = status
	s.ResponseWriter.WriteHeader(status)
}

func (s *recordingWriter) Write(b []byte) (int, error) {
	s.body.Write(b)
	return s.ResponseWriter.Write(b)
}
