package node

import (
	"regexp"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
)

func TestWorkerThatSendsToItsOwnPoolHoldsNoJobs(t *testing.T) {
	t.Parallel()
	rules, err := routing.NewRules(routing.Rule{Match: regexp.MustCompile(""), Clusters: []fsm.ClusterName{"work"}})
	if err != nil {
		t.Fatal(err)
	}
	n := &Node{cfg: config.Config{Collectors: []config.Collector{{Cluster: "work"}}, Uploaders: []config.Uploader{{Nexthop: rules}}}}
	if held := n.heldJobs(); held != 0 { // the node has no outbox to ask
		t.Errorf("%d jobs are held", held)
	}
}
