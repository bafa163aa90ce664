package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// A mistyped parameter must not change anything. The fakes fail the test if they are called.
func TestChangesRejectUnknownParameters(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	h := newNetworkAdmin(t, f, &fakeNetwork{})
	fill := strings.NewReplacer("{name}", "cluster1", "{id}", "c1", "{node}", "n1")
	a := &admin{cfg: AdminConfig{Node: f, Network: &fakeNetwork{}}}
	changes := 0
	for _, r := range a.routes() {
		if r.method == "GET" {
			continue
		}
		changes++
		path, _, _ := strings.Cut(fill.Replace(r.path), "?")
		for _, query := range []string{"?unod=true", "?dry_run", "?undo=false&force=false&x=", "?%zz"} {
			resp := requestWithBody(h, r.method, path+query, "{}", nil)
			if strings.HasPrefix(path, "/v1/tokens") || strings.HasSuffix(path, "/tokens") {
				continue // this node has no token routes
			}
			if p := wantRejection(t, r.method+" "+path+query, resp, 400, "bad-query"); p.Detail == "" {
				t.Error("the problem has no detail")
			}
		}
	}
	if changes < 15 {
		t.Errorf("only %d routes change something", changes)
	}
	// Read requests ignore unknown parameters, because a browser or a proxy may add some.
	for _, path := range []string{"/v1/status?_=17", "/v1/clusters?pretty", "/readyz?x=1", "/clusters?t=5"} {
		if resp := request(newTestAdmin(newFakeNode()), "GET", path, "localhost", nil); resp.StatusCode != 200 {
			t.Errorf("%s: %d", path, resp.StatusCode)
		}
	}
}

func TestPutAcceptsTheResultOfGet(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	table := NewClusters(fsm.Table{Index: 7, Clusters: map[fsm.ClusterName]fsm.Cluster{
		"c": {Name: "c", Mode: fsm.ModeOne, FailoverAfter: 30 * time.Second, Collectors: []fsm.Collector{
			{ID: "absent", Cluster: "c", Address: "h", Port: 1, External: true},
			{ID: "drains", Cluster: "c", Node: "id1", Address: "127.0.0.1", Port: 2, State: fsm.StateDraining},
		}},
	}}, nil)
	table.MarkAbsent(map[fsm.CollectorID]time.Time{"absent": noon}, 1)
	f.clusters = func(context.Context, uint64, time.Duration) (Clusters, error) { return table, nil }
	var got string
	h := newNetworkAdmin(t, f, &fakeNetwork{
		putCluster: func(_ context.Context, name string, spec ClusterSpec) error {
			got = fmt.Sprintf("%s %+v", name, spec)
			return nil
		},
		put: func(_ context.Context, cluster, id string, reg Registration) (Registered, error) {
			got = fmt.Sprintf("%s/%s %s %s:%d %s", cluster, id, reg.Node, reg.Address, reg.Port, reg.Heartbeat)
			return Registered{ID: id, Port: reg.Port}, nil
		},
	})
	document := mustRead(t, request(h, "GET", "/v1/clusters/c", "localhost", nil))
	var c Cluster
	if err := json.Unmarshal([]byte(document), &c); err != nil {
		t.Fatal(err)
	}
	put := func(path, body, want string) {
		t.Helper()
		got = ""
		resp := requestWithBody(h, "PUT", path, body, nil)
		if response := mustRead(t, resp); resp.StatusCode/100 != 2 || got != want {
			t.Errorf("%s %s: %d %s, the network got %q, want %q", path, body, resp.StatusCode, response, got, want)
		}
	}
	put("/v1/clusters/c", document, "c {Mode:one Key: FailoverAfter:30s}")
	table.Clusters["c"].Collectors[0].AbsentSince = time.Time{} // a heartbeat arrived after the GET
	put("/v1/clusters/c", document, "c {Mode:one Key: FailoverAfter:30s}")
	for i, want := range []string{"c/absent  h:1 24h0m0s", "c/drains id1 127.0.0.1:2 "} {
		one, _ := json.Marshal(c.Collectors[i])
		put("/v1/clusters/c/collectors/"+c.Collectors[i].ID, string(one), want)
	}
	// A read-only field that differs from the table is rejected, not ignored.
	for path, body := range map[string]string{
		"/v1/clusters/c?":                  `{"mode":"one","collectors":[]}`,
		"/v1/clusters/c":                   strings.Replace(document, `"port":2`, `"port":3`, 1),
		"/v1/clusters/new":                 document,
		"/v1/clusters/c/collectors/drains": `{"id":"drains","node":"id1","address":"127.0.0.1","state":"active"}`,
		"/v1/clusters/c/collectors/c9":     `{"id":"drains","node":"id1","address":"127.0.0.1"}`,
	} {
		got = ""
		if wantRejection(t, path+" "+body, requestWithBody(h, "PUT", path, body, nil), 409, "conflict"); got != "" {
			t.Errorf("the network got %s", got)
		}
	}
}

// The response to a change has the index of the first table that includes it, even if the request
// was forwarded to the leader.
func TestChangesReturnTheIndex(t *testing.T) {
	t.Parallel()
	setIndex42 := func(ctx context.Context) error { TellIndex(ctx, 42); return nil }
	leader := newTestClient(t, newNetworkAdmin(t, newFakeNode(), &fakeNetwork{
		putCluster: func(ctx context.Context, _ string, _ ClusterSpec) error { return setIndex42(ctx) },
		delCluster: func(ctx context.Context, _ string) error { return setIndex42(ctx) },
		del:        func(ctx context.Context, _, _ string) error { return setIndex42(ctx) },
		drain:      func(ctx context.Context, _, _ string, _ bool) error { return setIndex42(ctx) },
		remove:     func(ctx context.Context, _ string) error { return setIndex42(ctx) },
		put: func(ctx context.Context, _, id string, _ Registration) (Registered, error) {
			return Registered{ID: id, Port: 1}, setIndex42(ctx)
		},
	}))
	h := newNetworkAdmin(t, newFakeNode(), &fakeNetwork{
		putCluster: leader.SetCluster, delCluster: leader.DeleteCluster, del: leader.DeleteCollector, drain: leader.DrainIn, remove: leader.RemoveMember,
		put: leader.PutCollector,
	})
	for _, call := range []string{
		"PUT /v1/clusters/c", "DELETE /v1/clusters/c", "PUT /v1/clusters/c/collectors/i", "DELETE /v1/clusters/c/collectors/i",
		"POST /v1/clusters/c/collectors/i/drain", "DELETE /v1/members/n2",
	} {
		method, path, _ := strings.Cut(call, " ")
		body := "{}"
		if strings.HasSuffix(call, "PUT /v1/clusters/c/collectors/i") {
			body = `{"node":"id1","address":"h"}`
		}
		resp := requestWithBody(h, method, path, body, nil)
		if got := resp.Header.Get("Relay-Index"); resp.StatusCode/100 != 2 || got != "42" {
			t.Errorf("%s: %d, Relay-Index %q: %s", call, resp.StatusCode, got, mustRead(t, resp))
		}
	}
}

func TestProblemDetailsOmitRepetitionAndGoTypes(t *testing.T) {
	t.Parallel()
	h := newNetworkAdmin(t, newFakeNode(), &fakeNetwork{
		delCluster: func(context.Context, string) error {
			return fmt.Errorf("%w: %w: there is none", ErrNotFound, ErrNotFound)
		},
	})
	if p := wantRejection(t, "repeated sentinel", requestWithBody(h, "DELETE", "/v1/clusters/c", "", nil), 404, "not-found"); p.Detail != "there is none" {
		t.Errorf("detail %q", p.Detail)
	}
	if body := mustRead(t, requestWithBody(h, "POST", "/v1/queues/drop", `{"queue":"x"}`, nil)); !strings.Contains(body, "want <cluster>@<collector>") {
		t.Errorf("the detail is HTML-escaped or missing: %s", body)
	}
	const col = "PUT /v1/clusters/c/collectors/i "
	for call, want := range map[string]string{
		col + `{"port":"1"}`:                                  "port: want a whole number, not a string",
		col + `{"port":1.5}`:                                  "port: want a whole number, not 1.5",
		col + `{"port":99999999999999999999}`:                 "port: want a whole number, not 99999999999999999999",
		col + `{"external":1}`:                                "external: want true or false, not a number",
		col + `{"node":{}}`:                                   "node: want a string, not an object",
		col + `{"skip_ports":["x"]}`:                          "skip_ports: want a whole number, not a string",
		col + `{"skip_ports":true}`:                           "skip_ports: want a list, not true or false",
		col + `[]`:                                            "want an object, not a list",
		"PUT /v1/clusters/c " + `{"mode":7}`:                  "mode: want a string, not a number",
		"PUT /v1/clusters/c " + `{"collectors":{}}`:           "collectors: want a list, not an object",
		"POST /v1/dead/retry " + `{"before":"noon"}`:          `invalid time "noon": want a time like 2026-07-01T12:00:00Z`,
		"POST /v1/dead/retry " + `{"before":12}`:              "want a time like 2026-07-01T12:00:00Z, in quotes",
		"POST /v1/queues/drop " + `{"queue":"c@","before":1}`: "want a time like 2026-07-01T12:00:00Z, in quotes",
	} {
		parts := strings.SplitN(call, " ", 3)
		if p := wantRejection(t, call, requestWithBody(h, parts[0], parts[1], parts[2], nil), 400, "bad-body"); p.Detail != want {
			t.Errorf("%s: %q, want %q", call, p.Detail, want)
		}
	}
}
