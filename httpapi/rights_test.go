package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// newRestrictedAdmin returns an admin API whose caller is the client node "me", with a token for
// collecting in cluster a.
func newRestrictedAdmin(t *testing.T, n *fakeNetwork) http.Handler {
	n.t = t
	n.confirm = func(context.Context) error { return nil }
	table := Clusters{Index: 7, Clusters: map[string]Cluster{
		"a": {Mode: "all", Collectors: []ClusterCollector{
			{ID: "mine", Node: "me", State: "active", External: true}, {ID: "theirs", Node: "them", State: "active", External: true},
			{ID: "members", Node: "me", State: "active"},
		}},
		"b": {Mode: "all", Collectors: []ClusterCollector{{ID: "hidden", Node: "them", State: "active"}}},
	}}
	node := newFakeNode()
	node.clusters = func(context.Context, uint64, time.Duration) (Clusters, error) { return table, nil }
	return NewAdmin(AdminConfig{Node: node, Network: n, Authorize: func(_ *http.Request, right Right, of string) error {
		allowed := []string{"follow", "follow a", "collect a", "node me"}
		if !slices.Contains(allowed, strings.TrimSpace(string(right)+" "+of)) {
			return ErrForbidden
		}
		return nil
	}})
}

func TestThreatTokenSeesOnlyItsClusters(t *testing.T) {
	t.Parallel()
	h := newRestrictedAdmin(t, &fakeNetwork{})
	for _, path := range []string{"/v1/clusters", "/v1/clusters?index=1&wait=1s", "/v1/clusters?consistent", "/clusters"} {
		if body := mustRead(t, request(h, "GET", path, "localhost", nil)); !strings.Contains(body, "mine") || strings.Contains(body, "hidden") {
			t.Errorf("%s: %s", path, body)
		}
	}
	wantRejection(t, "another cluster", request(h, "GET", "/v1/clusters/b", "localhost", nil), 403, "forbidden")
}

// A token expires during a long poll. The response must be an error, because an empty table would
// leave the caller's files without a destination.
func TestThreatTokenExpiredDuringPollGetsNoTable(t *testing.T) {
	t.Parallel()
	node, expired := newFakeNode(), false
	node.clusters = func(context.Context, uint64, time.Duration) (Clusters, error) {
		expired = true
		return Clusters{Index: 7, Clusters: map[string]Cluster{"a": {}}}, nil
	}
	h := NewAdmin(AdminConfig{Node: node, Authorize: func(*http.Request, Right, string) error {
		if expired {
			return ErrNoToken
		}
		return nil
	}})
	for _, path := range []string{"/v1/clusters?index=1&wait=1s", "/clusters"} {
		expired = false
		wantRejection(t, path, request(h, "GET", path, "localhost", nil), 401, "no-token")
	}
}

// A node trusts forwarded requests, so only members may send them.
func TestThreatOnlyMembersForwardRequests(t *testing.T) {
	t.Parallel()
	h := NewAdmin(AdminConfig{Node: newFakeNode(), Network: &fakeNetwork{t: t}, Authorize: func(_ *http.Request, right Right, _ string) error {
		if right == RightMember {
			return ErrForbidden
		}
		return nil
	}})
	wantRejection(t, "with the right to operate", requestWithBody(h, "POST", "/v1/leave", "", map[string]string{"Relay-Forwarded": "id"}), 403, "forbidden")
}

func TestThreatClientNodeChangesOnlyItsOwnCollectors(t *testing.T) {
	t.Parallel()
	var done []string
	h := newRestrictedAdmin(t, &fakeNetwork{
		put: func(_ context.Context, _, id string, _ Registration) (Registered, error) {
			done = append(done, "put "+id)
			return Registered{ID: id}, nil
		},
		del: func(_ context.Context, _, id string) error {
			done = append(done, "delete "+id)
			return nil
		},
	})
	statusOf := func(method, path, body string) int {
		r := httptest.NewRequest(method, path, strings.NewReader(body))
		r.Host = "localhost"
		r.Header.Set("User-Agent", "test")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Code
	}
	for _, c := range []struct {
		method, id, node, more string
		want                   int
	}{
		{"PUT", "mine", "me", `,"external":true,"heartbeat":"1s"`, 200},
		{"PUT", "mine", "them", `,"external":true,"heartbeat":"1s"`, 403},
		{"PUT", "mine", "", `,"external":true,"heartbeat":"1s"`, 403},
		{"PUT", "mine", "me", "", 403}, // as a member
		{"DELETE", "mine", "", "", 204},
		{"DELETE", "theirs", "", "", 403},
		{"DELETE", "members", "", "", 403},
		{"DELETE", "hidden", "", "", 404},
	} {
		body := ""
		if c.method == "PUT" {
			body = `{"node":"` + c.node + `","address":"10.0.0.1","port":1` + c.more + "}"
		}
		if got := statusOf(c.method, "/v1/clusters/a/collectors/"+c.id, body); got != c.want {
			t.Errorf("%s %s of node %q%s: %d, want %d", c.method, c.id, c.node, c.more, got, c.want)
		}
	}
	if want := []string{"put mine", "delete mine"}; !slices.Equal(done, want) {
		t.Errorf("done %q, want %q", done, want)
	}
}

// Each route checks the expected right, and responds 403 if the caller lacks it.
func TestThreatEachRouteChecksItsRight(t *testing.T) {
	t.Parallel()
	special := map[string]Right{
		"GET /healthz": RightNone, "GET /readyz": RightNone, "GET /v1/ca": RightNone,
		"GET /v1/tokens": RightOperate, "POST /v1/login-links": RightRead, "POST /v1/internal/tokens": RightMember,
		"GET /v1/clusters": RightFollow, "GET /v1/clusters/{name}": RightFollow, "GET /clusters": RightFollow,
		"GET /v1/tunnel": RightFollow, "GET /v1/tunnel/{address}": RightFollow, "GET /v1/tunnels": RightRead, "GET /v1/reach/{address}": RightFollow,
		"POST /v1/certificate": RightFollow, "POST /v1/watch": RightFollow, "POST /v1/sites/{site}/leave": RightFollow, "POST /v1/internal/sites": RightMember,
		"PUT /v1/clusters/{name}/collectors/{id}": RightCollect, "DELETE /v1/clusters/{name}/collectors/{id}": RightCollect,
		"GET /register": RightLegacy, "GET /remove": RightLegacy, "POST /v1/internal/bootstrap-check": RightMember,
	}
	var checked Right
	cluster := ""
	a := &admin{cfg: AdminConfig{Node: newFakeNode(), Registry: prometheus.NewRegistry()}}
	h := NewAdmin(AdminConfig{Node: newFakeNode(), Network: &fakeNetwork{}, Authorize: func(_ *http.Request, right Right, of string) error {
		checked, cluster = right, of
		return ErrForbidden
	}})
	for _, r := range a.routes() {
		r.path, _, _ = strings.Cut(r.path, "?")
		want, ok := special[r.method+" "+r.path]
		if !ok && r.method == http.MethodGet {
			want = RightRead
		} else if !ok {
			want = RightOperate
		}
		path := strings.NewReplacer("{name}", "orders", "{id}", "c1", "{node}", "n1").Replace(r.path)
		checked, cluster = "", ""
		resp := request(h, r.method, path, "localhost", nil)
		if checked != want || (resp.StatusCode == http.StatusForbidden) != (want != RightNone) {
			t.Errorf("%s %s needs %q, want %q; got status %d without the right", r.method, r.path, checked, want, resp.StatusCode)
		}
		if strings.Contains(r.path, "{name}") && cluster != "orders" {
			t.Errorf("%s %s checks the right for cluster %q, want orders", r.method, r.path, cluster)
		}
	}
}
