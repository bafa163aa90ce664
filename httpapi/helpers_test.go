package httpapi

import (
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const testID = "3f0c8a52-0a1b-4c3d-8e4f-5a6b7c8d9e0f.00c0ffee00c0ffee.2a"

func newTextLogger(w io.Writer) *slog.Logger { return slog.New(slog.NewTextHandler(w, nil)) }

// serve runs srv on ln until the test ends.
func serve(t *testing.T, srv *http.Server, ln net.Listener) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	}()
	t.Cleanup(func() {
		if err := srv.Close(); err != nil {
			t.Error(err)
		}
		<-done
	})
}

// wantProblem is like wantRejection, for a body that has already been read.
func wantProblem(t testing.TB, status int, body []byte, wantStatus int, wantCode string) Problem {
	t.Helper()
	var p Problem
	if err := json.Unmarshal(body, &p); err != nil {
		t.Fatalf("no problem document: %v: %s", err, body)
	}
	if status != wantStatus || p.Status != wantStatus || p.Code != wantCode {
		t.Errorf("got status %d with problem %d %s, want %d %s: %s", status, p.Status, p.Code, wantStatus, wantCode, body)
	}
	return p
}

// zeros is an endless source of zero bytes.
type zeros struct{}

func (zeros) Read(p []byte) (int, error)            { clear(p); return len(p), nil }
func (zeros) ReadAt(p []byte, _ int64) (int, error) { clear(p); return len(p), nil }

// request sends a request with the given Host to a handler, and validates the response against
// openapi.yaml.
func request(h http.Handler, method, target, host string, header map[string]string) *http.Response {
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

func mustRead(t *testing.T, resp *http.Response) string {
	t.Helper()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

var timeField = regexp.MustCompile(`"time":"[0-9TZ:.-]{20,30}"`)

// withoutTime replaces the node's time in a JSON document with "now".
func withoutTime(document string) string { return timeField.ReplaceAllString(document, `"time":"now"`) }

// requestWithBody is like request, with a body and the Host localhost.
func requestWithBody(h http.Handler, method, target, body string, header map[string]string) *http.Response {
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

// wantRejection checks the status and code of an error response, and returns its problem document.
func wantRejection(t *testing.T, what string, resp *http.Response, status int, code string) Problem {
	t.Helper()
	var p Problem
	body := mustRead(t, resp)
	if err := json.Unmarshal([]byte(body), &p); err != nil {
		t.Errorf("%s: %d %q: %v", what, resp.StatusCode, body, err)
		return p
	}
	if resp.StatusCode != status || p.Code != code {
		t.Errorf("%s: got %d %s (%s), want %d %s", what, resp.StatusCode, p.Code, p.Detail, status, code)
	}
	return p
}

// sendLine sends the request "METHOD /path body". It returns the problem code, which is empty on
// success, and the response body.
func sendLine(t *testing.T, h http.Handler, call string) (code, response string) {
	t.Helper()
	parts := append(strings.SplitN(call, " ", 3), "")
	response = mustRead(t, requestWithBody(h, parts[0], parts[1], parts[2], nil))
	var p Problem
	_ = json.Unmarshal([]byte(response), &p) // a success has no code
	return p.Code, response
}

// newTestClient serves h until the test ends and returns a client for it.
func newTestClient(t *testing.T, h http.Handler) *Client {
	t.Helper()
	srv := httptest.NewServer(validateResponses(t, h))
	t.Cleanup(srv.Close)
	c, err := NewClient(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func check[T any](t *testing.T, want, got T, err error) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("(-want +got):\n%s%v", diff, err)
	}
}

func second[T any](_ T, err error) error { return err }
