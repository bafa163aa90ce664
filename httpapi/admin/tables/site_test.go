package tables

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

type countingWriter struct {
	http.ResponseWriter
	sent *atomic.Int64
}

func (w countingWriter) Write(p []byte) (int, error) {
	w.sent.Add(int64(len(p)))
	return w.ResponseWriter.Write(p)
}

// newFleet serves a table of 200 shops to the node s0, which has the given scopes.
func newFleet(t *testing.T, scopes ...string) (*fakeNetwork, *httpapi.Client) {
	f := newFakeNetwork(200)
	f.put("centre", "hub", 1)
	has := func(kind, cluster string) bool {
		return slices.Contains(scopes, kind+":"+cluster) || slices.Contains(scopes, kind+":*")
	}
	h := apitest.Validate(t, admin.New(admin.Config{
		Authorize: func(_ *http.Request, right httpapi.Right, of string) error {
			if right == httpapi.RightNode && of == "s0" || right == httpapi.RightDeliver && has("send", of) ||
				right == httpapi.RightFollow && (of == "" || has("send", of) || has("collect", of)) {
				return nil
			}
			return httpapi.ErrForbidden
		},
		Identify: func(*http.Request) httpapi.Caller {
			f.mu.Lock()
			defer f.mu.Unlock()
			c := f.caller
			for _, scope := range scopes {
				c.Clusters = append(c.Clusters, scope[strings.Index(scope, ":")+1:])
			}
			return c
		},
	}, f.server().Handlers()))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(countingWriter{w, &f.sent}, r) }))
	t.Cleanup(server.Close)
	c, err := httpapi.NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return f, c
}

// mustWatch polls once, and prepares w for the next poll.
func mustWatch(t *testing.T, c *httpapi.Client, w *httpapi.Watch) httpapi.Watched {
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
	f, c := newFleet(t, "collect:shops", "send:centre")
	w := httpapi.Watch{Site: "s0"}
	mustWatch(t, c, &w)
	if shops := w.Base.Clusters["shops"].Collectors; len(shops) != 1 || shops[0].ID != "s0" || len(w.Base.Clusters["centre"].Collectors) != 1 {
		t.Fatalf("the site sees %+v", w.Base)
	}
	f.sent.Store(0)
	f.put("shops", "s7", 7)
	f.put("van", "v1", 7)
	if mustWatch(t, c, &w); f.sent.Load() != 0 || w.Index != 10 {
		t.Errorf("%d bytes were sent; the site has index %d, want 10", f.sent.Load(), w.Index)
	}

	w.Wait = httpapi.MaxWait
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
	f, c := newFleet(t, "send:*")
	w := httpapi.Watch{Site: "s0"}
	mustWatch(t, c, &w)
	f.sent.Store(0)
	f.put("shops", "s7", 7)
	if mustWatch(t, c, &w); f.sent.Load() > 300 || len(w.Base.Clusters["shops"].Collectors) != 200 {
		t.Errorf("%d bytes were sent, and the site has %d shops", f.sent.Load(), len(w.Base.Clusters["shops"].Collectors))
	}
}

func TestChangesAddUpToTheView(t *testing.T) {
	tier.NoRace(t)
	t.Parallel()
	for _, scopes := range [][]string{{"send:*"}, {"collect:shops", "send:a", "collect:b"}} {
		f, c := newFleet(t, scopes...)
		w, random := httpapi.Watch{Site: "s0"}, rand.New(rand.NewPCG(1, 2))
		for round := range 40 {
			for range random.IntN(4) {
				f.mu.Lock()
				f.revoked = []string{"t1", "t2", "t3", "t4"}[random.IntN(3) : 2+random.IntN(3)]
				f.mu.Unlock()
				f.put([]string{"shops", "a", "b"}[random.IntN(3)], fmt.Sprint("s", random.IntN(4)), random.IntN(3))
			}
			mustWatch(t, c, &w)
			if diff := cmp.Diff(mustWatch(t, c, &httpapi.Watch{Site: "s0"}).Table, w.Base, cmpopts.EquateEmpty()); diff != "" {
				t.Fatalf("%q, round %d (-complete +patched):\n%s", scopes, round, diff)
			}
		}
	}
}

func TestMemberAsksForTheReportAtOnce(t *testing.T) {
	t.Parallel()
	f, c := newFleet(t, "send:centre")
	f.wantsReport = true
	w := httpapi.Watch{Site: "s0"}
	mustWatch(t, c, &w)
	w.Serial, w.Every, w.Wait = "r1", time.Minute, httpapi.MaxWait
	if !w.AcceptsReports() || !mustWatch(t, c, &w).WantsReport {
		t.Fatal("the member did not ask for the report")
	}
	w.Report, w.Wait = &httpapi.SiteReport{Name: "shop", SiteState: httpapi.SiteState{Status: httpapi.StatusOK}}, 0
	if mustWatch(t, c, &w).WantsReport || f.contacts[1].Report.Name != "shop" || f.contacts[1].Address != "127.0.0.1" {
		t.Errorf("the contacts are %+v", f.contacts)
	}
}

// Sites shorten most lists of a report themselves, but not their addresses.
func TestLongListsOfAReportAreShortened(t *testing.T) {
	t.Parallel()
	f, c := newFleet(t, "send:centre")
	w := httpapi.Watch{Site: "s0"}
	mustWatch(t, c, &w)
	state := httpapi.SiteState{Status: httpapi.StatusStuck, Reason: "the disk is full"}
	report := httpapi.SiteReport{SiteState: state, Reach: &httpapi.SiteReach{}}
	for i := range 5000 {
		name := fmt.Sprint("n", i)
		report.Spools = append(report.Spools, httpapi.SiteSpool{Name: name, Kind: httpapi.KindOutbox, SiteState: state})
		report.Sends = append(report.Sends, httpapi.SiteQueue{Cluster: name, Queued: i})
		report.Reach.Working = append(report.Reach.Working, "https://"+name)
	}
	w.Serial, w.Every, w.Report = "r1", time.Minute, &report
	mustWatch(t, c, &w)
	if diff := cmp.Diff(report.Bounded(), f.contacts[0].Report.Bounded()); diff != "" {
		t.Errorf("(-sent +recorded):\n%s", diff)
	}
}

func TestThreatSiteReportsOnlyAsItsOwnNode(t *testing.T) {
	t.Parallel()
	f, c := newFleet(t, "send:*", "collect:*")
	w := httpapi.Watch{Site: "s1"}
	mustWatch(t, c, &w)
	w.Serial, w.Every, w.Report = "r1", time.Minute, &httpapi.SiteReport{SiteState: httpapi.SiteState{Status: httpapi.StatusOK}}
	if _, err := c.Watch(t.Context(), w); !errors.Is(err, httpapi.ErrForbidden) || len(f.contacts) > 0 {
		t.Errorf("got %v and the contacts %+v", err, f.contacts)
	}
}

// The name and the limit of a site are in its token, and not in its certificate.
func TestThreatSiteCannotOmitItsToken(t *testing.T) {
	t.Parallel()
	f, c := newFleet(t, "send:*")
	w := httpapi.Watch{Site: "s0"}
	mustWatch(t, c, &w)
	f.mu.Lock()
	f.caller = httpapi.Caller{Node: "s0"}
	f.mu.Unlock()
	w.Serial, w.Every, w.Report = "r1", time.Minute, &httpapi.SiteReport{Name: "another", SiteState: httpapi.SiteState{Status: httpapi.StatusOK}}
	if _, err := c.Watch(t.Context(), w); !errors.Is(err, httpapi.ErrNoToken) {
		t.Errorf("got %v", err)
	}
	if _, err := c.Watch(t.Context(), httpapi.Watch{Tag: "older", Wait: time.Second}); err != nil || len(f.contacts) > 0 {
		t.Errorf("got %v and the contacts %+v", err, f.contacts)
	}
}

// The site has the cluster's only collector, so both views list the same collectors.
func TestPartialViewDiffersFromTheCompleteOne(t *testing.T) {
	t.Parallel()
	s, err := newSnapshot(httpapi.Clusters{Clusters: map[string]httpapi.Cluster{"c": {Collectors: []httpapi.ClusterCollector{{ID: "own", Node: "s0"}}}}}, newGrantIndex(nil), nil)
	if err != nil {
		t.Fatal(err)
	}
	partial, complete := s.viewOf(scope{site: "s0", complete: map[string]bool{"c": false}}), s.viewOf(scope{site: "s0", complete: map[string]bool{"c": true}})
	change, _ := complete.table.ChangeFrom(partial.table, partial.tag)
	after, listed := change.Clusters["c"]
	if !partial.table.Clusters["c"].Partial || partial.tag == complete.tag || !listed || after.Partial {
		t.Errorf("got %+v and the change %+v", partial.table, change)
	}
}

func TestPollsShareTheSnapshotOfAnUnchangedTable(t *testing.T) {
	t.Parallel()
	f, _ := newFleet(t)
	var s snapshots
	first, firstErr := s.current(f, 0)
	second, err := s.current(f, 0)
	if err := errors.Join(firstErr, err); err != nil || first[0] != second[0] {
		t.Errorf("the table was copied again: %v", err)
	}
}

func TestSiteGetsOnlyTheNamesOfNodesThatItMaySendTo(t *testing.T) {
	t.Parallel()
	for scopes, want := range map[string]map[string]string{
		"send:centre collect:other": {"hub": "hq"},
		"send:*":                    {"hub": "hq", "x": "shop-x"},
		"collect:*":                 {},
	} {
		f, c := newFleet(t, strings.Fields(scopes)...)
		f.put("other", "x", 2)
		f.names = map[string]string{"hub": "hq", "x": "shop-x"}
		if diff := cmp.Diff(want, mustWatch(t, c, &httpapi.Watch{Site: "s0"}).Table.NodeNames()); diff != "" {
			t.Errorf("%s: -want +got:\n%s", scopes, diff)
		}
		table, err := c.Clusters(t.Context(), 0, 0)
		if diff := cmp.Diff(want, table.NodeNames()); err != nil || diff != "" {
			t.Errorf("%s, as a command: %v; -want +got:\n%s", scopes, err, diff)
		}
	}
}

// A site whose certificate seems to have expired sends no report.
func TestPollWithoutAReportCarriesAWrongClock(t *testing.T) {
	t.Parallel()
	f, c := newFleet(t, "send:centre")
	w := httpapi.Watch{Site: "s0"}
	mustWatch(t, c, &w)
	w.Clock, w.Wait = time.Unix(1<<32, 0), time.Millisecond
	mustWatch(t, c, &w)
	f.mu.Lock()
	defer f.mu.Unlock()
	if got := f.contacts; len(got) != 1 || !got[0].Clock.Equal(w.Clock) || got[0].Proven || got[0].Every < w.Wait {
		t.Errorf("got %+v", got)
	}
}
