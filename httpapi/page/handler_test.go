package page

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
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

func TestEachFileIsServedWithThePolicy(t *testing.T) {
	t.Parallel()
	h := New(newFakeNetwork(), nil)
	for name, typ := range contentTypes {
		r := get(t, h, "/page/"+name, nil)
		if r.StatusCode != 200 || r.Header.Get("Content-Type") != typ || r.Header.Get("Content-Security-Policy") != policy {
			t.Errorf("%s: %d %v", name, r.StatusCode, r.Header)
		}
	}
	for path, status := range map[string]int{"/": 200, "/page/static": 404, "/page/..%2fhandler.go": 404, "/page/": 404} {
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
	names, err := fs.Glob(static, "static/*")
	if err != nil || len(names) != len(contentTypes) {
		t.Fatalf("files %v (%v), want the files in contentTypes", names, err)
	}
	for _, name := range names {
		raw, err := static.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if found := bad.Find(raw); found != nil {
			t.Errorf("%s has %q", name, found)
		}
	}
}

// Regardless of the number of viewers and collectors, the nodes are queried once in two seconds and a
// response has at most 100 rows.
func TestSurveysAndRowsAreLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testSurveysAndRowsAreLimited)
}

func testSurveysAndRowsAreLimited(t *testing.T) {
	s := newFakeNetwork()
	s.addCollectors("archive", 2000)
	for i := range 300 {
		s.table.Clusters[fmt.Sprintf("c%d", i)] = httpapi.Cluster{}
	}
	h := New(s, nil)
	var v View
	var rows List[QueueRow]
	for range 50 {
		get(t, h, "/page/network.json?clusters=300", &v)
		get(t, h, "/page/rows.json?cluster=archive&from=99999", &rows)
	}
	if s.surveys != 1 {
		t.Errorf("got %d surveys, want 1", s.surveys)
	}
	<-time.After(cacheTime)
	if get(t, h, "/page/network.json", nil); s.surveys != 2 {
		t.Errorf("got %d surveys after the cache expired, want 2", s.surveys)
	}
	if v.Clusters.From != 300 || len(v.Clusters.Rows) != 3 || v.Clusters.Total != 303 {
		t.Errorf("clusters from %d: %d of %d", v.Clusters.From, len(v.Clusters.Rows), v.Clusters.Total)
	}
	if len(rows.Rows) > pageRows || len(rows.Rows) == 0 || rows.Total < 2000 {
		t.Errorf("rows from %d: %d of %d", rows.From, len(rows.Rows), rows.Total)
	}
}

// A node that does not respond is listed first. A node that cannot be queried is listed last and is
// not counted as stuck.
func TestUnreachableNodes(t *testing.T) {
	t.Parallel()
	s := newFakeNetwork()
	s.nodes[5] = NodeReport{Name: "n6", NodeID: "id5", Error: "timeout"}
	s.nodes[6] = NodeReport{Name: "n7", NodeID: "id6", Error: "it is stopped", NotQueryable: true}
	var v View
	get(t, New(s, nil), "/page/network.json", &v)
	if f := v.Nodes.Rows[0]; f.Name != "n6" || f.Status != statusDown || f.Reason == "" {
		t.Errorf("first %+v", f)
	}
	if l := v.Nodes.Rows[9]; l.Name != "n7" || l.Status != statusUnknown {
		t.Errorf("last %+v", l)
	}
	if v.Summary.Stuck != 2 || v.Summary.Up != 8 || v.Summary.Leader != "n1" {
		t.Errorf("%+v", v.Summary)
	}
}

// Every field of httpapi.Queue reaches the page's JavaScript, even a field that this package never
// mentions.
func TestQueueRowPassesTheWorstQueueThrough(t *testing.T) {
	t.Parallel()
	s := newFakeNetwork()
	s.nodes[2].Queues[0].SetCondition(spool.Waiting("backing off", ""))
	s.nodes[3].Queues[0].AtLeast = true
	var rows List[QueueRow]
	get(t, New(s, nil), "/page/rows.json?cluster=images", &rows)
	want := s.nodes[3].Queues[0]
	want.Files, want.OldestS = 231+12, 190
	row := rows.Rows[0]
	if row.Queue != want {
		t.Errorf("got %+v, want %+v", row.Queue, want)
	}
	if wantIn := []OutboxQueue{{s.nodes[2].Queues[0], "id2"}, {s.nodes[3].Queues[0], "id3"}}; !slices.Equal(row.In, wantIn) {
		t.Errorf("outboxes: got %+v, want %+v", row.In, wantIn)
	}
}
