package fleet

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestAdoptionRevokesOnlyAbsentEarlierDevices(t *testing.T) {
	view := fsm.View{
		Tokens: []fsm.Token{{ID: "absent", MadeMS: 1}, {ID: "busy", MadeMS: 1}, {ID: "newer", MadeMS: 3}, {ID: "other", MadeMS: 1}},
		Table:  fsm.Table{Grants: []fsm.Grant{{Token: "absent", Site: "Shop"}, {Token: "busy", Site: "shop"}, {Token: "newer", Site: "shop"}, {Token: "other", Site: "van"}}},
	}
	orphan := visitor{Visit: Visit{Token: fsm.Token{ID: "current", MadeMS: 2}, Grant: fsm.Grant{Site: "shop"}}}
	sites := []httpapi.AdoptedSite{{}, {Revoked: true}}
	planFormerDevices(sites, []visitor{orphan, orphan}, view, func(id string) bool { return id == "busy" })
	if !slices.Equal(sites[0].Supersedes, []string{"absent"}) || !slices.Equal(sites[0].Rivals, []string{"busy"}) || sites[1].Supersedes != nil {
		t.Errorf("the plan is %+v", sites)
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
