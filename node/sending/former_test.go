package sending

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/delivery"
)

func TestRemediesForTheCollectorOfAReplacedDevice(t *testing.T) {
	scopes := []string{"collect:prices"}
	table := fsm.Table{
		Grants:   []fsm.Grant{{Token: "new", Site: "shop", Scopes: scopes}, {Token: "old", Site: "shop", Scopes: scopes}},
		Revoked:  []string{"old"},
		Clusters: map[fsm.ClusterName]fsm.Cluster{"prices": {Collectors: []fsm.Collector{{ID: "other"}, {ID: "b", Token: "new"}}}},
	}
	q := delivery.QueueStatus{Name: "prices@a", Cluster: "prices", Collector: "a", NodeName: "shop~1", Token: "old"}
	if got := formerDeviceRemedy(q); !strings.Contains(got, "sites rm shop~1`") {
		t.Errorf("before the removal: got %q", got)
	}
	if got := formerCollectorRemedy(table, q); !strings.Contains(got, "queue move prices@a --to prices@b`") {
		t.Errorf("after the removal: got %q", got)
	}
	q.NodeName, q.Ordered = "shop", true
	if got := formerDeviceRemedy(q); got != "" {
		t.Errorf("a device that has its name: got %q", got)
	}
	if got := formerCollectorRemedy(table, q); !strings.Contains(got, "--to prices@b`") || !strings.Contains(got, "after any later files") {
		t.Errorf("an ordered queue: got %q", got)
	}
}

func TestRemedyForAWithdrawnRightNeedsOnlyTheSitesName(t *testing.T) {
	table := fsm.Table{Grants: []fsm.Grant{{Token: "t", Site: "shop", Scopes: []string{"send:sales"}}}}
	for name, want := range map[string]bool{"shop": true, "other": false, "": false} {
		got := formerCollectorRemedy(table, delivery.QueueStatus{Name: "prices@a", Cluster: "prices", Collector: "a", NodeName: name})
		if strings.Contains(got, "sites set shop --collect prices`") != want {
			t.Errorf("node %q: got %q", name, got)
		}
	}
}

func TestRemedyForARestoredRightIsToWait(t *testing.T) {
	table := fsm.Table{Grants: []fsm.Grant{{Token: "t", Site: "shop", Revision: 2, Scopes: []string{"collect:prices"}}}}
	got := formerCollectorRemedy(table, delivery.QueueStatus{Name: "prices@a", Cluster: "prices", Collector: "a", Token: "t"})
	if !strings.Contains(got, "until shop opens its inbox again") {
		t.Errorf("got %q", got)
	}
}
