package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// TestLegacyWireForm pins the JSON that the Node.js programs read.
func TestLegacyWireForm(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	f.clusters = func(context.Context, uint64, time.Duration) (Clusters, error) {
		return NewClusters(fsm.Table{Index: 9, Clusters: map[fsm.ClusterName]fsm.Cluster{"C": {Name: "C", Collectors: []fsm.Collector{
			{ID: "a", Cluster: "C", Address: "10.0.0.1", Port: 10100},
			{ID: "b", Cluster: "C", Address: "10.0.0.2", Port: 10100, State: fsm.StateDraining},
		}}}}, nil), nil
	}
	n := &fakeNetwork{
		register:   func(context.Context, LegacyRegistration) (Registered, error) { return Registered{"i", 10100, 9}, nil },
		unregister: func(context.Context, string) error { return nil },
	}
	h := newNetworkAdmin(t, f, n)
	for path, want := range map[string]string{
		"/register?cluster=C&address=A":      `{"id":"i","port":10100}`,
		"/register?cluster=C&address=A&x=yz": `{"id":"i","port":10100}`,
		"/remove?id=i":                       `{"success":1}`,
		"/clusters":                          `{"C":{"a":{"address":"10.0.0.1","port":10100}}}`,
	} {
		resp := request(h, "GET", path, "localhost", nil)
		if got := mustRead(t, resp); resp.StatusCode != 200 || got != want+"\n" || resp.Header.Get("Content-Type") != "application/json" {
			t.Errorf("%s: got %d %q, want %q", path, resp.StatusCode, got, want)
		}
	}
}

// /v1/clusters lists an absent external collector, but /clusters omits it. /clusters also omits
// empty clusters, because the Node.js uploader hangs on them.
func TestLegacyTableOmitsAbsentCollectors(t *testing.T) {
	t.Parallel()
	col := func(id, cluster string) fsm.Collector {
		return fsm.Collector{ID: fsm.CollectorID(id), Cluster: fsm.ClusterName(cluster), Address: "10.0.0.1", Port: 1, External: true}
	}
	table := fsm.Table{Index: 9, Clusters: map[fsm.ClusterName]fsm.Cluster{
		"C": {Name: "C", Collectors: []fsm.Collector{col("a", "C"), col("b", "C")}},
		"D": {Name: "D", Collectors: []fsm.Collector{col("d", "D")}},
		"E": {Name: "E"},
	}}
	since := map[fsm.CollectorID]time.Time{"b": time.Unix(5, 0).UTC(), "d": time.Unix(6, 0).UTC()}
	f := newFakeNode()
	f.clusters = func(context.Context, uint64, time.Duration) (Clusters, error) {
		out := NewClusters(table, nil)
		out.MarkAbsent(since, 1)
		return out, nil
	}
	h := newNetworkAdmin(t, f, &fakeNetwork{})
	if got := mustRead(t, request(h, "GET", "/clusters", "localhost", nil)); got != `{"C":{"a":{"address":"10.0.0.1","port":1}}}`+"\n" {
		t.Errorf("legacy table: got %s", got)
	}
	text := mustRead(t, request(h, "GET", "/v1/clusters", "localhost", nil))
	var got Clusters
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		t.Fatal(err)
	}
	if again := got.Absent(); !maps.Equal(again, since) || strings.Count(text, "absent_since") != 2 || strings.Count(text, `"alive":false`) != 2 {
		t.Errorf("got absent collectors %v in %s", again, text)
	}
}

func TestLegacyRegistrations(t *testing.T) {
	t.Parallel()
	var got *LegacyRegistration
	h := newNetworkAdmin(t, newFakeNode(), &fakeNetwork{register: func(_ context.Context, o LegacyRegistration) (Registered, error) {
		got = &o
		return Registered{}, nil
	}})
	for query, want := range map[string]LegacyRegistration{
		"cluster=C&address=A":                                     {"C", "", "A", 0},
		"cluster=C&address=10.0.0.1&id=i&port=7":                  {"C", "i", "10.0.0.1", 7},
		"cluster=C&address=A&id=&port=":                           {"C", "", "A", 0},
		"cluster=C&address=undefined&id=undefined&port=undefined": {"C", "", "192.0.2.1", 0},
		"cluster=C":                 {"C", "", "192.0.2.1", 0},
		"cluster=C&address=0.0.0.0": {"C", "", "192.0.2.1", 0},
		"cluster=C&address=%3A%3A":  {"C", "", "192.0.2.1", 0},
	} {
		got = nil
		resp := request(h, "GET", "/register?"+query, "localhost", nil) // httptest's requests come from 192.0.2.1
		if resp.StatusCode != 200 || got == nil || *got != want {
			t.Errorf("%s: %d, got %+v, want %+v", query, resp.StatusCode, got, want)
		}
	}
	for query, code := range map[string]string{
		"": "bad-query", "address=A": "bad-query", "cluster=undefined&address=A": "bad-query", "cluster=a%2Fb&address=A": "bad-query",
		"cluster=C&address=a+b": "invalid", "cluster=C&address=A&id=a%20b": "bad-query", "cluster=C&address=239.0.0.1": "invalid",
		"cluster=C&address=A&port=0": "bad-query", "cluster=C&address=A&port=65536": "bad-query", "cluster=C&address=A&port=x": "bad-query",
		"cluster=C&cluster=D&address=A": "bad-query", "cluster=%zz&address=A": "bad-query", "cluster=C;address=A": "bad-query",
	} {
		got = nil
		status := 400
		if code == "invalid" {
			status = 422
		}
		wantRejection(t, query, request(h, "GET", "/register?"+query, "localhost", nil), status, code)
		if got != nil {
			t.Errorf("%s: was registered as %+v", query, got)
		}
	}
}

// Any web page can make a browser send a GET, and these two GET requests change state.
func TestLegacyChangesRejectWebPages(t *testing.T) {
	t.Parallel()
	n := &fakeNetwork{} // fails the test when called
	h := newNetworkAdmin(t, newFakeNode(), n)
	paths := []string{"/register?cluster=C&address=A", "/remove?id=i"}
	for _, path := range paths {
		for _, header := range []map[string]string{
			{"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}, {"Sec-Fetch-Site": "same-origin"},
			{"Origin": "http://evil.example"}, {"Origin": "null"}, {"Origin": "http://localhost"},
		} {
			wantRejection(t, fmt.Sprint(path, header), request(h, "GET", path, "localhost", header), 403, "cross-origin")
		}
		wantRejection(t, path, request(h, "GET", path, "evil.example", nil), 403, "forbidden-host")
	}
	n.register = func(context.Context, LegacyRegistration) (Registered, error) { return Registered{}, nil }
	n.unregister = func(context.Context, string) error { return nil }
	for _, path := range paths {
		if resp := request(h, "GET", path, "localhost", map[string]string{"Sec-Fetch-Site": "none"}); resp.StatusCode != 200 {
			t.Errorf("%s from the address bar: %d", path, resp.StatusCode)
		}
	}
}

// A Node.js collector checks only the status. A node that forwards the request reads the code, to
// learn whether there was a leader.
func TestFailedLegacyRemovalIs500(t *testing.T) {
	t.Parallel()
	n := &fakeNetwork{unregister: func(_ context.Context, id string) error {
		if id == "gone" {
			return fmt.Errorf("%w: no such collector", ErrNotFound)
		}
		return ErrNoLeader
	}}
	h := newNetworkAdmin(t, newFakeNode(), n)
	for query, code := range map[string]string{
		"id=gone": "not-found", "id=i": "no-leader", "": "not-found", "id=undefined": "not-found", "id=a/b": "not-found", "id=a&id=b": "bad-query",
	} {
		wantRejection(t, query, request(h, "GET", "/remove?"+query, "localhost", nil), 500, code)
	}
	c := newTestClient(t, h)
	if err := c.Remove(t.Context(), "i"); !errors.Is(err, ErrNoLeader) {
		t.Errorf("the client got %v, want ErrNoLeader", err)
	}
}

// TestClientLegacyMethods runs the client's legacy methods against the legacy handlers.
func TestClientLegacyMethods(t *testing.T) {
	t.Parallel()
	var got LegacyRegistration
	var removed string
	h := newNetworkAdmin(t, newFakeNode(), &fakeNetwork{
		register: func(_ context.Context, o LegacyRegistration) (Registered, error) {
			got = o
			return Registered{ID: "i", Port: 10100, Index: 9}, nil
		},
		unregister: func(_ context.Context, id string) error { removed = id; return nil },
	})
	c := newTestClient(t, h)
	for _, want := range []LegacyRegistration{{"C", "i", "10.0.0.1", 7}, {"C", "", "n1.example", 0}} {
		response, err := c.Register(t.Context(), want)
		check(t, Registered{ID: "i", Port: 10100}, response, err)
		check(t, want, got, nil)
	}
	if err := c.Remove(t.Context(), "i:1"); err != nil || removed != "i:1" {
		t.Errorf("removed %q, %v", removed, err)
	}
	clusters, err := c.LegacyClusters(t.Context())
	check(t, LegacyClusters{"cluster1": {"c1": {"127.0.0.1", 10100}}}, clusters, err)
}

// FuzzRegister checks that any accepted query yields a valid table entry and survives a round trip.
func FuzzRegister(f *testing.F) {
	for _, q := range []string{
		"cluster=C&address=10.0.0.1&id=i&port=7", "cluster=C&address=undefined", "cluster=C&address=%3A%3A1&port=00080",
		"cluster=%00&address=", "cluster=C;address=A", "cluster=C&port=+5",
	} {
		f.Add(q)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		r := httptest.NewRequest("GET", "/register", nil)
		r.URL.RawQuery = raw
		q, err := query(r)
		if err != nil {
			return
		}
		reg, err := parseLegacyRegistration(q, "[fd00::1%x]:1")
		if err != nil {
			return
		}
		wire := Clusters{Clusters: map[string]Cluster{reg.Cluster: {Collectors: []ClusterCollector{
			{ID: "c", Address: reg.Address, Port: max(reg.Port, 1), External: true},
		}}}}
		if _, err := wire.Table(); err != nil || reg.ID != "" && fsm.CheckIdent(reg.ID) != nil || reg.Port < 0 || reg.Port > 65535 {
			t.Errorf("%q: %+v, %v", raw, reg, err)
		}
		if ip, err := netip.ParseAddr(reg.Address); err == nil && (ip.IsUnspecified() || ip.IsMulticast()) {
			t.Errorf("%q: %s cannot be dialled", raw, ip)
		}
		again, err := parseLegacyRegistration(registerQuery(reg), "")
		if err != nil || again != reg {
			t.Errorf("%q: %+v came back as %+v, %v", raw, reg, again, err)
		}
	})
}

// The Node.js server returns a port as a string if it got the port from a query.
func TestClientDecodesLegacyResponses(t *testing.T) {
	t.Parallel()
	response := ""
	c := newTestClient(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, response) }))
	for body, want := range map[string]Registered{
		`{"id":"json_consumer_1","port":10100}`: {ID: "json_consumer_1", Port: 10100}, `{"id":"i","port":"10100"}`: {ID: "i", Port: 10100},
		`{"id":"i"}`: {}, `{"port":1}`: {}, `{"id":"i","port":"x"}`: {}, `{"id":"i","port":65536}`: {}, `{"id":"i","port":null}`: {},
		`{"id":"a/b","port":1}`: {}, `[]`: {}, `<html>`: {},
	} {
		response = body
		got, err := c.Register(t.Context(), LegacyRegistration{Cluster: "C", Address: "A"})
		if want.ID == "" && !errors.Is(err, ErrForeign) || want.ID != "" && (err != nil || got != want) {
			t.Errorf("register, %s: %+v, %v", body, got, err)
		}
	}
	response = `{"C":{"i":{"address":"127.0.0.1","port":"10100"},"j":{"address":"127.0.0.1","port":10101}}}`
	clusters, err := c.LegacyClusters(t.Context())
	check(t, LegacyClusters{"C": {"i": {"127.0.0.1", 10100}, "j": {"127.0.0.1", 10101}}}, clusters, err)
	response = `{"C":{"i":{"address":"127.0.0.1"}}}`
	clusters, err = c.LegacyClusters(t.Context())
	if table, out, bad := clusters.Table(); err != nil || bad != nil || len(out) != 1 || len(table.Clusters["C"].Collectors) > 0 {
		t.Errorf("a collector without a port: %v, %+v, %q, %v", err, table, out, bad)
	}
	response = `<html>`
	if err := c.Remove(t.Context(), "i"); !errors.Is(err, ErrForeign) {
		t.Errorf("remove with an HTML response: %v", err)
	}
}

// The Node.js server lists each collector that registers without an id as "undefined". It lists a
// collector that moved to another cluster in both clusters.
func TestLegacyTableDerivesCollectorIDs(t *testing.T) {
	t.Parallel()
	at := func(port int) LegacyAddress { return LegacyAddress{"10.0.0.1", port} }
	table, out, err := LegacyClusters{
		"a": {"undefined": at(1), "x": at(2)}, "b": {"undefined": at(3), "x": at(4), "no ident": at(5), "y": {"10.0.0.1", 0}},
		"bad name": {"z": at(6)}, "v6": {"undefined": {"fd00::1", 7}}, "empty": {},
	}.Table()
	if err != nil || len(out) != 2 {
		t.Fatalf("left out %q, %v", out, err)
	}
	got := map[string]int{}
	for _, cl := range table.Clusters {
		for _, c := range cl.Collectors {
			got[string(c.ID)] = c.Port
		}
	}
	want := map[string]int{"a-10.0.0.1-1": 1, "x": 2, "b-10.0.0.1-3": 3, "b-10.0.0.1-4": 4, "b-10.0.0.1-5": 5, "v6-fd00::1-7": 7}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The Node.js programs send no User-Agent and read only the body.
func TestLegacyErrorResponses(t *testing.T) {
	t.Parallel()
	n := &fakeNetwork{
		register:   func(context.Context, LegacyRegistration) (Registered, error) { return Registered{}, ErrConflict },
		unregister: func(context.Context, string) error { return ErrNoLeader },
	}
	h := newNetworkAdmin(t, newFakeNode(), n)
	for _, c := range []struct {
		path, host string
		status     int
		body       string
	}{
		{"/register?cluster=C&address=A&id=undefined&port=7", "localhost", 500, ""},
		{"/register?cluster=C&address=A&id=i&port=7", "localhost", 409, `{"id":"i","port":7}` + "\n"},
		{"/register?cluster=C&address=A&id=i&port=7", "other.example", 403, `{"id":"i","port":7}` + "\n"},
		{"/register?cluster=C&address=A&id=undefined&port=7", "other.example", 500, ""},
		{"/remove?id=i", "localhost", 500, ""},
		{"/clusters", "other.example", 403, "{}\n"},
	} {
		resp := request(h, "GET", c.path, c.host, map[string]string{"User-Agent": ""})
		if body := mustRead(t, resp); resp.StatusCode != c.status || body != c.body {
			t.Errorf("%s at %s: %d %q, want %d %q", c.path, c.host, resp.StatusCode, body, c.status, c.body)
		}
	}
}

// A Node.js collector may start before the network has a leader.
func TestLegacyRegistrationWaitsForLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		h := newNetworkAdmin(t, newFakeNode(), &fakeNetwork{register: func(context.Context, LegacyRegistration) (Registered, error) {
			if tries++; tries < 20 {
				return Registered{}, ErrNoLeader
			}
			return Registered{ID: "i", Port: 7}, nil
		}})
		resp := request(h, "GET", "/register?cluster=C&address=A&id=undefined", "localhost", map[string]string{"User-Agent": ""})
		if body := mustRead(t, resp); body != `{"id":"i","port":7}`+"\n" {
			t.Errorf("%d %q", resp.StatusCode, body)
		}
	})
}
