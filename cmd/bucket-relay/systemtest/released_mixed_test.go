package systemtest

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Networks are upgraded node by node, so released and current nodes must work together in any combination.
// The tests TestReleasedLatest* cover the latest release, so that a short run can select them.

func TestReleasedLatestAndCurrentNodesInOneNetwork(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	checkMixedNetwork(t, latestRelease, latestRelease)
}

func TestReleasedAndCurrentNodesInOneNetwork(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, released := range [][]release{{firstRelease, firstRelease}, {firstRelease, secondRelease}, {secondRelease, thirdRelease}, {fourthRelease, fifthRelease}} {
		t.Run(fmt.Sprint(released), func(t *testing.T) {
			t.Parallel()
			checkMixedNetwork(t, released...)
		})
	}
}

// checkMixedNetwork forms a network of three nodes, which send to each other in every mode. The nodes without an entry
// in released run the current version.
func checkMixedNetwork(t *testing.T, released ...release) {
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
		if i < len(released) {
			n.bin = released[i].binary(t)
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

func TestReleasedLatestNetworkIsUpgradedUnderLoad(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	checkUpgradeUnderLoad(t, latestRelease)
}

func TestReleasedNetworkIsUpgradedUnderLoad(t *testing.T) {
	tier.Full(t)
	forEachReleaseBefore(t, latestRelease, checkUpgradeUnderLoad)
}

// checkUpgradeUnderLoad upgrades a released network node by node, while files flow in modes all and one.
func checkUpgradeUnderLoad(t *testing.T, rel release) {
	w := newWorld(t)
	nodes, out, ins := newTrio(w)
	single := w.outbox("single", "one")
	ones := []*inbox{w.netInbox("o1", "one"), w.netInbox("o2", "one")}
	nodes[2].outboxes = append(nodes[2].outboxes, single)
	for i, in := range ones {
		nodes[i].inboxes = append(nodes[i].inboxes, in)
	}
	for _, n := range nodes {
		n.bin = rel.binary(t)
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

func TestReleasedLatestAndCurrentClientAndMember(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	checkMixedClientAndMember(t, latestRelease)
}

func TestReleasedAndCurrentClientAndMember(t *testing.T) {
	tier.Full(t)
	forEachReleaseBefore(t, latestRelease, checkMixedClientAndMember)
}

// checkMixedClientAndMember lets a client and a member of different versions send to each other, and then upgrades
// the older node.
func checkMixedClientAndMember(t *testing.T, rel release) {
	for _, behind := range []string{"client", "member"} {
		t.Run("released "+behind, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			member, client := w.releasedNetwork()
			old := map[string]*node{"client": client, "member": member}[behind]
			old.bin = rel.binary(t)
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

// Single files are relayed between versions. The uploader of 0.3.0 may hold back the terminating
// chunk of a single file's request; the current uploader does not. A collector of any version must
// not publish a file whose terminating chunk never arrives.
func TestReleasedNodesAndSingleFiles(t *testing.T) {
	tier.Full(t)
	forEachReleaseBefore(t, thirdRelease, func(t *testing.T, rel release) {
		released := rel.binary(t)
		for _, bins := range [][2]string{{"", released}, {released, ""}, {"", ""}} {
			w, s := newWorld(t), newSamples(1)
			in, out := w.inbox("c1", "json"), w.outbox("out", "json")
			up, down := w.node("up", out), w.node("down", in)
			up.bin, down.bin = bins[0], bins[1]
			startAll(down, up)
			reader, producer := readInbox(t, in.dir, takeSome), newProducer(t, out.dir, s)
			for range 5 {
				letInboxesIdle()
				sendUnterminatedBody(t, in)
				letInboxesIdle()
				producer.drop(1)
				reader.await(waitLimit, s.made())
				out.awaitEmpty(waitLimit)
			}
			in.checkStage()
			reader.check(s.made())
		}
	})
}

// sendUnterminatedBody sends a whole file without the terminating chunk, and checks that it is rejected.
func sendUnterminatedBody(t *testing.T, in *inbox) {
	t.Helper()
	conn, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: in.port})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	_, err = io.WriteString(conn, "PUT /cut HTTP/1.1\r\nHost: 127.0.0.1\r\nIdempotency-Key: cut\r\nUpload-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n4\r\ntext\r\n")
	if err = errors.Join(err, conn.CloseWrite()); err != nil {
		t.Fatal(err)
	}
	if response, err := io.ReadAll(conn); !strings.Contains(string(response), "short-body") {
		t.Fatalf("response to an unterminated body: %s, %v", response, err)
	}
}
