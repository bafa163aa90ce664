package admin

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
)

func TestOnlyKnownHostsAreServed(t *testing.T) {
	t.Parallel()
	h := newTestServer(nil)
	for host, want := range map[string]int{
		"127.0.0.1:10088": 200, "127.0.0.1": 200, "10.1.2.3:1": 200, "[::1]:10088": 200, "::1": 200,
		"localhost": 200, "LocalHost:10088": 200, "localhost.": 200, "relay.example:10088": 200, "RELAY.example.": 200,
		"evil.example": 403, "127.0.0.1.evil.example": 403, "localhost.evil.example:10088": 403, "": 403,
		"relay.example.evil": 403, "127.0.0.1:10088.evil.example": 403,
	} {
		resp := apitest.Request(h, "GET", "/v1/status", host, nil)
		if resp.StatusCode != want {
			t.Errorf("Host %q: got %d, want %d", host, resp.StatusCode, want)
		}
		if body := apitest.MustRead(t, resp); want == 403 && (!strings.Contains(body, `"code":"forbidden-host"`) || !strings.Contains(body, "http_names")) {
			t.Errorf("Host %q: the response lacks the code or the setting http_names: %s", host, body)
		}
	}
}

// Load balancers and orchestrators use host names that the node does not know.
func TestProbesSkipHostCheck(t *testing.T) {
	t.Parallel()
	h := newTestServer(nil)
	for call, want := range map[string]int{
		"GET /healthz": 200, "HEAD /healthz": 200, "POST /readyz": 403, "GET /healthz/": 403, "GET /metrics": 403,
	} {
		method, path, _ := strings.Cut(call, " ")
		if resp := apitest.Request(h, method, path, "relay.svc.cluster.local", nil); resp.StatusCode != want {
			t.Errorf("%s: got %d, want %d", call, resp.StatusCode, want)
		}
	}
}

func TestCrossOriginChangesAreRejected(t *testing.T) {
	t.Parallel()
	calls, path := 0, "/v1/leave"
	h := newTestServer(leaving(func(*Request) error { calls++; return nil }))
	for _, header := range []map[string]string{
		{"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}, {"Origin": "http://evil.example"}, {"Origin": "null"},
	} {
		resp := apitest.Request(h, "POST", path, "localhost:10088", header)
		if body := apitest.MustRead(t, resp); resp.StatusCode != 403 || !strings.Contains(body, `"code":"cross-origin"`) {
			t.Errorf("%v: got %d %s", header, resp.StatusCode, body)
		}
	}
	if calls != 0 {
		t.Fatalf("%d changes were made", calls)
	}
	for _, header := range []map[string]string{nil, {"Sec-Fetch-Site": "same-origin"}, {"Origin": "http://localhost:10088"}} {
		if resp := apitest.Request(h, "POST", path, "localhost:10088", header); resp.StatusCode != 204 {
			t.Errorf("%v: got %d, want 204", header, resp.StatusCode)
		}
	}
}

// A node trusts forwarded requests, so only members may send them.
func TestThreatOnlyMembersForwardRequests(t *testing.T) {
	t.Parallel()
	h := New(Config{Authorize: func(_ *http.Request, right httpapi.Right, _ string) error {
		if right == httpapi.RightMember {
			return httpapi.ErrForbidden
		}
		return nil
	}})
	apitest.WantRejection(t, "with the right to operate", apitest.RequestWithBody(h, "POST", "/v1/leave", "", map[string]string{"Relay-Forwarded": "id"}), 403, "forbidden")
}

// Each route checks the expected right, and responds 403 if the caller lacks it.
func TestThreatEachRouteChecksItsRight(t *testing.T) {
	t.Parallel()
	special := map[string]httpapi.Right{
		"GET /healthz": httpapi.RightNone, "GET /readyz": httpapi.RightNone, "GET /v1/ca": httpapi.RightNone, "GET /v1/internal/settings": httpapi.RightMember,
		"GET /v1/tokens": httpapi.RightOperate, "POST /v1/login-links": httpapi.RightRead, "POST /v1/internal/tokens": httpapi.RightMember,
		"GET /v1/clusters": httpapi.RightFollow, "GET /v1/clusters/{name}": httpapi.RightFollow, "GET /clusters": httpapi.RightFollow,
		"GET /v1/tunnel": httpapi.RightFollow, "GET /v1/tunnel/{address}": httpapi.RightFollow, "GET /v1/tunnels": httpapi.RightRead, "GET /v1/reach/{address}": httpapi.RightFollow,
		"POST /v1/internal/devices":   httpapi.RightMember,
		"POST /v1/internal/approvals": httpapi.RightMember, "GET /v1/internal/notified": httpapi.RightMember,
		"POST /v1/certificate": httpapi.RightFollow, "POST /v1/watch": httpapi.RightFollow, "POST /v1/sites/{site}/leave": httpapi.RightFollow, "POST /v1/internal/sites": httpapi.RightMember, "POST /v1/internal/grants": httpapi.RightMember,
		"PUT /v1/clusters/{name}/collectors/{id}": httpapi.RightCollect, "DELETE /v1/clusters/{name}/collectors/{id}": httpapi.RightCollect,
		"GET /v1/clusters/{name}/inheritance": httpapi.RightCollect,
		"POST /v1/sites/{site}/drain":         httpapi.RightFollow,
		"GET /v1/sites/{site}/first":          httpapi.RightFollow,
		"GET /register":                       httpapi.RightLegacy, "GET /remove": httpapi.RightLegacy, "POST /v1/internal/bootstrap-check": httpapi.RightMember,
		"POST /v1/internal/generation": httpapi.RightMember,
	}
	var checked httpapi.Right
	cluster := ""
	h := New(Config{Authorize: func(_ *http.Request, right httpapi.Right, of string) error {
		checked, cluster = right, of
		return httpapi.ErrForbidden
	}})
	for _, r := range Routes() {
		method, template, _ := strings.Cut(r.Pattern(), " ")
		want, ok := special[r.Pattern()]
		if !ok && method == http.MethodGet {
			want = httpapi.RightRead
		} else if !ok {
			want = httpapi.RightOperate
		}
		path := strings.NewReplacer("{name}", "orders", "{id}", "c1", "{node}", "n1").Replace(template)
		checked, cluster = "", ""
		resp := apitest.Request(h, method, path, "localhost", nil)
		if checked != want || (resp.StatusCode == http.StatusForbidden) != (want != httpapi.RightNone) {
			t.Errorf("%s %s needs %q, want %q; got status %d without the right", method, template, checked, want, resp.StatusCode)
		}
		if strings.Contains(template, "{name}") && cluster != "orders" {
			t.Errorf("%s %s checks the right for cluster %q, want orders", method, template, cluster)
		}
	}
}

// The page and all its assets need the read right. WWW-Authenticate makes a browser prompt for the
// token.
func TestThePageNeedsAToken(t *testing.T) {
	t.Parallel()
	h := New(Config{Page: http.NotFoundHandler(), Authorize: func(*http.Request, httpapi.Right, string) error { return httpapi.ErrNoToken }})
	for _, path := range []string{"/", "/page/page.js", "/page/network.json"} {
		r := apitest.Request(h, http.MethodGet, "https://localhost"+path, "localhost", nil)
		if r.StatusCode != http.StatusUnauthorized || !strings.HasPrefix(r.Header.Get("WWW-Authenticate"), "Basic ") {
			t.Errorf("%s: %d %v", path, r.StatusCode, r.Header)
		}
	}
}

// A reload empties a member's token cache. Its client nodes then repeat their polls with the whole token.
func TestUnknownShortTokenIsNotLogged(t *testing.T) {
	t.Parallel()
	for token, want := range map[string]bool{"~short": false, "whole": true} {
		var log strings.Builder
		h := New(Config{
			Logger:    slog.New(slog.NewTextHandler(&log, nil)),
			Authorize: func(*http.Request, httpapi.Right, string) error { return httpapi.ErrNoToken },
		})
		r := httptest.NewRequest(http.MethodPost, "http://localhost/v1/watch", nil)
		r.Header.Set("Authorization", "Bearer "+token)
		h.ServeHTTP(httptest.NewRecorder(), r)
		if got := strings.Contains(log.String(), "token rejected"); got != want {
			t.Errorf("%s: logged %q", token, log.String())
		}
	}
}

// A mistyped parameter must not change anything.
func TestChangesRejectUnknownParameters(t *testing.T) {
	t.Parallel()
	for _, r := range Routes() {
		method, path, _ := strings.Cut(strings.NewReplacer("{", "", "}", "").Replace(r.Pattern()), " ")
		if method == http.MethodGet {
			continue
		}
		h := newTestServer(Handlers{r.Pattern(): func(http.ResponseWriter, *Request) error { return errors.New("the handler ran") }})
		for _, query := range []string{"?unod=true", "?dry_run", "?undo=false&force=false&x=", "?%zz"} {
			if p := apitest.WantRejection(t, method+" "+path+query, apitest.RequestWithBody(h, method, path+query, "{}", nil), 400, "bad-query"); p.Detail == "" {
				t.Error("the problem has no detail")
			}
		}
	}
	// Read requests ignore unknown parameters, because a browser or a proxy may add some.
	if resp := apitest.Request(newTestServer(nil), "GET", "/v1/status?_=17", "localhost", nil); resp.StatusCode != 200 {
		t.Errorf("got %d", resp.StatusCode)
	}
}

// A token, a certificate or a link would outlive the session.
func TestThreatSessionObtainsNoCredentials(t *testing.T) {
	t.Parallel()
	for _, r := range Routes() {
		if r.AllowsSession() && regexp.MustCompile(`token|certificate|login|snapshot|internal`).MatchString(r.Request) {
			t.Errorf("a session may use %s", r.Request)
		}
	}
}

func TestUploadIsReferredToTheInboxes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		request    string
		rejection  error
		status     int
		isReferred bool
	}{
		{"PUT /order.json", nil, 404, true},
		{"POST /", nil, 405, true},
		{"PUT /order.json", httpapi.ErrNoToken, 401, true},
		{"PATCH /order.json", httpapi.Problemf(httpapi.ErrForbidden, "the token may only send"), 403, true},
		{"GET /order.json", nil, 404, false},
		{"POST /v1/newer-route", nil, 404, false},
	} {
		h := New(Config{Authorize: func(*http.Request, httpapi.Right, string) error { return c.rejection }})
		method, path, _ := strings.Cut(c.request, " ")
		resp := apitest.Request(h, method, path, "localhost", nil)
		body := apitest.MustRead(t, resp)
		if resp.StatusCode != c.status || strings.Contains(body, "bucket-relay collectors") != c.isReferred {
			t.Errorf("%s: got %d %s, want %+v", c.request, resp.StatusCode, body, c)
		}
	}
}
