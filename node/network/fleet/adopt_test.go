package fleet

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	ownNetwork   = "00000000-0000-4000-8000-000000000001"
	lostNetwork  = "00000000-0000-4000-8000-000000000002"
	thirdNetwork = "00000000-0000-4000-8000-000000000003"
)

func TestAdoptionNeverGuessesTheNetwork(t *testing.T) {
	for name, tc := range map[string]struct {
		req    httpapi.SiteAdoption
		stated []string
		want   string
		err    error
	}{
		"no site":                {want: ownNetwork},
		"one site states it":     {stated: []string{"", lostNetwork}, want: lostNetwork},
		"a late site":            {stated: []string{ownNetwork}, want: ownNetwork},
		"no site states one":     {stated: []string{""}, err: httpapi.ErrConflict},
		"two networks":           {stated: []string{lostNetwork, thirdNetwork}, err: httpapi.ErrConflict},
		"the operator chooses":   {req: httpapi.SiteAdoption{Network: thirdNetwork}, stated: []string{lostNetwork, thirdNetwork}, want: thirdNetwork},
		"a wrong snapshot":       {req: httpapi.SiteAdoption{Network: thirdNetwork}, stated: []string{"", lostNetwork}, err: httpapi.ErrConflict},
		"the operator insists":   {req: httpapi.SiteAdoption{Network: thirdNetwork, Force: true}, stated: []string{lostNetwork}, want: thirdNetwork},
		"a malformed id":         {req: httpapi.SiteAdoption{Network: "hub"}, err: httpapi.ErrInvalid},
		"revoke an unknown site": {req: httpapi.SiteAdoption{Revoke: []string{"b"}}, stated: []string{lostNetwork}, err: httpapi.ErrNotFound},
	} {
		var orphans []visitor
		for _, network := range tc.stated {
			orphans = append(orphans, visitor{Visit: visitOf("a", network)})
		}
		got, err := planAdoption(tc.req, orphans, ownNetwork)
		if !errors.Is(err, tc.err) || err == nil && (got.Network != tc.want || (got.Replaces != "") != (tc.want != ownNetwork)) {
			t.Errorf("%s: got %+v, %v; want %q, %v", name, got, err, tc.want, tc.err)
		}
	}
}

func TestAdoptionRevokesOnlyAbsentEarlierDevices(t *testing.T) {
	view := fsm.View{
		Tokens: []fsm.Token{{ID: "absent", MadeMS: 1}, {ID: "busy", MadeMS: 1}, {ID: "newer", MadeMS: 3}, {ID: "other", MadeMS: 1}},
		Table:  fsm.Table{Grants: []fsm.Grant{{Token: "absent", Site: "Shop"}, {Token: "busy", Site: "shop"}, {Token: "newer", Site: "shop"}, {Token: "other", Site: "van"}}},
	}
	p := earlierTokenPlanner{
		view: view, sites: []httpapi.AdoptedSite{{Token: "current"}, {Token: "rejected", Revoked: true}},
		isInUse: func(id string) bool { return id == "busy" },
	}
	revoke, keep := p.plan("shop", fsm.Token{ID: "current", MadeMS: 2})
	if !slices.Equal(revoke, []string{"absent"}) || !slices.Equal(keep, []string{"busy"}) {
		t.Errorf("the plan revokes %q and keeps %q", revoke, keep)
	}
	if revoke, _ := p.plan("shop", fsm.Token{ID: "rejected", MadeMS: 2}); revoke != nil {
		t.Errorf("the plan for a rejected device revokes %q", revoke)
	}
}

func TestRemedyAfterAdoptionKeepsTheCurrentDevice(t *testing.T) {
	around := Surroundings{
		Tokens: []fsm.Token{{ID: "adopted", MadeMS: 2, By: adoptedBy}, {ID: "former", MadeMS: 1}},
		Table:  fsm.Table{Grants: []fsm.Grant{{Token: "former", Site: "shop"}}},
	}
	for token, want := range map[string]string{"adopted": "token revoke former", "unrecorded": "sites adopt"} {
		e := entry{SiteRecord: httpapi.SiteRecord{Token: token, TokenName: "shop"}}
		got := e.condition(httpapi.Site{}, spool.Stuck(spool.CodeToken, "two machines", "invite shop --replace"), around, time.Now())
		if !strings.Contains(got.Remedy, want) {
			t.Errorf("%s: the remedy is %q, want %q", token, got.Remedy, want)
		}
	}
}
