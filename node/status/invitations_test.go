package status

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestOnlyAnInboxWithoutAnInvitationForWorkersLasts(t *testing.T) {
	t.Parallel()
	grants := []fsm.Grant{{Token: "farm", Scopes: []string{fsm.ScopeWork}}, {Token: "site"}}
	for token, want := range map[string]bool{"farm": false, "site": true, "": true} {
		table := fsm.Table{Grants: grants, Clusters: map[fsm.ClusterName]fsm.Cluster{"work": {Collectors: []fsm.Collector{{Token: token}}}}}
		if got := hasLastingInbox(table, "work"); got != want {
			t.Errorf("with the token %q: got %t", token, got)
		}
	}
}

func TestStageWhoseRunningWorkersDifferInTheirNextClusterIsAWarning(t *testing.T) {
	t.Parallel()
	stage := func(member, to string) httpapi.WorkInvitation {
		name := httpapi.StageName("orders", member)
		return httpapi.WorkInvitation{Name: name, TokenID: member + to, Pool: "orders", Results: to, Expires: httpapi.StageExpiry()}
	}
	pool := httpapi.InvitedPool{Name: "orders", Invitations: []httpapi.WorkInvitation{stage("n2", "old"), stage("n2", "new"), stage("n3", "old")}}
	sites := []httpapi.Site{{Token: "n2new"}, {Token: "n3old"}}
	if c := dividedRoutes(pool, sites); c.OK() || !strings.Contains(c.Reason, "to new (on n2) and to old (on n3), so") {
		t.Errorf("got %+v", c)
	}
	sites[1].Silent = true
	if c := dividedRoutes(pool, sites); !c.OK() {
		t.Errorf("a worker that has vanished gives %+v", c)
	}
}
