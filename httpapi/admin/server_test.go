package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
)

// newTestServer returns a server with the given handlers and a status route.
func newTestServer(handlers Handlers) http.Handler {
	status := func(w http.ResponseWriter, _ *Request) error {
		return WriteJSON(w, httpapi.Status{Role: httpapi.RoleStatic})
	}
	return New(Config{Hosts: []string{"relay.example"}}, Handlers{"GET /v1/status": status}, handlers)
}

// leaving returns a handler for POST /v1/leave that responds with the result of f.
func leaving(f func(*Request) error) Handlers {
	return Handlers{"POST /v1/leave": func(w http.ResponseWriter, r *Request) error {
		if err := f(r); err != nil {
			return err
		}
		return Changed(w, r, "node left", "n2")
	}}
}

func newTextLogger(w io.Writer) *slog.Logger { return slog.New(slog.NewTextHandler(w, nil)) }

func TestHandlerNeedsExactlyOneRoute(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"GET /v1/unlisted", "POST /v1/status", "GET /v1/status"} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("the handler for %s was accepted", pattern)
				}
			}()
			newTestServer(Handlers{pattern: healthz})
		}()
	}
}

func TestInternalErrorIsLoggedButNotSent(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	h := New(Config{Logger: newTextLogger(&log)}, leaving(func(*Request) error { return errors.New("secret /srv/path") }))
	p := apitest.WantRejection(t, "a bug", apitest.Request(h, "POST", "/v1/leave", "localhost", nil), 500, "internal")
	if p.Detail != "" || !strings.Contains(log.String(), "secret") || p.RequestID == "" || !strings.Contains(log.String(), p.RequestID) {
		t.Errorf("got %+v and the log %q", p, log.String())
	}
}

func TestChangesAreLogged(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	apitest.Request(New(Config{Logger: newTextLogger(&log)}, leaving(func(*Request) error { return nil })), "POST", "/v1/leave", "localhost", nil)
	if !strings.Contains(log.String(), `msg="network changed by request" peer=192.0.2.1:1234 change="node left" name=n2`) {
		t.Errorf("log: %s", log.String())
	}
}

// The response to a change has the index of the first table that includes it, even if the request
// was forwarded to the leader.
func TestChangesReturnTheIndex(t *testing.T) {
	t.Parallel()
	leader := apitest.NewClient(t, newTestServer(leaving(func(r *Request) error { httpapi.TellIndex(r.Context(), 42); return nil })))
	follower := newTestServer(leaving(func(r *Request) error { return leader.Leave(r.Context()) }))
	if resp := apitest.Request(follower, "POST", "/v1/leave", "localhost", nil); resp.StatusCode != 204 || resp.Header.Get(httpapi.HeaderIndex) != "42" {
		t.Errorf("got %d %v", resp.StatusCode, resp.Header)
	}
}

func TestGetChangesNothing(t *testing.T) {
	t.Parallel()
	h := newTestServer(nil)
	for _, path := range []string{"/v1/dead/x/retry", "/v1/dead/x", "/v1/leave", "/v1/leader/transfer", "/v1/sites/x"} {
		resp := apitest.Request(h, "GET", path, "localhost", nil)
		if body := apitest.MustRead(t, resp); resp.StatusCode != 405 || resp.Header.Get("Allow") == "" || !strings.Contains(body, `"code":"method"`) {
			t.Errorf("GET %s: got %d, Allow %q, %s", path, resp.StatusCode, resp.Header.Get("Allow"), body)
		}
	}
}

func TestResponsesHaveSecurityHeaders(t *testing.T) {
	t.Parallel()
	h := newTestServer(nil)
	for path, host := range map[string]string{"/v1/status": "localhost", "/nothing": "localhost", "/metrics": "localhost", "/": "evil.example"} {
		resp := apitest.Request(h, "GET", path, host, nil)
		for key, want := range map[string]string{
			"X-Content-Type-Options": "nosniff", "Cache-Control": "no-store",
			"Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'",
		} {
			if got := resp.Header.Get(key); got != want {
				t.Errorf("%s: %s is %q, want %q", path, key, got, want)
			}
		}
	}
}

func TestStaticNetworkRejectsNetworkRoutes(t *testing.T) {
	t.Parallel()
	h := newTestServer(nil)
	for _, call := range []string{
		"GET /v1/members", "DELETE /v1/members/n1", "GET /v1/health",
		"PUT /v1/clusters/c", "DELETE /v1/clusters/c",
		"PUT /v1/clusters/c/collectors/i", "DELETE /v1/clusters/c/collectors/i", "POST /v1/clusters/c/collectors/i/drain",
		"GET /v1/snapshot", "PUT /v1/snapshot", "POST /v1/leader/transfer", "POST /v1/leave",
		"POST /v1/internal/bootstrap-check", "GET /register?cluster=c&address=h", "GET /remove?id=i",
	} {
		method, path, _ := strings.Cut(call, " ")
		resp := apitest.Request(h, method, path, "localhost", nil)
		var p httpapi.Problem
		if err := json.Unmarshal([]byte(apitest.MustRead(t, resp)), &p); err != nil {
			t.Fatal(err)
		}
		if resp.StatusCode != 501 || p.Code != "static-network" || !strings.Contains(p.Detail, "static network") {
			t.Errorf("%s: got %d %+v", call, resp.StatusCode, p)
		}
	}
}

func TestNotFound(t *testing.T) {
	t.Parallel()
	h := newTestServer(nil)
	for _, call := range []string{
		"GET /", "GET /v1", "GET /v1/nothing", "GET /v1/activity", "GET /registers",
	} {
		method, path, _ := strings.Cut(call, " ")
		resp := apitest.Request(h, method, path, "localhost", nil)
		if body := apitest.MustRead(t, resp); resp.StatusCode != 404 || !strings.Contains(body, `"code":"not-found"`) {
			t.Errorf("%s: got %d %s", call, resp.StatusCode, body)
		}
	}
}

func TestOpenAPIIsServed(t *testing.T) {
	t.Parallel()
	resp := apitest.Request(newTestServer(nil), http.MethodGet, "/v1/openapi.yaml", "localhost", nil)
	if body := apitest.MustRead(t, resp); resp.StatusCode != 200 || !strings.HasPrefix(body, "openapi: 3.0.3\n") {
		t.Errorf("%d %.40s", resp.StatusCode, body)
	}
}

// TestNetworkErrorCodes pins the status and code of each sentinel, in the server and in the client.
func TestNetworkErrorCodes(t *testing.T) {
	t.Parallel()
	var refuse error
	n := leaving(func(*Request) error { return refuse })
	c := apitest.NewClient(t, newTestServer(n))
	for _, tc := range []struct {
		err    error
		status int
		code   string
		retry  time.Duration
	}{
		{httpapi.ErrNoLeader, 503, "no-leader", time.Second},
		{httpapi.ErrNoQuorum, 503, "no-quorum", time.Second},
		{httpapi.ErrNotInNetwork, 503, "not-in-network", time.Second},
		{httpapi.ErrConflict, 409, "conflict", 0},
		{httpapi.ErrInvalid, 422, "invalid", 0},
		{httpapi.ErrNoPort, 409, "no-port", 0},
		{httpapi.ErrQuorumRisk, 409, "quorum-risk", 0},
		{httpapi.ErrWrongNetwork, 409, "wrong-network", 0},
		{httpapi.ErrBadSnapshot, 422, "bad-snapshot", 0},
		{httpapi.ErrClientOnly, 501, "client-only", 0},
		{httpapi.ErrStaticNetwork, 501, "static-network", 0},
		{httpapi.ErrNotFound, 404, "not-found", 0},
	} {
		refuse = fmt.Errorf("%w: forming: 1 of 3", tc.err)
		err := c.Leave(t.Context())
		p, ok := errors.AsType[*httpapi.Problem](err)
		if !ok || p.Status != tc.status || p.Code != tc.code || p.RetryAfter != tc.retry || !errors.Is(err, tc.err) ||
			!strings.Contains(p.Detail, "forming: 1 of 3") {
			t.Errorf("%v: got %v %+v", tc.err, err, p)
		}
	}
}

func TestForwardedRequestsAreDetected(t *testing.T) {
	t.Parallel()
	var forwarded bool
	var id string
	n := leaving(func(r *Request) error {
		forwarded, id = httpapi.Forwarded(r.Context()), httpapi.RequestID(r.Context())
		return nil
	})
	h := newTestServer(n)
	c := apitest.NewClient(t, h)
	if err := c.Leave(t.Context()); err != nil || forwarded || id != "" {
		t.Errorf("direct request: forwarded %t, id %q, %v", forwarded, id, err)
	}
	if err := c.Leave(httpapi.Forward(t.Context(), "req-1")); err != nil || !forwarded || id != "req-1" {
		t.Errorf("forwarded request: forwarded %t, id %q, %v", forwarded, id, err)
	}
	for _, bad := range []string{"", "a b", strings.Repeat("x", 65), "-", "a,b"} {
		apitest.WantRejection(t, "id "+bad, apitest.RequestWithBody(h, "POST", "/v1/leave", "", map[string]string{"Relay-Forwarded": bad}), 400, "bad-header")
	}
}

func TestClientReportsStaticNetwork(t *testing.T) {
	t.Parallel()
	c := apitest.NewClient(t, newTestServer(nil))
	ctx := t.Context()
	calls := map[string]func() error{
		"members": func() error { _, err := c.Members(ctx); return err },
		"health":  func() error { _, err := c.Health(ctx); return err },
		"set":     func() error { return c.SetCluster(ctx, "c", httpapi.ClusterSpec{Mode: "all"}) },
		"drain":   func() error { return c.DrainIn(ctx, "c", "c1", true) },
		"leave":   func() error { return c.Leave(ctx) },
		"remove":  func() error { return c.RemoveMember(ctx, "n1") },
		"save":    func() error { return c.SaveSnapshot(ctx, io.Discard) },
		"restore": func() error { return c.RestoreSnapshot(ctx, strings.NewReader("x"), false) },
	}
	for name, call := range calls {
		err := call()
		p, ok := errors.AsType[*httpapi.Problem](err)
		if !errors.Is(err, httpapi.ErrStaticNetwork) || !ok || p.Status != 501 || !strings.Contains(err.Error(), "static network") {
			t.Errorf("%s: got %v, want ErrStaticNetwork with an explanation", name, err)
		}
	}
}
