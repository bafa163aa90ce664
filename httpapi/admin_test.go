package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestAdminWireForm pins the JSON that other programs rely on.
func TestAdminWireForm(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	f.spools = Spools{Spools: []Spool{{
		Name: "/out", Kind: KindOutbox, Path: "/out", Queued: 3, InFlight: 1, Dead: 2, OldestS: 4.5,
		Targets: []Target{{Collector: "c1", Queued: 3, State: TargetBackoff, Reason: "connection refused"}},
	}}}
	f.dead = DeadList{Dead: []DeadFile{{
		ID: testID, Spool: "/out", Name: "a.json", Size: 5, Code: "too-large", Reason: "more than 4 bytes",
		At: time.Date(2026, 7, 1, 0, 0, 0, 0, time.UTC),
	}}}
	h := newTestAdmin(f)
	cases := map[string]string{
		"/healthz": "ok",
		"/readyz":  "ready",
		"/v1/status": `{"version":"v1","node_id":"id","name":"n1","network_id":"","role":"static","leader":"","index":7,` +
			`"ready":true,"reason":"","uptime_s":1.5,"insecure":false}`,
		"/v1/spools": `{"spools":[{"name":"/out","kind":"outbox","path":"/out","queued":3,"in_flight":1,"dead":2,"oldest_s":4.5,` +
			`"targets":[{"collector":"c1","queued":3,"in_flight":0,"oldest_s":0,"state":"backoff","reason":"connection refused"}]}]}`,
		"/v1/clusters": `{"index":7,"clusters":{"cluster1":{"mode":"all","collectors":[` +
			`{"id":"c1","node":"","address":"127.0.0.1","port":10100,"state":"active","alive":true}]},` +
			`"keyed":{"mode":"key","key":"^(\\d+)-","failover_after":"30s","collectors":[]}}}`,
		"/v1/clusters/keyed": `{"mode":"key","key":"^(\\d+)-","failover_after":"30s","collectors":[]}`,
		"/v1/dead": `{"dead":[{"id":"` + testID + `","spool":"/out","name":"a.json","size":5,"code":"too-large",` +
			`"reason":"more than 4 bytes","at":"2026-07-01T00:00:00Z"}],"total":1,"time":"now"}`,
	}
	for path, want := range cases {
		resp := request(h, "GET", path, "127.0.0.1:10088", nil)
		if got := withoutTime(mustRead(t, resp)); resp.StatusCode != 200 || got != want+"\n" {
			t.Errorf("%s: got %d\n%swant\n%s", path, resp.StatusCode, got, want)
		}
		if strings.HasPrefix(path, "/v1/clusters") && resp.Header.Get("Relay-Index") != "7" {
			t.Errorf("%s: Relay-Index %q", path, resp.Header.Get("Relay-Index"))
		}
	}
}

func TestReloadReportsChangesOrErrors(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	server := httptest.NewServer(newTestAdmin(f))
	defer server.Close()
	client, err := NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	if got := mustRead(t, request(newTestAdmin(f), "POST", "/v1/reload", "localhost", nil)); got != `{"changed":[],"restart":[]}`+"\n" {
		t.Errorf("reload without changes: got %s", got)
	}
	f.reloaded = Reloaded{Changed: []string{"log_level"}, Restart: []string{"http"}}
	if got, err := client.Reload(t.Context()); err != nil || !reflect.DeepEqual(got, f.reloaded) {
		t.Errorf("got %+v, %v", got, err)
	}
	f.notReloaded = Mistaken(slices.Repeat([]string{"relay.yaml:1:1: no such key; remove it"}, 102)...)
	_, err = client.Reload(t.Context())
	p, ok := errors.AsType[*Problem](err)
	if !ok || !errors.Is(err, ErrInvalid) || len(p.Mistakes) != 101 || p.Mistakes[0] != "relay.yaml:1:1: no such key; remove it" || !strings.HasPrefix(p.Mistakes[100], "and 2 more") {
		t.Errorf("mistakes: %v, %+v", err, p)
	}
}

func TestEmptyListsAreNotNull(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	f.clusters = func(context.Context, uint64, time.Duration) (Clusters, error) { return Clusters{}, nil }
	h := newTestAdmin(f)
	for path, want := range map[string]string{
		"/v1/spools": `{"spools":[]}`, "/v1/dead": `{"dead":[],"time":"now"}`, "/v1/clusters": `{"index":0,"clusters":{}}`,
	} {
		if got := withoutTime(mustRead(t, request(h, "GET", path, "localhost", nil))); got != want+"\n" {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
	f.spools = Spools{Spools: []Spool{{Kind: KindInbox}}}
	if got := mustRead(t, request(h, "GET", "/v1/spools", "localhost", nil)); !strings.Contains(got, `"targets":[]`) {
		t.Errorf("got %s", got)
	}
}

func TestReadyzGivesTheReason(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	f.status.Ready, f.status.Reason = false, "inbox of json_consumer_1 is being reopened"
	resp := request(newTestAdmin(f), "GET", "/readyz", "localhost", nil)
	if got := mustRead(t, resp); resp.StatusCode != 503 || got != f.status.Reason+"\n" {
		t.Errorf("got %d %q, want 503 and the reason", resp.StatusCode, got)
	}
	if resp := request(newTestAdmin(f), "GET", "/healthz", "localhost", nil); resp.StatusCode != 200 {
		t.Errorf("/healthz: got %d, want 200 although the node is not ready", resp.StatusCode)
	}
}

func TestThreatReadyzHidesNamesWithoutToken(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	f.status = Status{Reason: "inbox /srv/in of n2 is full"}
	for err, want := range map[error]string{nil: "of n2", ErrNoToken: "not ready"} {
		h := NewAdmin(AdminConfig{Node: f, Authorize: func(*http.Request, Right, string) error { return err }})
		resp := request(h, "GET", "/readyz", "localhost", nil)
		body := mustRead(t, resp)
		if resp.StatusCode != http.StatusServiceUnavailable || !strings.Contains(body, want) || err != nil && strings.Contains(body, "n2") {
			t.Errorf("Authorize returns %v: got %d %s", err, resp.StatusCode, body)
		}
	}
}

func TestReadyzNoleaderIgnoresMissingLeader(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ blocked, path, want string }{
		{"", "/readyz", "503 no leader"},
		{"", "/readyz?noleader", "200 ready"},
		{"", "/readyz?noleader=true", "200 ready"},
		{"inbox c1: full", "/readyz?noleader", "503 inbox c1: full"},
	} {
		f := newFakeNode()
		f.status.Ready, f.status.Reason, f.blocked = false, "no leader", c.blocked
		resp := request(newTestAdmin(f), "GET", c.path, "relay.svc.cluster.local", nil)
		if got := fmt.Sprintf("%d %s", resp.StatusCode, mustRead(t, resp)); got != c.want+"\n" {
			t.Errorf("%s, blocked by %q: got %q, want %q", c.path, c.blocked, got, c.want)
		}
	}
}

func TestOnlyKnownHostsAreServed(t *testing.T) {
	t.Parallel()
	h := newTestAdmin(newFakeNode())
	for host, want := range map[string]int{
		"127.0.0.1:10088": 200, "127.0.0.1": 200, "10.1.2.3:1": 200, "[::1]:10088": 200, "::1": 200,
		"localhost": 200, "LocalHost:10088": 200, "localhost.": 200, "relay.example:10088": 200, "RELAY.example.": 200,
		"evil.example": 403, "127.0.0.1.evil.example": 403, "localhost.evil.example:10088": 403, "": 403,
		"relay.example.evil": 403, "127.0.0.1:10088.evil.example": 403,
	} {
		resp := request(h, "GET", "/v1/status", host, nil)
		if resp.StatusCode != want {
			t.Errorf("Host %q: got %d, want %d", host, resp.StatusCode, want)
		}
		if body := mustRead(t, resp); want == 403 && (!strings.Contains(body, `"code":"forbidden-host"`) || !strings.Contains(body, "http_names")) {
			t.Errorf("Host %q: the response lacks the code or the setting http_names: %s", host, body)
		}
	}
}

// Load balancers and orchestrators use host names that the node does not know.
func TestProbesSkipHostCheck(t *testing.T) {
	t.Parallel()
	h := newTestAdmin(newFakeNode())
	for call, want := range map[string]int{
		"GET /healthz": 200, "HEAD /healthz": 200, "GET /readyz": 200, "POST /readyz": 403, "GET /healthz/": 403, "GET /metrics": 403,
	} {
		method, path, _ := strings.Cut(call, " ")
		if resp := request(h, method, path, "relay.svc.cluster.local", nil); resp.StatusCode != want {
			t.Errorf("%s: got %d, want %d", call, resp.StatusCode, want)
		}
	}
}

func TestCrossOriginChangesAreRejected(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	calls := 0
	f.retry = func(string) error { calls++; return nil }
	h := newTestAdmin(f)
	path := "/v1/dead/" + testID + "/retry"
	for _, header := range []map[string]string{
		{"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}, {"Origin": "http://evil.example"}, {"Origin": "null"},
	} {
		resp := request(h, "POST", path, "localhost:10088", header)
		if body := mustRead(t, resp); resp.StatusCode != 403 || !strings.Contains(body, `"code":"cross-origin"`) {
			t.Errorf("%v: got %d %s", header, resp.StatusCode, body)
		}
	}
	if calls != 0 {
		t.Fatalf("%d changes were made", calls)
	}
	for _, header := range []map[string]string{nil, {"Sec-Fetch-Site": "same-origin"}, {"Origin": "http://localhost:10088"}} {
		if resp := request(h, "POST", path, "localhost:10088", header); resp.StatusCode != 204 {
			t.Errorf("%v: got %d, want 204", header, resp.StatusCode)
		}
	}
}

func TestGetChangesNothing(t *testing.T) {
	t.Parallel()
	h := newTestAdmin(newFakeNode()) // any change would return 500
	for _, path := range []string{"/v1/dead/x/retry", "/v1/dead/x", "/v1/leave", "/v1/leader/transfer", "/v1/members/x"} {
		resp := request(h, "GET", path, "localhost", nil)
		if body := mustRead(t, resp); resp.StatusCode != 405 || resp.Header.Get("Allow") == "" || !strings.Contains(body, `"code":"method"`) {
			t.Errorf("GET %s: got %d, Allow %q, %s", path, resp.StatusCode, resp.Header.Get("Allow"), body)
		}
	}
}

func TestResponsesHaveSecurityHeaders(t *testing.T) {
	t.Parallel()
	h := newTestAdmin(newFakeNode())
	for path, host := range map[string]string{"/v1/status": "localhost", "/nothing": "localhost", "/metrics": "localhost", "/": "evil.example"} {
		resp := request(h, "GET", path, host, nil)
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
	h := newTestAdmin(newFakeNode())
	for _, call := range []string{
		"GET /v1/members", "DELETE /v1/members/n1", "GET /v1/health",
		"PUT /v1/clusters/c", "DELETE /v1/clusters/c",
		"PUT /v1/clusters/c/collectors/i", "DELETE /v1/clusters/c/collectors/i", "POST /v1/clusters/c/collectors/i/drain",
		"GET /v1/snapshot", "PUT /v1/snapshot", "POST /v1/leader/transfer", "POST /v1/leave",
		"POST /v1/internal/bootstrap-check", "GET /register?cluster=c&address=h", "GET /remove?id=i",
	} {
		method, path, _ := strings.Cut(call, " ")
		resp := request(h, method, path, "localhost", nil)
		var p Problem
		if err := json.Unmarshal([]byte(mustRead(t, resp)), &p); err != nil {
			t.Fatal(err)
		}
		if resp.StatusCode != 501 || p.Code != "static-network" || !strings.Contains(p.Detail, "static network") {
			t.Errorf("%s: got %d %+v", call, resp.StatusCode, p)
		}
	}
}

func TestNotFound(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	gone := func(string) error { return fmt.Errorf("unknown id: %w", ErrNotFound) }
	f.retry, f.remove = gone, gone
	h := newTestAdmin(f)
	for _, call := range []string{
		"GET /", "GET /v1", "GET /v1/nothing", "GET /v1/clusters/unknown", "DELETE /v1/dead/x", "POST /v1/dead/x/retry", "GET /registers",
	} {
		method, path, _ := strings.Cut(call, " ")
		resp := request(h, method, path, "localhost", nil)
		if body := mustRead(t, resp); resp.StatusCode != 404 || !strings.Contains(body, `"code":"not-found"`) {
			t.Errorf("%s: got %d %s", call, resp.StatusCode, body)
		}
	}
}

func TestInternalErrorIsLoggedButNotSent(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	f.retry = func(string) error { return errors.New("secret /srv/path") }
	var log strings.Builder
	h := NewAdmin(AdminConfig{Node: f, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	resp := request(h, "POST", "/v1/dead/x/retry", "localhost", nil)
	var p Problem
	body := mustRead(t, resp)
	if err := json.Unmarshal([]byte(body), &p); err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != 500 || strings.Contains(body, "secret") {
		t.Errorf("got %d %s", resp.StatusCode, body)
	}
	if !strings.Contains(log.String(), "secret") || p.RequestID == "" || !strings.Contains(log.String(), p.RequestID) {
		t.Errorf("log %q lacks the cause or the request id %q", log.String(), p.RequestID)
	}
}
