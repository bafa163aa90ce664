package delivery

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestRemedyFitsTheReasonWhyFilesStay(t *testing.T) {
	t.Parallel()
	r := router{listed: map[fsm.ClusterName][]*queue{"drained": {nil}}}
	r.Rules = ruleset{rule: func(name string) []fsm.ClusterName { return []fsm.ClusterName{fsm.ClusterName(name)} }}
	r.Table.Clusters = map[fsm.ClusterName]fsm.Cluster{
		"empty":   {Name: "empty"},
		"drained": {Name: "drained", Collectors: []fsm.Collector{{State: fsm.StateDraining}}},
	}
	for cluster, want := range map[string]intake.Reason{
		"drained": {Kind: intake.NoCollector, Remedy: "add another inbox", Cluster: "drained"},
		"empty":   {Kind: intake.NoCollector, Remedy: "add an inbox", Cluster: "empty"},
		"ordres":  {Kind: intake.UnknownCluster, Remedy: "correct the cluster's name", Cluster: "ordres"},
	} {
		got := r.admit(intake.File{Name: cluster}).Reason
		if got.Kind != want.Kind || got.Cluster != want.Cluster || !strings.Contains(got.Remedy, want.Remedy) {
			t.Errorf("cluster %s: got %+v, want %+v", cluster, got, want)
		}
	}
}
