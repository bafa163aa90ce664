package status

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func TestInvitedSiteBecomesAWorkerWithoutALogin(t *testing.T) {
	table := fsm.Table{Grants: []fsm.Grant{{Token: "t1", Site: "shop"}}}
	for token, want := range map[string]bool{"t1": true, "": false} {
		c := nonWorkerCondition(fsm.Collector{ID: "w", Cluster: "work", Token: token}, table)
		if got := strings.Contains(c.Remedy, "sites set shop --collect work,worker"); got != want {
			t.Errorf("with the token %q: %s", token, c.Remedy)
		}
	}
}
