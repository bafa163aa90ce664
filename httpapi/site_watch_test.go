package httpapi

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// fakeFleet is a member that has a table and records the contacts of sites.
type fakeFleet struct {
	Node
	Sites
	sent atomic.Int64 // bytes in the bodies of responses

	mu          sync.Mutex
	index       uint64
	revoked     []string
	collectors  map[string]ClusterCollector // by "cluster/id"
	changed     chan struct{}
	contacts    []SiteContact
	wantsReport bool
	caller      Caller // of every request
}

func (f *fakeFleet) Table() (fsm.Table, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return fsm.Table{}, f.changed
}

func (f *fakeFleet) Clusters(context.Context, uint64, time.Duration) (Clusters, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := Clusters{Index: f.index, Revoked: f.revoked, Clusters: map[string]Cluster{}}
	for _, path := range slices.Sorted(maps.Keys(f.collectors)) {
		name, _, _ := strings.Cut(path, "/")
		out.Clusters[name] = Cluster{Mode: fsm.ModeAll, Collectors: append(out.Clusters[name].Collectors, f.collectors[path])}
	}
	return out, nil
}

func (f *fakeFleet) RecordContact(c SiteContact) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.contacts = append(f.contacts, c)
	return f.wantsReport && c.Report == nil
}

// put changes the table. The collector belongs to the node with its id. Port 0 removes it.
func (f *fakeFleet) put(cluster, id string, port int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.collectors, func(_ string, c ClusterCollector) bool { return c.ID == id })
	if port != 0 {
		f.collectors[cluster+"/"+id] = ClusterCollector{ID: id, Node: id, Address: "h", Port: port, State: fsm.StateActive, External: true}
	}
	f.index++
	close(f.changed)
	f.changed = make(chan struct{})
}

type countingWriter struct {
	http.ResponseWriter
	sent *atomic.Int64
}

func (w countingWriter) Write(p []byte) (int, error) {
	w.sent.Add(int64(len(p)))
	return w.ResponseWriter.Write(p)
}

// newFakeFleet serves a table of 200 shops to the node s0, which has the given scopes.
func newFakeFleet(t *testing.T, scopes ...string) (*fakeFleet, *Client) {
	f := &fakeFleet{collectors: map[string]ClusterCollector{}, changed: make(chan struct{})}
	for i := range 200 {
		f.put("shops", fmt.Sprint("s", i), 1000+i)
	}
	f.put("centre", "hub", 1)
	has := func(kind, cluster string) bool {
		return slices.Contains(scopes, kind+":"+cluster) || slices.Contains(scopes, kind+":*")
	}
	admin := validateResponses(t, NewAdmin(AdminConfig{
		Node: f, Network: &fakeNetwork{}, Sites: f,
		Authorize: func(_ *http.Request, right Right, of string) error {
			if right == RightNode && of == "s0" || right == RightDeliver && has("send", of) ||
				right == RightFollow && (of == "" || has("send", of) || has("collect", of)) {
				return nil
			}
			return ErrForbidden
		},
		Identify: func(*http.Request) Caller {
			f.mu.Lock()
			defer f.mu.Unlock()
			c := f.caller
			for _, scope := range scopes {
				c.Clusters = append(c.Clusters, scope[strings.Index(scope, ":")+1:])
			}
			return c
		},
	}))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { admin.ServeHTTP(countingWriter{w, &f.sent}, r) }))
	t.Cleanup(server.Close)
	c, err := NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return f, c
}

// mustWatch polls once, and prepares w for the next poll.
func mustWatch(t *testing.T, c *Client, w *Watch) Watched {
	t.Helper()
	got, err := c.Watch(t.Context(), *w)
	if err != nil {
		t.Fatal(err)
	}
	if w.Tag = got.Tag; got.Table != nil {
		w.Base, w.Index = got.Table, got.Table.Index
	}
	return got
}

func TestChangeOfOneSiteSendsNothingToTheOthers(t *testing.T) {
	t.Parallel()
	f, c := newFakeFleet(t, "collect:shops", "send:centre")
	w := Watch{Site: "s0"}
	mustWatch(t, c, &w)
	if shops := w.Base.Clusters["shops"].Collectors; len(shops) != 1 || shops[0].ID != "s0" || len(w.Base.Clusters["centre"].Collectors) != 1 {
		t.Fatalf("the site sees %+v", w.Base)
	}
	f.sent.Store(0)
	f.put("shops", "s7", 7)
	f.put("van", "v1", 7)
	if mustWatch(t, c, &w); f.sent.Load() != 0 || w.Index != 203 {
		t.Errorf("%d bytes were sent; the site has index %d, want 203", f.sent.Load(), w.Index)
	}

	w.Wait = MaxWait
	go func() {
		f.put("shops", "s8", 8)
		f.put("centre", "hub", 2)
	}()
	if mustWatch(t, c, &w); w.Base.Clusters["centre"].Collectors[0].Port != 2 {
		t.Errorf("the poll ended with %+v", w.Base)
	}
}

func TestSiteThatSeesEverythingGetsOnlyTheChange(t *testing.T) {
	t.Parallel()
	f, c := newFakeFleet(t, "send:*")
	w := Watch{Site: "s0"}
	mustWatch(t, c, &w)
	f.sent.Store(0)
	f.put("shops", "s7", 7)
	if mustWatch(t, c, &w); f.sent.Load() > 300 || len(w.Base.Clusters["shops"].Collectors) != 200 {
		t.Errorf("%d bytes were sent, and the site has %d shops", f.sent.Load(), len(w.Base.Clusters["shops"].Collectors))
	}
}

func TestChangesAddUpToTheView(t *testing.T) {
	t.Parallel()
	for _, scopes := range [][]string{{"send:*"}, {"collect:shops", "send:a", "collect:b"}} {
		f, c := newFakeFleet(t, scopes...)
		w, random := Watch{Site: "s0"}, rand.New(rand.NewPCG(1, 2))
		for round := range 40 {
			for range random.IntN(4) {
				f.mu.Lock()
				f.revoked = []string{"t1", "t2", "t3", "t4"}[random.IntN(3) : 2+random.IntN(3)]
				f.mu.Unlock()
				f.put([]string{"shops", "a", "b"}[random.IntN(3)], fmt.Sprint("s", random.IntN(4)), random.IntN(3))
			}
			mustWatch(t, c, &w)
			if diff := cmp.Diff(mustWatch(t, c, &Watch{Site: "s0"}).Table, w.Base, cmpopts.EquateEmpty()); diff != "" {
				t.Fatalf("%q, round %d (-complete +patched):\n%s", scopes, round, diff)
			}
		}
	}
}

func TestMemberAsksForTheReportAtOnce(t *testing.T) {
	t.Parallel()
	f, c := newFakeFleet(t, "send:centre")
	f.wantsReport = true
	w := Watch{Site: "s0"}
	mustWatch(t, c, &w)
	w.Serial, w.Every, w.Wait = "r1", time.Minute, MaxWait
	if !w.AcceptsReports() || !mustWatch(t, c, &w).WantsReport {
		t.Fatal("the member did not ask for the report")
	}
	w.Report, w.Wait = &SiteReport{Name: "shop", SiteState: SiteState{Status: StatusOK}}, 0
	if mustWatch(t, c, &w).WantsReport || f.contacts[1].Report.Name != "shop" || f.contacts[1].Address != "127.0.0.1" {
		t.Errorf("the contacts are %+v", f.contacts)
	}
}

func TestThreatSiteActsOnlyAsItsOwnNode(t *testing.T) {
	t.Parallel()
	f, c := newFakeFleet(t, "send:*", "collect:*")
	w := Watch{Site: "s1"}
	mustWatch(t, c, &w)
	w.Serial, w.Every, w.Report = "r1", time.Minute, &SiteReport{SiteState: SiteState{Status: StatusOK}}
	_, report := c.Watch(t.Context(), w)
	for _, err := range []error{report, c.LeaveSites(t.Context(), "s1"), c.RemoveSite(t.Context(), "s1", true), c.ShareSites(t.Context(), nil)} {
		if !errors.Is(err, ErrForbidden) || len(f.contacts) > 0 {
			t.Errorf("got %v and the contacts %+v", err, f.contacts)
		}
	}
}

// The name and the limit of a site are in its token, and not in its certificate.
func TestThreatSiteCannotOmitItsToken(t *testing.T) {
	t.Parallel()
	f, c := newFakeFleet(t, "send:*")
	w := Watch{Site: "s0"}
	mustWatch(t, c, &w)
	f.mu.Lock()
	f.caller = Caller{Node: "s0"}
	f.mu.Unlock()
	w.Serial, w.Every, w.Report = "r1", time.Minute, &SiteReport{Name: "another", SiteState: SiteState{Status: StatusOK}}
	if _, err := c.Watch(t.Context(), w); !errors.Is(err, ErrNoToken) {
		t.Errorf("got %v", err)
	}
	if _, err := c.Watch(t.Context(), Watch{Tag: "older", Wait: time.Second}); err != nil || len(f.contacts) > 0 {
		t.Errorf("got %v and the contacts %+v", err, f.contacts)
	}
}

// The site has the cluster's only collector, so both views list the same collectors.
func TestPartialViewDiffersFromTheCompleteOne(t *testing.T) {
	t.Parallel()
	s, err := newSnapshot(Clusters{Clusters: map[string]Cluster{"c": {Collectors: []ClusterCollector{{ID: "own", Node: "s0"}}}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	partial, complete := s.viewOf(siteScope{node: "s0", sends: map[string]bool{"c": false}}), s.viewOf(siteScope{node: "s0", sends: map[string]bool{"c": true}})
	change, _ := complete.changeFrom(partial)
	if !partial.table.Clusters["c"].Partial || partial.tag == complete.tag || change.applyTo(partial.table).Clusters["c"].Partial {
		t.Errorf("got %+v and the change %+v", partial.table, change)
	}
}

func TestSiteMetrics(t *testing.T) {
	t.Parallel()
	at := time.Unix(1000, 0)
	node := withNumbers(NetworkNumbers{Sites: []Site{
		{Name: "van", Version: "1.0", Status: StatusWaiting, Silent: true, LastContact: at, Backlog: 3, Oldest: &at, Dead: 2, TokenExpires: &at},
		{Name: "old", Status: StatusOK, LastContact: at},
	}})
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(NewMetrics(node))
	got := mustRead(t, request(NewAdmin(AdminConfig{Node: node, Registry: registry}), "GET", "/metrics", "localhost", nil))
	for _, line := range []string{
		`info{site="van",version="1.0"} 1`, `status{site="van",status="waiting"} 1`, `silent{site="van"} 1`, `silent{site="old"} 0`,
		`last_contact_timestamp_seconds{site="van"} 1000`, `backlog_files{site="van"} 3`, `oldest_timestamp_seconds{site="van"} 1000`,
		`dead_files{site="van"} 2`, `token_expiry_timestamp_seconds{site="van"} 1000`,
	} {
		if !strings.Contains(got, "\nrelay_site_"+line+"\n") {
			t.Errorf("the metrics lack relay_site_%s", line)
		}
	}
	if strings.Contains(got, `backlog_files{site="old"}`) {
		t.Error("a site without a report has a backlog")
	}
}

func TestPollsShareTheSnapshotOfAnUnchangedTable(t *testing.T) {
	t.Parallel()
	f, _ := newFakeFleet(t)
	var s snapshots
	first, firstErr := s.current(t.Context(), AdminConfig{Node: f, Sites: f})
	s.checked = time.Time{}
	second, err := s.current(t.Context(), AdminConfig{Node: f, Sites: f})
	if err := errors.Join(firstErr, err); err != nil || first[0] != second[0] {
		t.Errorf("the table was copied again: %v", err)
	}
}
