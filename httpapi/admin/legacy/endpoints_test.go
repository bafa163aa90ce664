package legacy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
)

// fakeNetwork is a Network with one function for each method.
type fakeNetwork struct {
	clusters   func() httpapi.Clusters
	register   func(context.Context, httpapi.LegacyRegistration) (httpapi.Registered, error)
	unregister func(context.Context, string) error
}

func (f *fakeNetwork) Clusters() httpapi.Clusters {
	return f.clusters()
}

func (f *fakeNetwork) Register(ctx context.Context, reg httpapi.LegacyRegistration) (httpapi.Registered, error) {
	return f.register(ctx, reg)
}

func (f *fakeNetwork) Unregister(ctx context.Context, id string) error { return f.unregister(ctx, id) }

func newAdmin(n *fakeNetwork) http.Handler {
	return admin.New(admin.Config{Reject: Reject}, Handlers(n, false))
}

func twoClusters() httpapi.Clusters {
	return httpapi.Clusters{Clusters: map[string]httpapi.Cluster{
		"a": {Collectors: []httpapi.ClusterCollector{{ID: "mine", Address: "h", Port: 1}}},
		"b": {Collectors: []httpapi.ClusterCollector{{ID: "hidden", Address: "h", Port: 2}}},
	}}
}

// After a token has expired, an empty table would leave the caller's files without a destination.
func TestThreatTokenSeesOnlyItsClusters(t *testing.T) {
	t.Parallel()
	for denial, want := range map[error]string{httpapi.ErrForbidden: `{"a":{"mine":{"address":"h","port":1}}}`, httpapi.ErrNoToken: `"code":"no-token"`} {
		h := admin.New(admin.Config{Authorize: func(_ *http.Request, _ httpapi.Right, cluster string) error {
			if cluster == "" || cluster == "a" {
				return nil
			}
			return denial
		}}, Handlers(&fakeNetwork{clusters: twoClusters}, true))
		if got := apitest.MustRead(t, apitest.Request(h, "GET", "/clusters", "localhost", nil)); !strings.Contains(got, want) {
			t.Errorf("%v: got %s", denial, got)
		}
	}
}

// TestLegacyWireForm pins the JSON that the Node.js programs read.
func TestLegacyWireForm(t *testing.T) {
	t.Parallel()
	clusters := func() httpapi.Clusters {
		return httpapi.NewClusters(fsm.Table{Index: 9, Clusters: map[fsm.ClusterName]fsm.Cluster{"C": {Name: "C", Collectors: []fsm.Collector{
			{ID: "a", Cluster: "C", Address: "10.0.0.1", Port: 10100},
			{ID: "b", Cluster: "C", Address: "10.0.0.2", Port: 10100, State: fsm.StateDraining},
		}}}}, nil)
	}
	n := &fakeNetwork{
		clusters: clusters,
		register: func(context.Context, httpapi.LegacyRegistration) (httpapi.Registered, error) {
			return httpapi.Registered{ID: "i", Port: 10100, Index: 9}, nil
		},
		unregister: func(context.Context, string) error { return nil },
	}
	h := newAdmin(n)
	for path, want := range map[string]string{
		"/register?cluster=C&address=A":      `{"id":"i","port":10100}`,
		"/register?cluster=C&address=A&x=yz": `{"id":"i","port":10100}`,
		"/remove?id=i":                       `{"success":1}`,
		"/clusters":                          `{"C":{"a":{"address":"10.0.0.1","port":10100}}}`,
	} {
		resp := apitest.Request(h, "GET", path, "localhost", nil)
		if got := apitest.MustRead(t, resp); resp.StatusCode != 200 || got != want+"\n" || resp.Header.Get("Content-Type") != "application/json" {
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
	clusters := func() httpapi.Clusters {
		out := httpapi.NewClusters(table, nil)
		out.MarkAbsent(since, 1)
		return out
	}
	h := newAdmin(&fakeNetwork{clusters: clusters})
	if got := apitest.MustRead(t, apitest.Request(h, "GET", "/clusters", "localhost", nil)); got != `{"C":{"a":{"address":"10.0.0.1","port":1}}}`+"\n" {
		t.Errorf("legacy table: got %s", got)
	}
	listed := clusters()
	raw, _ := json.Marshal(listed) // an error fails the decoding below
	text := string(raw)
	var got httpapi.Clusters
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		t.Fatal(err)
	}
	if again := got.Absent(); !maps.Equal(again, since) || strings.Count(text, "absent_since") != 2 || strings.Count(text, `"alive":false`) != 2 {
		t.Errorf("got absent collectors %v in %s", again, text)
	}
}

func TestLegacyRegistrations(t *testing.T) {
	t.Parallel()
	var got *httpapi.LegacyRegistration
	h := newAdmin(&fakeNetwork{register: func(_ context.Context, o httpapi.LegacyRegistration) (httpapi.Registered, error) {
		got = &o
		return httpapi.Registered{}, nil
	}})
	for query, want := range map[string]httpapi.LegacyRegistration{
		"cluster=C&address=A":                                     {Cluster: "C", Address: "A"},
		"cluster=C&address=10.0.0.1&id=i&port=7":                  {Cluster: "C", ID: "i", Address: "10.0.0.1", Port: 7},
		"cluster=C&address=A&id=&port=":                           {Cluster: "C", Address: "A"},
		"cluster=C&address=undefined&id=undefined&port=undefined": {Cluster: "C", Address: "192.0.2.1"},
		"cluster=C":                 {Cluster: "C", Address: "192.0.2.1"},
		"cluster=C&address=0.0.0.0": {Cluster: "C", Address: "192.0.2.1"},
		"cluster=C&address=%3A%3A":  {Cluster: "C", Address: "192.0.2.1"},
	} {
		got = nil
		resp := apitest.Request(h, "GET", "/register?"+query, "localhost", nil) // httptest's requests come from 192.0.2.1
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
		apitest.WantRejection(t, query, apitest.Request(h, "GET", "/register?"+query, "localhost", nil), status, code)
		if got != nil {
			t.Errorf("%s: was registered as %+v", query, got)
		}
	}
}

// Any web page can make a browser send a GET, and these two GET requests change state.
func TestLegacyChangesRejectWebPages(t *testing.T) {
	t.Parallel()
	n := &fakeNetwork{} // panics when called
	h := newAdmin(n)
	paths := []string{"/register?cluster=C&address=A", "/remove?id=i"}
	for _, path := range paths {
		for _, header := range []map[string]string{
			{"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}, {"Sec-Fetch-Site": "same-origin"},
			{"Origin": "http://evil.example"}, {"Origin": "null"}, {"Origin": "http://localhost"},
		} {
			apitest.WantRejection(t, fmt.Sprint(path, header), apitest.Request(h, "GET", path, "localhost", header), 403, "cross-origin")
		}
		apitest.WantRejection(t, path, apitest.Request(h, "GET", path, "evil.example", nil), 403, "forbidden-host")
	}
	n.register = func(context.Context, httpapi.LegacyRegistration) (httpapi.Registered, error) {
		return httpapi.Registered{}, nil
	}
	n.unregister = func(context.Context, string) error { return nil }
	for _, path := range paths {
		if resp := apitest.Request(h, "GET", path, "localhost", map[string]string{"Sec-Fetch-Site": "none"}); resp.StatusCode != 200 {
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
			return fmt.Errorf("%w: no such collector", httpapi.ErrNotFound)
		}
		return httpapi.ErrNoLeader
	}}
	h := newAdmin(n)
	for query, code := range map[string]string{
		"id=gone": "not-found", "id=i": "no-leader", "": "not-found", "id=undefined": "not-found", "id=a/b": "not-found", "id=a&id=b": "bad-query",
	} {
		apitest.WantRejection(t, query, apitest.Request(h, "GET", "/remove?"+query, "localhost", nil), 500, code)
	}
	c := apitest.NewClient(t, h)
	if err := c.Remove(t.Context(), "i"); !errors.Is(err, httpapi.ErrNoLeader) {
		t.Errorf("the client got %v, want ErrNoLeader", err)
	}
}

// TestClientLegacyMethods runs the client's legacy methods against the legacy handlers.
func TestClientLegacyMethods(t *testing.T) {
	t.Parallel()
	var got httpapi.LegacyRegistration
	var removed string
	h := newAdmin(&fakeNetwork{
		register: func(_ context.Context, o httpapi.LegacyRegistration) (httpapi.Registered, error) {
			got = o
			return httpapi.Registered{ID: "i", Port: 10100, Index: 9}, nil
		},
		unregister: func(_ context.Context, id string) error { removed = id; return nil },
		clusters:   twoClusters,
	})
	c := apitest.NewClient(t, h)
	for _, want := range []httpapi.LegacyRegistration{{Cluster: "C", ID: "i", Address: "10.0.0.1", Port: 7}, {Cluster: "C", Address: "n1.example"}} {
		response, err := c.Register(t.Context(), want)
		apitest.Check(t, httpapi.Registered{ID: "i", Port: 10100}, response, err)
		apitest.Check(t, want, got, nil)
	}
	if err := c.Remove(t.Context(), "i:1"); err != nil || removed != "i:1" {
		t.Errorf("removed %q, %v", removed, err)
	}
	clusters, err := c.LegacyClusters(t.Context())
	apitest.Check(t, httpapi.LegacyClusters{"a": {"mine": {Address: "h", Port: 1}}, "b": {"hidden": {Address: "h", Port: 2}}}, clusters, err)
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
		q, err := (&admin.Request{Request: r}).Query()
		if err != nil {
			return
		}
		reg, err := parseRegistration(q, "[fd00::1%x]:1")
		if err != nil {
			return
		}
		wire := httpapi.Clusters{Clusters: map[string]httpapi.Cluster{reg.Cluster: {Collectors: []httpapi.ClusterCollector{
			{ID: "c", Address: reg.Address, Port: max(reg.Port, 1), External: true},
		}}}}
		if _, err := wire.Table(); err != nil || reg.ID != "" && fsm.CheckIdent(reg.ID) != nil || reg.Port < 0 || reg.Port > 65535 {
			t.Errorf("%q: %+v, %v", raw, reg, err)
		}
		if ip, err := netip.ParseAddr(reg.Address); err == nil && (ip.IsUnspecified() || ip.IsMulticast()) {
			t.Errorf("%q: %s cannot be dialled", raw, ip)
		}
		again, err := parseRegistration(url.Values{"cluster": {reg.Cluster}, "id": {reg.ID}, "address": {reg.Address}, "port": q["port"]}, "")
		if err != nil || again != reg {
			t.Errorf("%q: %+v came back as %+v, %v", raw, reg, again, err)
		}
	})
}

// The Node.js programs send no User-Agent and read only the body.
func TestLegacyErrorResponses(t *testing.T) {
	t.Parallel()
	n := &fakeNetwork{
		register: func(context.Context, httpapi.LegacyRegistration) (httpapi.Registered, error) {
			return httpapi.Registered{}, httpapi.ErrConflict
		},
		unregister: func(context.Context, string) error { return httpapi.ErrNoLeader },
	}
	h := newAdmin(n)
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
		resp := apitest.Request(h, "GET", c.path, c.host, map[string]string{"User-Agent": ""})
		if body := apitest.MustRead(t, resp); resp.StatusCode != c.status || body != c.body {
			t.Errorf("%s at %s: %d %q, want %d %q", c.path, c.host, resp.StatusCode, body, c.status, c.body)
		}
	}
}

// A Node.js collector may start before the network has a leader.
func TestLegacyRegistrationWaitsForLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		h := newAdmin(&fakeNetwork{register: func(context.Context, httpapi.LegacyRegistration) (httpapi.Registered, error) {
			if tries++; tries < 20 {
				return httpapi.Registered{}, httpapi.ErrNoLeader
			}
			return httpapi.Registered{ID: "i", Port: 7}, nil
		}})
		resp := apitest.Request(h, "GET", "/register?cluster=C&address=A&id=undefined", "localhost", map[string]string{"User-Agent": ""})
		if body := apitest.MustRead(t, resp); body != `{"id":"i","port":7}`+"\n" {
			t.Errorf("%d %q", resp.StatusCode, body)
		}
	})
}
