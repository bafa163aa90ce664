package page

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestEdgesFromSitesHaveTheRatesOfTheReceivers(t *testing.T) {
	t.Parallel()
	s := newShopsNetwork(5)
	s.addInbox(1, "sales@second", 0.2)
	s.nodes[1].Activity.Senders = []httpapi.SenderRate{{Collector: "second", Site: "shop-1", FilesPerS: 0.2}} // a sender without a certificate
	flow := viewOf(t, s, `filter="sales"`).Flow
	wantSketch(t, flow, "shop-1@×1:ok 0.3/0, shop-2@×1:silent 0.0/0, shop-3@×1:ok 0.1/30, shop-4@×1:stuck 0.0/0, shop-5@×1:ok 0.1/0"+
		" > sales:ok pool 0 > sales on n1@n1×1:ok 0.3/0, sales on n2@n2×1:ok 0.2/0")
	if from := flow.Lanes[0].From; slices.ContainsFunc(from, func(e End) bool { return !e.Measured || e.Estimated }) {
		t.Errorf("a rate is unknown or estimated: %+v", from)
	}

	s.nodes[1].Activity.Senders = nil // its activity could not be read
	if from := viewOf(t, s, `filter="sales"`).Flow.Lanes[0].From; !from[0].Estimated || from[1].Measured {
		t.Errorf("partial rates count as exact: %+v", from)
	}
}

// The table lists the collector as alive, and no delivery has failed.
func TestIdleInboxOfASiteWithoutAValidTokenIsUnreachable(t *testing.T) {
	t.Parallel()
	for why, change := range map[string]func(*fakeNetwork){
		"revoked": func(s *fakeNetwork) { s.sites[0].Revoked = true },
		"expired": func(s *fakeNetwork) { s.sites[0].TokenExpires = new(time.Now().Add(-time.Hour)) },
	} {
		s := newShopsNetwork(1)
		change(s)
		s.sites[0].SetCondition(spool.Stuck("", why, "invite it"))
		v := viewOf(t, s, `filter="prices"`)
		if lane := v.Flow.Lanes[0]; lane.Reachable != 0 || lane.Status != statusDown || lane.To[0].Status != statusDown || !strings.Contains(lane.To[0].Reason, why) {
			t.Errorf("%s: %+v", why, lane)
		}
		if v.Problems.Total != 1 || v.Problems.Rows[0].Site == nil {
			t.Errorf("%s: want only the site's problem, got %q", why, titles(v.Problems.Rows))
		}
	}
}

func TestQueuedFilesAddUpEverywhere(t *testing.T) {
	t.Parallel()
	s := newShopsNetwork(5)
	s.addQueue(0, "images@images_a", 12, 1, spool.Condition{Status: spool.StatusOK})
	s.sites[0].Backlog, s.sites[0].Sends = 2, []httpapi.SiteQueue{{Cluster: "typo", Queued: 2}}
	var clusters List[ClusterRow]
	get(t, New(Config{Network: s}), "/page/rows.json?list=clusters", &clusters)
	v, inList, inDiagram := viewOf(t, s, ""), 0, 0
	for _, c := range clusters.Rows {
		inList += c.Files
	}
	for _, lane := range v.Flow.Lanes {
		inDiagram += mergeEnds(append(lane.From, End{}), "").Files
	}
	if v.Summary.Files != 44 || v.Summary.AtSites != 32 || inList != 44 || inDiagram != 44 {
		t.Errorf("want 44 files, got %d in the list, %d in the diagram, and the summary %+v", inList, inDiagram, v.Summary)
	}
}

func TestCollectorsAreNamedAndSortedByClusterAndNode(t *testing.T) {
	t.Parallel()
	s := newShopsNetwork(10)
	s.addCollector("prices@extra", "site1", true)
	var rows List[QueueRow]
	get(t, New(Config{Network: s}), "/page/rows.json?list=queues&of=prices", &rows)
	got := names(rows.Rows, func(r QueueRow) string { return strings.TrimPrefix(r.Name, "prices on shop-") })
	if want := []string{"2", "4", "1 (extra)", "1 (prices-00000000270e)", "3", "5", "6", "7", "8", "9", "10"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSitesAreSortedAndSearched(t *testing.T) {
	t.Parallel()
	h := New(Config{Network: newShopsNetwork(5), CacheTime: time.Hour})
	for query, want := range map[string]string{
		"": "42135", "sort=unknown": "42135", "sort=name": "12345", "sort=name&reverse=yes": "54321", "sort=contact": "25431",
		"sort=backlog": "34215", "sort=token": "12345", "filter=revoked": "4", "filter=pending": "2", "filter=%22prices%22&sort=name": "12345",
	} {
		var list SiteList
		get(t, h, "/page/sites.json?"+query, &list)
		if got := strings.Join(names(list.Rows, func(r SiteRow) string { return strings.TrimPrefix(r.Name, "shop-") }), ""); got != want {
			t.Errorf("%q: got %s, want %s", query, got, want)
		}
	}
}

// A file for several collectors is in several queues, but it is one file.
func TestBroadcastCountsAsOneQueuedFile(t *testing.T) {
	t.Parallel()
	s := newShopsNetwork(10)
	s.sites[2].Backlog = 0
	prices, n := s.table.Clusters["prices"], &s.nodes[2]
	prices.Mode = fsm.ModeAll
	s.table.Clusters["prices"] = prices
	for _, c := range prices.Collectors {
		s.addQueue(2, httpapi.QueueName("prices", c.ID), 1, 1, spool.Stuck("", "rejected", "allow it"))
	}
	for _, others := range []int{0, 7} { // files for a second cluster
		s.addQueue(2, "orders@erp", others, 1, spool.Condition{Status: spool.StatusOK})
		n.Spools[0].Queued = 1 + others
		var clusters List[ClusterRow]
		get(t, New(Config{Network: s}), `/page/rows.json?list=clusters&filter="prices"`, &clusters)
		v := viewOf(t, s, `filter="prices"`)
		if edge := v.Flow.Lanes[0].From[0]; v.Summary.Files != 1+others || clusters.Rows[0].Files != 1 || edge.Files != 1 {
			t.Errorf("%d files in the summary, %d in the list and %d on the edge", v.Summary.Files, clusters.Rows[0].Files, edge.Files)
		}
		if !slices.ContainsFunc(v.Problems.Rows, func(p Problem) bool { return p.Deliveries == 10 && p.Files == 0 }) {
			t.Errorf("no problem has 10 deliveries: %+v", v.Problems.Rows)
		}
	}
}

func TestRemovedCollectorHasTheNameFromItsQueue(t *testing.T) {
	t.Parallel()
	s := survey{nodes: []NodeReport{{Queues: []httpapi.Queue{{Queue: "prices@gone", CollectorName: "prices on shop-2"}, {Queue: "prices@unknown"}}}}}
	if names := s.collectorNames(); names.ofCollector("gone") != "prices on shop-2" || names.ofCollector("unknown") != "unknown" {
		t.Errorf("got %q and %q", names.ofCollector("gone"), names.ofCollector("unknown"))
	}
}

func TestMissingFilesAreOneProblemForAllMembers(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork("n1", "n2", "n3")
	for i := range s.nodes {
		st := &s.nodes[i].Status
		e := httpapi.Expectation{Name: "sales", State: httpapi.ExpectUnknown}
		if st.Role = httpapi.RoleVoter; i == 1 {
			st.Role, e.State = httpapi.RoleLeader, httpapi.ExpectMissing
		}
		e.SetCondition(spool.Stuck("", "no file arrived", "check the export"))
		st.SetCondition(e.Condition())
		st.Source, st.Expectations = httpapi.SourceExpect, []httpapi.Expectation{e}
	}
	v := viewOf(t, s, "")
	if got := titles(v.Problems.Rows); !slices.Equal(got, []string{"stuck: Expected files of sales did not arrive"}) {
		t.Errorf("got %q", got)
	}
	var nodes List[NodeRow]
	get(t, New(Config{Network: s}), "/page/rows.json?list=nodes", &nodes)
	for _, n := range nodes.Rows {
		if !n.OK() {
			t.Errorf("member %s is %s", n.Name, n.Status)
		}
	}
}

// newLateShopsNetwork returns five shops, of which the silent shop-2 and the healthy shop-5 have missed a file.
func newLateShopsNetwork() *fakeNetwork {
	s := newShopsNetwork(5)
	e := httpapi.Expectation{Name: "stock", Cluster: "sales", State: httpapi.ExpectMissing, Missing: []string{"shop-2", "shop-5"}, Unknown: []string{"shop-1"}}
	e.SetCondition(spool.Stuck("", "no file arrived", "check the export"))
	s.nodes[0].Status.Expectations = []httpapi.Expectation{e}
	return s
}

func TestSitesWithAMissingFileAreListedAsLate(t *testing.T) {
	t.Parallel()
	h := New(Config{Network: newLateShopsNetwork()})
	for query, want := range map[string][]string{
		"":                     {"shop-4 []", "shop-2 [stock]", "shop-5 [stock]", "shop-1 []", "shop-3 []"},
		"filter=late":          {"shop-2 [stock]", "shop-5 [stock]"},
		"filter=ok":            {"shop-4 []", "shop-1 []", "shop-3 []"}, // shop-4 is revoked
		"by=status&group=late": {"shop-5 [stock]"},
	} {
		var list SiteList
		var got []string
		get(t, h, "/page/sites.json?"+query, &list)
		for _, r := range list.Rows {
			got = append(got, fmt.Sprint(r.Name, " ", r.Late))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", query, got, want)
		}
	}
}

func TestLateSiteIsNotOKInTheTotalsAndTheDiagram(t *testing.T) {
	t.Parallel()
	v := viewOf(t, newLateShopsNetwork(), "")
	var late []string
	for _, lane := range v.Flow.Lanes {
		for _, end := range lane.From {
			if end.Status == statusLate {
				late = append(late, lane.Name+" "+end.Name)
			}
		}
	}
	if v.Summary.SitesOK != 2 || !slices.Equal(late, []string{"sales shop-5"}) {
		t.Errorf("%d sites are ok, and the diagram marks %q", v.Summary.SitesOK, late)
	}
	if got := titles(v.Problems.Rows); slices.ContainsFunc(got, func(title string) bool { return strings.Contains(title, "shop-5") }) {
		t.Errorf("the late site has a problem of its own: %q", got)
	}
}

func TestExpectationIsPendingOnlyIfNoMemberHasEvaluatedIt(t *testing.T) {
	t.Parallel()
	s, pending := newHealthyNetwork("n1", "n2"), httpapi.Expectation{Name: "sales", State: httpapi.ExpectPending}
	pending.SetCondition(spool.Waiting("", "not checked yet", "wait"))
	s.nodes[0].Status.Expectations = []httpapi.Expectation{pending}
	if got := titles(viewOf(t, s, "").Problems.Rows); !slices.Equal(got, []string{"waiting: Expected files of sales cannot be checked"}) {
		t.Errorf("got %q", got)
	}
	s.nodes[1].Status.Expectations = []httpapi.Expectation{{Name: "sales", State: httpapi.ExpectOK, Status: httpapi.StatusOK}}
	if got := titles(viewOf(t, s, "").Problems.Rows); len(got) > 0 {
		t.Errorf("got %q", got)
	}
}
