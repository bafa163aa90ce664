package tables

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

var someGrants = []fsm.Grant{
	{Token: "a", Site: "shop-1", Revision: 1, Scopes: []string{"collect:shops"}},
	{Token: "b", Site: "shop-2", Revision: 1, Scopes: []string{"read"}, Withdrawn: []string{"send:centre"}},
	{Token: "c", Site: "shop-3", Revision: 1, Scopes: []string{"read"}, Withdrawn: []string{"send:shops"}},
	{Token: "d", Site: "shop-4", Revision: 1, Scopes: []string{"read"}, Withdrawn: []string{"send:*", "send:shops"}},
}

func TestSiteGetsOnlyTheGrantsThatConcernIt(t *testing.T) {
	t.Parallel()
	for want, caller := range map[string]httpapi.Caller{
		"":    {Token: "a", Revision: 1},
		"a":   {Token: "a"},
		"cd":  {Token: "a", Revision: 1, Collects: []string{"shops"}},
		"acd": {Token: "a", Collects: []string{"shops"}},
		"bcd": {Token: "a", Revision: 1, Collects: []string{"*"}},
	} {
		f, c := newFleet(t, "collect:shops")
		f.caller, f.grants = caller, someGrants
		w := httpapi.Watch{Site: "s0"}
		mustWatch(t, c, &w)
		f.put("shops", "s0", 7)
		f.sent.Store(0)
		mustWatch(t, c, &w)
		got := ""
		for _, g := range w.Base.Grants {
			got += g.Token + g.Site
		}
		if got != want || f.sent.Load() > 300 {
			t.Errorf("%+v has the grants %q, want %q; a change of its collector took %d bytes", caller, got, want, f.sent.Load())
		}
	}
}

// A member outside raft enforces the grants that it gets with the table.
func TestOnlyMembersGetAllGrants(t *testing.T) {
	t.Parallel()
	f := newFakeNetwork(1)
	f.grants = someGrants
	for _, isMember := range []bool{true, false} {
		w := httptest.NewRecorder()
		f.admin(func(_ *http.Request, right httpapi.Right, _ string) error {
			if right == httpapi.RightMember && !isMember {
				return httpapi.ErrForbidden
			}
			return nil
		}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1/v1/clusters", nil))
		if w.Code != http.StatusOK || strings.Contains(w.Body.String(), "shop-1") != isMember {
			t.Errorf("member %v: %d %s", isMember, w.Code, w.Body)
		}
	}
}

// The site's own grant is also among those of the senders that it must reject.
func TestOnlyAnApprovedDeviceIsOfferedTheNewestNetworkKey(t *testing.T) {
	t.Parallel()
	grant := someGrants[2]
	grant.Approvals = []fsm.Approval{{Node: "s0", Key: "new", Signature: "signed"}, {Node: "s1", Key: "removed"}}
	s := &snapshot{Clusters: httpapi.Clusters{Keys: []string{"new", "old"}}, grants: newGrantIndex([]fsm.Grant{grant, someGrants[3]})}
	for _, c := range []struct {
		node, key string
		approvals int
	}{{"s0", "old", 1}, {"s0", "new", 0}, {"s1", "old", 0}, {"s2", "old", 0}} {
		got := s.viewOf(scope{site: c.node, caller: httpapi.Caller{Token: grant.Token, Key: c.key}, collects: []string{"shops"}}).table.Grants
		if len(got) != 2 || fsm.CheckGrants(got) != nil || len(got[0].Approvals) != c.approvals {
			t.Errorf("%+v gets %+v", c, got)
		}
	}
}

func TestCollectingSitesGetTheGrantsOfAdoptedSites(t *testing.T) {
	index := newGrantIndex([]fsm.Grant{{Token: "adopted", Withdrawn: []string{httpapi.ScopeUnknown}}, {Token: "unchanged"}})
	got := index.visibleTo(scope{collects: collectedBy(httpapi.Caller{Collects: []string{"alarms"}})}).grants
	if len(got) != 1 || got[0].Token != "adopted" {
		t.Errorf("the site gets %+v", got)
	}
}
