package status

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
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
