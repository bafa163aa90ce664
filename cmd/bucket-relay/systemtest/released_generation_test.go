package systemtest

import (
	"fmt"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// mustSetClusterAmong sets a cluster's mode at the leader of the nodes. A released member that knows no leader would
// forward the request to any leader in gossip, so the request is marked as forwarded already.
func mustSetClusterAmong(t *testing.T, name string, mode fsm.Mode, nodes ...*node) {
	t.Helper()
	ctx := httpapi.Forward(t.Context(), "set-"+name)
	nodetest.Within(t, waitLimit, "cluster "+name+" to be set at the leader", func() (bool, string) {
		client, err := httpapi.NewClientWith(httpapi.Access{}, awaitLeader(t, nodes...).admin)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		err = client.SetCluster(ctx, name, httpapi.ClusterSpec{Mode: mode})
		return err == nil, fmt.Sprint(err)
	})
}

// Two members that know no generations return after a recovery on the third. They are a majority of the former voters.
func TestReleasedMembersDoNotOverwriteANewerGeneration(t *testing.T) {
	forReleases(t, []release{fourthRelease, fifthRelease}, func(t *testing.T, r release) {
		released := r.binary(t)
		w := newWorld(t)
		hub, n2, n3 := w.member("hub"), w.member("n2"), w.member("n3")
		current := hub.bin
		hub.bin, n2.bin, n3.bin = released, released, released
		bootstrapTogether(hub, n2, n3)
		startAll(hub, n2, n3)
		hub.mustSetCluster("prices", "all")
		for _, n := range []*node{hub, n2, n3} {
			n.awaitMode("prices", "all")
		}
		for _, n := range []*node{hub, n2, n3} {
			n.kill()
		}

		hub.bin = current
		if code, out, errText := hub.runCommand("recover", "--data-dir", hub.dataDir(), "--yes"); code != 0 {
			t.Fatalf("recover: %s%s", out, errText)
		}
		hub.startReady()
		hub.mustSetCluster("prices", "one")
		n2.start()
		n3.start()
		mustSetClusterAmong(t, "older", "all", n2, n3)
		hub.awaitMatch("status", `member n[23] is of an older generation`, `upgrade it`)
		if table := hub.table(); table.Clusters["prices"].Mode != "one" || len(table.Clusters) != 1 {
			t.Fatalf("the released members have changed the newer table: %+v", table)
		}

		n3.awaitMode("older", "all")
		for _, n := range []*node{n2, n3} {
			n.stop()
			n.bin = current
			n.start()
			n.awaitMatch("status", "run `(sudo )?bucket-relay rejoin")
			n.awaitMatch("rejoin", `cluster older had mode all, and now does not exist`)
			n.awaitMode("prices", "one")
		}
		awaitEqualTables(t, waitLimit, hub, n2, n3)
	})
}
