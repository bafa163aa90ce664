package sendcmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestSendNamesCollectorsThatJoinOrLeaveDuringAWait(t *testing.T) {
	listed := make(chan httpapi.ClusterCollector, 1)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/clusters" {
			t.Errorf("needless request for %s", r.URL.Path)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(httpapi.Clusters{Clusters: map[string]httpapi.Cluster{"orders": {Collectors: []httpapi.ClusterCollector{<-listed}}}})
	}))
	defer node.Close()
	client, err := httpapi.NewClient(node.URL)
	if err != nil {
		t.Fatal(err)
	}
	source := newSendSource(client, "orders")
	for _, c := range []httpapi.ClusterCollector{{ID: "k1", Node: "a", NodeName: "lyon"}, {ID: "k2", Node: "b", NodeName: "oslo"}} {
		listed <- c
		if _, err := source.Clusters(t.Context(), 0, 0); err != nil {
			t.Fatal(err)
		}
	}
	for id, want := range map[string]string{"k1": "orders on lyon", "k2": "orders on oslo", "k3": "k3"} {
		if got := source.label(id); got != want {
			t.Errorf("collector %s is called %q, want %q", id, got, want)
		}
	}
}
