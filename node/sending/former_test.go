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
	if got := formerDeviceRemedy(q) + formerCollectorRemedy(table, q); got != "" {
		t.Errorf("an ordered queue of a device that has its name: got %q", got)
	}
}
