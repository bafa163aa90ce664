package network

import (
	"log/slog"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestStartingMemberNamesTheNodesOfItsSavedTable(t *testing.T) {
	t.Parallel()
	cfg := mustLoadFile(t, memberFile(t, "n1", "127.0.0.1:0", "bootstrap_expect: 1", ""))
	n, err := New(cfg, identityIn(t, "ours"), nil, slog.New(slog.DiscardHandler), nil, httpapi.Access{})
	if err != nil {
		t.Fatal(err)
	}
	n.Replace(fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"prices": {Collectors: []fsm.Collector{{ID: "a", Cluster: "prices", Node: "a"}}}}})
	n.names.Record(map[string]string{"a": "shop"})
	if got := n.nonMembers(map[string]bool{}); len(got) != 1 || got[0].Name != "shop" {
		t.Errorf("got %+v", got)
	}
}
