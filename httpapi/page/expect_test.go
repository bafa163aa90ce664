package page

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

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
