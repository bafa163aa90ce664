package systemtest

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Networks are upgraded node by node, so released and current nodes must work together in any combination.

// Two released nodes and a current one send to each other in every mode.
func TestReleasedAndCurrentNodesInOneNetwork(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	w := newWorld(t)
	modes := map[string]string{"all": `{"mode":"all"}`, "one": `{"mode":"one"}`, "key": `{"mode":"key","key":"^key-(\\d)"}`}
	ins := map[string][]*inbox{}
	var nodes []*node
	for i := range 3 {
		out := w.outbox(fmt.Sprintf("out%d", i), "all")
		out.nexthop = "[ { match: '^all-', cluster: all }, { match: '^one-', cluster: one }, { match: '^key-', cluster: key } ]"
		spools := []any{out}
		for mode := range modes {
			in := w.netInbox(fmt.Sprintf("%s%d", mode, i), mode)
			ins[mode] = append(ins[mode], in)
			spools = append(spools, in)
		}
		n := w.member(fmt.Sprintf("n%d", i), spools...)
		if i < 2 {
			n.bin = previousBinary(t)
		}
		nodes = append(nodes, n)
	}
	bootstrapTogether(nodes...)
	startAll(nodes...)
	for mode, settings := range modes {
		nodes[2].mustRequest(http.MethodPut, "/v1/clusters/"+mode, settings)
	}
	for _, n := range nodes {
		for _, of := range ins {
			for _, in := range of {
				n.awaitCollector(in.id)
			}
		}
	}
	awaitEqualTables(t, waitLimit, nodes...)

	files := map[string][]string{}
	// On a busy machine a collector may briefly count as down, and its routing keys move to
	// the next collector. The files of one routing key are then split over two collectors.
	// The test therefore repeats until one round has no split. If the versions chose
	// collectors differently, every round would have one.
	nodetest.Within(t, waitLimit, "each routing key to stay at one collector", func() (bool, string) {
		round := len(files["key"])
		for i, n := range nodes {
			for mode := range modes {
				var names []string
				for j := range 40 {
					names = append(names, fmt.Sprintf("%s-%d-%d-%d-%d", mode, j%10, round, i, j))
				}
				w.store(n.outboxes[0], names...)
				files[mode] = append(files[mode], names...)
			}
		}
		for _, n := range nodes {
			n.outboxes[0].awaitEmpty(waitLimit)
		}
		split := splitKeys(t, ins["key"], fmt.Sprintf("-%d-", round))
		return len(split) == 0, fmt.Sprintf("%q", split)
	})
	for _, in := range ins["all"] {
		readInboxOf(t, in.dir, identifyStored, nil).checkIDs(files["all"]...)
	}
	for _, mode := range []string{"one", "key"} {
		var dirs []string
		for _, in := range ins[mode] {
			dirs = append(dirs, in.dir)
		}
		readInboxesOf(t, dirs, identifyStored, nil).checkIDs(files[mode]...)
	}
}

// splitKeys returns the routing keys whose files of one round reached several collectors, with the
// IDs of those collectors.
func splitKeys(t *testing.T, ins []*inbox, round string) map[string][]string {
	t.Helper()
	at := map[string][]string{} // collectors by key
	for _, in := range ins {
		names, err := listNames(in.dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			rest, ok := strings.CutPrefix(name, "key-")
			if ok && strings.HasPrefix(rest[1:], round) && !slices.Contains(at[rest[:1]], in.id) {
				at[rest[:1]] = append(at[rest[:1]], in.id)
			}
		}
	}
	if len(at) != 10 {
		t.Errorf("%d routing keys, want 10", len(at))
	}
	maps.DeleteFunc(at, func(_ string, ids []string) bool { return len(ids) == 1 })
	return at
}

// A released network is upgraded node by node, while files flow in modes all and one.
func TestReleasedNetworkIsUpgradedUnderLoad(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	w := newWorld(t)
	nodes, out, ins := newTrio(w)
	single := w.outbox("single", "one")
	ones := []*inbox{w.netInbox("o1", "one"), w.netInbox("o2", "one")}
	nodes[2].outboxes = append(nodes[2].outboxes, single)
	for i, in := range ones {
		nodes[i].inboxes = append(nodes[i].inboxes, in)
	}
	for _, n := range nodes {
		n.bin = previousBinary(t)
	}
	startAll(nodes...)
	nodes[0].mustSetCluster("one", "one")
	for _, n := range nodes {
		for _, id := range []string{"c1", "c2", "o1", "o2"} {
			n.awaitCollector(id)
		}
	}
	awaitEqualTables(t, waitLimit, nodes...)
	toAll, toOne := startFlow(t, out, 19, 5*time.Millisecond), startFlow(t, single, 23, 5*time.Millisecond)
	readers := []*reader{readInbox(t, ins[0].dir, takeSome), readInbox(t, ins[1].dir, takeSome)}
	one := readInboxesOf(t, []string{ones[0].dir, ones[1].dir}, identifySample, takeSome)
	for _, n := range nodes {
		n.stop()
		n.bin = ""
		n.startReady()
		seen := one.seen()
		nodetest.Within(t, waitLimit, "files to flow after the upgrade", func() (bool, string) { return one.seen() > seen+50, "" })
	}
	toAll.stop()
	toOne.stop()
	out.awaitEmpty(waitLimit)
	single.awaitEmpty(waitLimit)
	for _, r := range readers {
		r.check(toAll.samples.made())
	}
	one.check(toOne.samples.made())
	awaitEqualTables(t, waitLimit, nodes...)
}

// A client and a member of different versions send to each other, before and after the upgrade of the older node.
func TestReleasedAndCurrentClientAndMember(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	for _, behind := range []string{"client", "member"} {
		t.Run("released "+behind, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			member, client := w.releasedNetwork()
			old := map[string]*node{"client": client, "member": member}[behind]
			old.bin = previousBinary(t)
			member.startReady()
			client.startReady()
			var sent []string
			for round := range 2 {
				for _, n := range []*node{member, client} {
					nodetest.Within(t, waitLimit, n.name+" knows both collectors", func() (bool, string) {
						table := n.table()
						return len(table.Clusters["to-client"].Collectors)*len(table.Clusters["to-member"].Collectors) == 1, fmt.Sprintf("%+v", table)
					})
				}
				var names []string
				for i := range 50 {
					names = append(names, fmt.Sprintf("round%d-%d", round, i))
				}
				for _, n := range []*node{member, client} {
					w.store(n.outboxes[0], names...)
				}
				for _, n := range []*node{member, client} {
					n.outboxes[0].awaitEmpty(waitLimit)
				}
				sent = append(sent, names...)
				if round == 0 {
					old.stop()
					old.bin = ""
					old.startReady()
				}
			}
			for _, n := range []*node{member, client} {
				readInboxOf(t, n.inboxes[0].dir, identifyStored, nil).checkIDs(sent...)
			}
		})
	}
}
