package page

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func get(t *testing.T, h http.Handler, path string, into any) *http.Response {
	t.Helper()
	rec := httptest.NewRecorder()
	h.ServeHTTP(rec, httptest.NewRequest(http.MethodGet, path, nil))
	if into != nil {
		if err := json.Unmarshal(rec.Body.Bytes(), into); err != nil {
			t.Fatalf("%s: %v: %s", path, err, rec.Body)
		}
	}
	return rec.Result()
}

func assetNames(t *testing.T) []string {
	t.Helper()
	names, err := fs.Glob(static, "static/*")
	if err != nil || len(names) == 0 {
		t.Fatalf("files %v (%v)", names, err)
	}
	return names
}

// viewOf returns the view of a network. query is the query string of the request.
func viewOf(t *testing.T, s *fakeNetwork, query string) (v View) {
	t.Helper()
	get(t, New(Config{Network: s}), "/page/network.json?"+query, &v)
	return v
}

func TestEachFileIsServedWithThePolicy(t *testing.T) {
	t.Parallel()
	h := New(Config{Network: newHealthyNetwork()})
	for _, name := range assetNames(t) {
		name = path.Base(name)
		typ := contentTypes[path.Ext(name)]
		r := get(t, h, "/page/"+name, nil)
		if r.StatusCode != 200 || typ == "" || r.Header.Get("Content-Type") != typ || r.Header.Get("Content-Security-Policy") != policy {
			t.Errorf("%s: %d %v", name, r.StatusCode, r.Header)
		}
	}
	for path, status := range map[string]int{"/": 200, "/page/static": 404, "/page/..%2fhandler.go": 404, "/page/": 404, "/page/rows.json?list=x": 404} {
		if r := get(t, h, path, nil); r.StatusCode != status {
			t.Errorf("%s: %d, want %d", path, r.StatusCode, status)
		}
	}
}

// The Content-Security-Policy forbids inline scripts and styles, so the assets must not use them.
// The scripts must not parse text as HTML either.
func TestAssetsHaveNoInlineCode(t *testing.T) {
	t.Parallel()
	if strings.Contains(policy, "unsafe") || strings.Contains(policy, "*") {
		t.Errorf("policy: %s", policy)
	}
	bad := regexp.MustCompile(`<style|style=|\son[a-z]+="|<script>|javascript:|innerHTML|outerHTML|insertAdjacentHTML|document\.write|https?://[^w]|//cdn`)
	for _, name := range assetNames(t) {
		raw, err := static.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if found := bad.Find(raw); found != nil {
			t.Errorf("%s has %q", name, found)
		}
	}
}

// Regardless of the number of viewers, the nodes are queried once in two seconds.
func TestViewersShareASurvey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newStuckNetwork()
		h := New(Config{Network: s})
		for range 5 {
			get(t, h, "/page/network.json", nil)
			get(t, h, "/page/rows.json?list=nodes", nil)
		}
		if s.surveys != 1 {
			t.Errorf("got %d surveys, want 1", s.surveys)
		}
		<-time.After(defaultCacheTime)
		if get(t, h, "/page/network.json", nil); s.surveys != 2 {
			t.Errorf("got %d surveys after the cache expired, want 2", s.surveys)
		}
	})
}

// The size of a response does not depend on the number of sites, and no site is queried for it.
func TestResponsesStaySmallWithManySites(t *testing.T) {
	t.Parallel()
	s := newFleetNetwork(3000)
	h := New(Config{Network: s, CacheTime: time.Hour})
	for _, path := range []string{"network.json", "network.json?filter=truck", "sites.json?from=99999", "rows.json?list=clusters", "rows.json?list=directories", "rows.json?list=spools&of=site17"} {
		var body json.RawMessage
		if get(t, h, "/page/"+path, &body); len(body) > 32<<10 {
			t.Errorf("%s: %d bytes", path, len(body))
		}
	}
	if queried := s.queriedSites(); len(queried) > 0 {
		t.Errorf("sites were queried: %v", queried)
	}
}

func TestFailedSiteQueryNamesTheCause(t *testing.T) {
	t.Parallel()
	var problem struct{ Detail string }
	if r := get(t, New(Config{Network: newHealthyNetwork()}), "/page/site.json?of=behind+NAT", &problem); r.StatusCode != 503 || problem.Detail != "the site has no tunnel" {
		t.Errorf("%d %+v", r.StatusCode, problem)
	}
}

// BenchmarkSurvey measures the work of a node for one refresh of the page.
func BenchmarkSurvey(b *testing.B) {
	for _, sites := range []int{1000, 10000} {
		b.Run(fmt.Sprint(sites, "-sites"), func(b *testing.B) {
			s := newFleetNetwork(sites)
			s.nodes[0].Problems = s.networkProblems()
			h := New(Config{Network: s, CacheTime: time.Nanosecond})
			for b.Loop() {
				rec := httptest.NewRecorder()
				h.ServeHTTP(rec, httptest.NewRequest(http.MethodGet, "/page/network.json", nil))
				b.ReportMetric(float64(rec.Body.Len()), "response-bytes")
			}
		})
	}
}

func TestSitesAreGroupedAndFiltered(t *testing.T) {
	t.Parallel()
	h := New(Config{Network: newFleetNetwork(1000), CacheTime: time.Hour})
	for query, want := range map[string]string{
		"":                         "1000 in depot-*:100 shop-*:300 truck-*:600",
		"group=shop-*":             "300 in depot-*:100 shop-*:300 truck-*:600",
		"by=status&group=silent":   "27 in ok:971 silent:27 stuck:2",
		"by=version&filter=DEPOT":  "100 in v0.4.0:14 v0.5.0:86",
		"filter=truck-?":           "5 in truck-*:5",
		"filter=%22truck-1%22":     "1 in truck-*:1",
		"filter=%5B":               "0 in",
		"filter=stuck&by=anything": "2 in truck-*:2",
	} {
		var list SiteList
		get(t, h, "/page/sites.json?"+query, &list)
		got := fmt.Sprint(list.Total, " in")
		for _, g := range list.Groups {
			got += fmt.Sprintf(" %s:%d", g.Name, g.Sites)
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", query, got, want)
		}
	}
}

// A node that does not respond is listed first. A node that cannot be queried is listed last and is
// not a problem.
func TestUnreachableNodes(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork()
	s.nodes = append(s.nodes, NodeReport{Name: "n6", NodeID: "id5", Error: "timeout"}, NodeReport{Name: "a", Error: "it is not a member", NotQueryable: true})
	var nodes List[NodeRow]
	get(t, New(Config{Network: s}), "/page/rows.json?list=nodes", &nodes)
	if f := nodes.Rows[0]; f.Name != "n6" || f.Status != statusDown || f.Reason == "" {
		t.Errorf("first %+v", f)
	}
	if l := nodes.Rows[4]; l.Name != "a" || l.Status != statusUnknown {
		t.Errorf("last %+v", l)
	}
	if v := viewOf(t, s, ""); v.Problems.Total != 1 || v.Summary.Up != 3 || v.Summary.Nodes != 4 || v.Summary.Leader != "n1" {
		t.Errorf("%+v %+v", v.Summary, v.Problems)
	}
}

// Every field of httpapi.Queue reaches the page's JavaScript, even a field that this package never
// mentions.
func TestQueueRowPassesTheWorstQueueThrough(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork()
	s.addQueue(0, "images@images_b", 231, 190, spool.Waiting("", "backing off", ""))
	s.addQueue(1, "images@images_b", 12, 100, spool.Stuck("", "rejected", "allow it"))
	s.nodes[1].Queues[0].AtLeast = true
	var rows List[QueueRow]
	get(t, New(Config{Network: s}), "/page/rows.json?list=queues&of=images", &rows)
	want := s.nodes[1].Queues[0]
	want.Files, want.OldestS = 231+12, 190
	row := rows.Rows[0]
	if row.Queue != want {
		t.Errorf("got %+v, want %+v", row.Queue, want)
	}
	if wantIn := []OutboxQueue{{s.nodes[0].Queues[0], "id0", "n1"}, {s.nodes[1].Queues[0], "id1", "n2"}}; !slices.Equal(row.In, wantIn) {
		t.Errorf("outboxes: got %+v, want %+v", row.In, wantIn)
	}
}
