package systemtest

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// idsOf lists the collectors of a cluster, as a node's table has them.
func (n *node) idsOf(cluster string) (ids []string) {
	for _, c := range n.table().Clusters[cluster].Collectors {
		ids = append(ids, c.ID)
	}
	return ids
}

// awaitIDs waits until a cluster has count collectors, and returns their IDs.
func (n *node) awaitIDs(cluster string, count int) (ids []string) {
	n.w.t.Helper()
	nodetest.Within(n.w.t, waitLimit, fmt.Sprintf("%d collectors of cluster %s", count, cluster), func() (bool, string) {
		ids = n.idsOf(cluster)
		return len(ids) == count, fmt.Sprintf("%+v", n.table())
	})
	return ids
}

// wipe removes the data directory of a node that is down.
func (n *node) wipe() {
	n.w.t.Helper()
	if err := os.RemoveAll(n.dataDir()); err != nil {
		n.w.t.Fatal(err)
	}
}

// awaitCollectorsOf waits until n's table lists count collectors under the current node ID of other.
func (n *node) awaitCollectorsOf(other *node, count int) {
	n.w.t.Helper()
	nodetest.Within(n.w.t, waitLimit, "the collectors to belong to "+other.name, func() (bool, string) {
		self, has := other.status().NodeID, 0
		for _, cl := range n.table().Clusters {
			for _, c := range cl.Collectors {
				if c.Node == self {
					has++
				}
			}
		}
		return self != "" && has == count, fmt.Sprintf("%s is %s: %+v", other.name, self, n.table())
	})
}

// A node that restarts without its data directory keeps its collector IDs and misses no file of a
// cluster of mode all.
func TestWipedNodeTakesOverItsCollectors(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.netInbox("", "c")
	near, fixed := w.netInbox("", "c"), w.netInbox("", "d")
	fixed.port = freePort(t)
	nodes := []*node{w.member("n1", out, near), w.member("n2", in, fixed, w.netInbox("", "twins"), w.netInbox("", "twins")), w.member("n3")}
	bootstrapTogether(nodes...)
	startAll(nodes...)
	c, d, twins := nodes[0].awaitIDs("c", 2), nodes[0].awaitIDs("d", 1), nodes[0].awaitIDs("twins", 2)
	mustRelay(t, out, []*inbox{in, near}, 10)

	nodes[1].kill()
	check := streamFiles(t, out, 50*time.Millisecond)
	nodes[1].wipe()
	nodes[1].start()
	nodes[0].awaitCollectorsOf(nodes[1], 4)
	for cluster, was := range map[string][]string{"c": c, "d": d, "twins": twins} {
		if got := nodes[0].idsOf(cluster); !slices.Equal(got, was) {
			t.Errorf("cluster %s has %v, and had %v", cluster, got, was)
		}
	}
	check(near, in)
	nodes[1].awaitReady()
}

// A client's name is not unique in the network, so its collector IDs also depend on its address.
func TestWipedClientTakesOverItsCollector(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	out, near, in := w.outbox("out", "far"), w.netInbox("", "far"), w.netInbox("", "far")
	home := w.member("home", out, near)
	home.startReady()
	far := w.client("far", []*node{home}, in)
	far.startReady()
	was := home.awaitIDs("far", 2)
	mustRelay(t, out, []*inbox{in, near}, 10)
	far.kill()
	far.wipe()
	check := streamFiles(t, out, 20*time.Millisecond)
	far.start()
	home.awaitCollectorsOf(far, 1)
	if got := home.idsOf("far"); !slices.Equal(got, was) {
		t.Errorf("the collector IDs are %v, were %v", got, was)
	}
	check(near, in)
}
