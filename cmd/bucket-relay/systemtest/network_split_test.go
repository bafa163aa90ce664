package systemtest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Three nodes each form their own network, and are then configured to form one together. They must
// report that they are stuck. The test then follows the remedy in their status: it wipes all nodes
// but one.
func TestNodesThatFormedTheirOwnNetworksAreStuck(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	out := w.outbox("out", "unknown")
	nodes := []*node{w.member("n1"), w.member("n2", out), w.member("n3")}
	startAll(nodes...)
	for _, n := range nodes {
		n.stop()
	}
	bootstrapTogether(nodes...)
	for _, n := range nodes {
		n.start()
	}
	isStuck := func(n *node) (bool, string) {
		st := n.status()
		return st.Status == "stuck" && strings.Contains(st.Remedy, "network.join to a member that stays, move their data_dir away"), fmt.Sprintf("%+v", st)
	}
	out.put("waits") // its cluster is unknown, which must not hide the cause
	nodes[1].awaitBody("/v1/spools", "cluster unknown is unknown")
	for _, n := range nodes {
		nodetest.Within(t, waitLimit, n.name+" to be stuck", func() (bool, string) { return isStuck(n) })
	}
	for _, n := range nodes[1:] {
		n.stop()
		n.wipe()
		n.outboxes = nil
	}
	if stuck, observed := isStuck(nodes[0]); !stuck {
		t.Errorf("the status changed while the other nodes were down: %s", observed)
	}
	startAll(nodes[1:]...)
	for _, n := range nodes {
		nodetest.Within(t, waitLimit, n.name+" to be in the network of n1", func() (bool, string) {
			st := n.status()
			return st.Status == "ok" && st.NetworkID == nodes[0].status().NetworkID, fmt.Sprintf("%+v", st)
		})
	}
}

func TestNetworksWithDifferentKeysAreStuck(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	nodes := []*node{w.member("n1"), w.member("n2")}
	for _, n := range nodes {
		withKey(w.networkKey(n.name+".key"), n)
		n.startReady()
		n.stop()
	}
	bootstrapTogether(nodes...)
	for _, n := range nodes {
		n.start()
	}
	for _, n := range nodes {
		n.awaitOutput([]string{"status"}, "stuck", "different network key", "the same file in network.key_file")
	}
}
