package network

import (
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// awaitClusters waits until a node's table has these clusters. Each value is the mode, the key
// expression and the number of collectors.
func awaitClusters(t *testing.T, n *testNode, want map[fsm.ClusterName]string) {
	t.Helper()
	eventually(t, "the clusters", func() (bool, string) {
		got := map[fsm.ClusterName]string{}
		for name, c := range n.now().Clusters {
			key := ""
			if c.Key != nil {
				key = c.Key.String()
			}
			got[name] = fmt.Sprint(c.Mode, " ", key, " ", len(c.Collectors))
		}
		return fmt.Sprint(got) == fmt.Sprint(want), fmt.Sprint(got)
	})
}

func TestCompareClusterNamesTheSettingsAndTheCommand(t *testing.T) {
	want := fsm.Cluster{Name: "c", Mode: fsm.ModeKey, Key: regexp.MustCompile("^(a)"), FailoverAfter: fsm.FailoverNever}
	differences, remedy := compareCluster(want, httpapi.ClusterSpec{Mode: fsm.ModeKey, Key: "^(a)", FailoverAfter: "3s"})
	if differences != "failover_after is 3s, configured never" || !strings.Contains(remedy, "`bucket-relay clusters set c --failover-after never`") {
		t.Errorf("%s; %s", differences, remedy)
	}
	differences, remedy = compareCluster(want, httpapi.ClusterSpec{Mode: fsm.ModeAll, FailoverAfter: fsm.FailoverNever.String()})
	if differences != "mode is all, configured key; key is unset, configured ^(a)" || !strings.Contains(remedy, "set c --mode key --key '^(a)'`") {
		t.Errorf("%s; %s", differences, remedy)
	}
}

func TestConfiguredClustersAreCreatedButNeverChanged(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		file := memberFile(t, "n1", "127.0.0.1:0", "", `
clusters: { orders: { mode: one }, events: { mode: key, key: '^(a)' } }
collectors: [ { cluster: orders, spool: DIR/in } ]
`)
		n := mustOpen(t, mustLoadFile(t, file))
		awaitClusters(t, n, map[fsm.ClusterName]string{"orders": "one  1", "events": "key ^(a) 0"})
		if err := n.PutCluster(t.Context(), "orders", httpapi.ClusterSpec{Mode: fsm.ModeAll}); err != nil {
			t.Fatal(err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}

		var log nodetest.Log
		n = mustOpen(t, mustLoadFile(t, file), slog.New(slog.NewTextHandler(&log, nil)))
		eventually(t, "a warning about the different mode", func() (bool, string) { return log.Has("already exists with different settings"), "" })
		awaitClusters(t, n, map[fsm.ClusterName]string{"orders": "all  1", "events": "key ^(a) 0"})

		long := &clusterCreator{registry: memberRegistry{n}, log: n.log, want: []fsm.Cluster{
			{Name: "long", Mode: fsm.ModeKey, Key: regexp.MustCompile(strings.Repeat("x", 2000))},
		}}
		if long.loop(t.Context()); !log.Has("rejected a configured cluster") {
			t.Error("the rejected cluster was not logged")
		}

		client := mustOpen(t, mustLoadFile(t, memberFile(t, "n2", "127.0.0.1:0", "servers: [ 'http://"+n.Addr()+"' ]", `
clusters: { orders: { mode: one }, more: { mode: one } }
collectors: [ { cluster: more, spool: DIR/in } ]
`)))
		awaitClusters(t, client, map[fsm.ClusterName]string{"orders": "all  1", "events": "key ^(a) 0", "more": "one  1"})
	})
}
