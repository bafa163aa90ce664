package systemtest

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// With two of three nodes killed, files still flow at the same rate to the known collectors, and
// writes to the table are rejected within a second.
func TestFilesFlowWithoutQuorum(t *testing.T) {
	tier.Measured(t)
	const span = 10 * time.Second
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.netInbox("c1", "c")
	nodes := []*node{w.member("n1", out, in), w.member("n2"), w.member("n3")}
	bootstrapTogether(nodes...)
	startAll(nodes...)
	nodes[0].awaitCollector("c1")
	r := readInbox(t, in.dir, takeSome)
	f := startFlow(t, out, 11, 5*time.Millisecond)
	nodetest.Within(t, waitLimit, "files to flow", func() (bool, string) { return r.seen() > 20, "" })
	before := f.share(r, span)
	nodes[1].kill()
	nodes[2].kill()
	after := f.share(r, span)
	t.Logf("of the files dropped %.3f arrived in the same time with a quorum, %.3f without", before, after)
	if after < 0.9*before {
		t.Errorf("without a quorum %.3f of the files arrived, before %.3f", after, before)
	}
	for path, want := range map[string]int{"/healthz": 200, "/readyz": 503, "/readyz?noleader": 200} {
		if status, body := nodes[0].httpGet(path); status != want {
			t.Errorf("%s without a quorum: %d %s, want %d", path, status, body, want)
		}
	}
	var took durations
	for range 5 {
		begun := time.Now()
		status, body := nodes[0].setCluster("late", "one")
		took = append(took, time.Since(begun))
		if status != 503 || !strings.Contains(body, `"code":"no-`) {
			t.Fatalf("a write without a quorum: %d %s", status, body)
		}
	}
	t.Logf("a write without a quorum is refused after %v (median), %v (longest)", took.quantile(0.5), took.quantile(1))
	if !took.meets(time.Second) {
		t.Errorf("refused after %v, want within 1 s", took)
	}
	// After a restart without peers, the node sends according to the table on its disk.
	nodes[0].kill()
	nodes[0].start()
	seen := r.seen()
	nodetest.Within(t, waitLimit, "files flow after a restart alone", func() (bool, string) {
		return r.seen() > seen+10, fmt.Sprintf("%d files", r.seen())
	})
	f.checkAll(t, out, r)
}

func TestNetworkRecoversQuicklyAfterAllNodesAreKilled(t *testing.T) {
	tier.Measured(t)
	const filesLimit, leaderLimit = time.Second, 3 * time.Second
	const rounds = 5
	w := newWorld(t)
	nodes, out, ins := newTrio(w)
	startAll(nodes...)
	nodes[0].awaitCollectors("c1", "c2")
	f := startFlow(t, out, 13, 5*time.Millisecond)
	readers := []*reader{readInbox(t, ins[0].dir, takeSome), readInbox(t, ins[1].dir, takeSome)}
	var files, leads durations
	for range rounds {
		for _, n := range nodes {
			n.kill()
		}
		seen := readers[0].seen()
		begun := time.Now()
		for _, n := range nodes {
			n.start()
		}
		nodetest.Within(t, waitLimit, "files to flow", func() (bool, string) { return readers[0].seen() > seen, "" })
		files = append(files, time.Since(begun))
		awaitLeader(t, nodes...)
		leads = append(leads, time.Since(begun))
		for _, n := range nodes {
			n.awaitReady()
		}
	}
	t.Logf("all killed and restarted: files after %v (longest %v), a leader after %v (longest %v)",
		files.quantile(0.5), files.quantile(1), leads.quantile(0.5), leads.quantile(1))
	if !files.meets(filesLimit) {
		t.Errorf("files after %v, want within %v", files, filesLimit)
	}
	if !leads.meets(leaderLimit) {
		t.Errorf("a leader after %v, want within %v", leads, leaderLimit)
	}
	f.checkAll(t, out, readers...)
}

// The test restarts the nodes one at a time, under load.
func TestRollingRestartLosesNothing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	restarts := tier.Sample(t, 3, 9)
	w := newWorld(t)
	nodes, out, ins := newTrio(w)
	startAll(nodes...)
	nodes[0].awaitCollectors("c1", "c2")
	f := startFlow(t, out, 17, 3*time.Millisecond)
	readers := []*reader{readInbox(t, ins[0].dir, takeSome), readInbox(t, ins[1].dir, takeSome)}
	var written []string
	for i := range restarts {
		n := nodes[i%len(nodes)]
		n.stop()
		name := fmt.Sprintf("during%d", i)
		timeToWrite(t, time.Now(), nodes[(i+1)%len(nodes)], name)
		written = append(written, name)
		n.start()
		n.awaitReady()
	}
	f.checkAll(t, out, readers...)
	awaitEqualTables(t, waitLimit, nodes...)
	table := nodes[0].table()
	for _, name := range written {
		if _, ok := table.Clusters[name]; !ok {
			t.Errorf("acknowledged write %s is gone", name)
		}
	}
}

// A client node sends to members and collects from them while its servers are killed one at a time.
func TestClientFollowsTheNetwork(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newRaceWorld(t)
	nodes, _, ins := newTrio(w)
	startAll(nodes...)
	out, in := w.outbox("far", "c"), w.netInbox("far", "back")
	back := w.outbox("home", "back")
	nodes[1].kill()
	nodes[1].outboxes = append(nodes[1].outboxes, back)
	nodes[1].startReady()
	far := w.client("far", nodes, out, in)
	far.startReady()
	nodes[1].awaitCollector("far")
	if st := far.status(); st.Role != "client" || st.NetworkID != nodes[0].status().NetworkID {
		t.Errorf("%+v", st)
	}
	far.awaitCollectors("c1", "c2", "far")
	mustRelay(t, out, ins, 20)
	mustRelay(t, back, []*inbox{in}, 20)
	nodes[0].kill()
	mustRelay(t, out, ins, 20)
	if _, ok := far.collector("far"); !ok {
		t.Error("the client's collector left the table despite its heartbeats")
	}
	far.stop()
	awaitAbsent(t, waitLimit, "far", nodes[1])
	// With all members down, the client starts from the table on its disk.
	for _, n := range nodes {
		if n.running() {
			n.kill()
		}
	}
	if _, err := os.Stat(far.dataDir() + "/table.json"); err != nil {
		t.Error(err)
	}
	far.start()
	nodetest.Within(t, waitLimit, "the client to load the table from disk", func() (bool, string) {
		_, ok := far.collector("c1")
		return ok, fmt.Sprintf("%+v", far.table())
	})
}

// Files must wait for a client that is down, even though the cluster's other collector already has them.
func TestRestartedClientReceivesQueuedFiles(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	home, out := w.member("home", w.netInbox("near", "c")), w.outbox("home", "c")
	home.outboxes = append(home.outboxes, out)
	bootstrapTogether(home)
	home.startReady()
	in := w.netInbox("far", "c")
	far := w.client("far", []*node{home}, in)
	far.startReady()
	home.awaitCollector("near")
	home.awaitCollector("far")
	far.kill()
	s := newSamples(63)
	newProducer(t, out.dir, s).drop(20)
	awaitAbsent(t, waitLimit, "far", home)
	out.awaitClaimed(20)
	far.startReady()
	r := readInbox(t, in.dir, takeSome)
	r.await(waitLimit, s.made())
	r.check(s.made())
	out.awaitEmpty(waitLimit)
	nodetest.Within(t, waitLimit, "the collector to be present again", func() (bool, string) {
		c, present := home.collector("far")
		return present && c.Absent == "", fmt.Sprintf("%+v", c)
	})
}

// A node leaves, rejoins with a new identity, is killed, and is then removed by the operator.
func TestLeaveRemovesANodePermanently(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	nodes, out, ins := newTrio(w)
	fourth := w.member("n4", w.netInbox("c4", "c"))
	startAll(nodes...)
	joinVia(nodes[0], fourth)
	fourth.startReady()
	nodes[0].awaitCollector("c4")
	was := fourth.status()
	if status, body := fourth.httpDo("POST", "/v1/leave", ""); status/100 != 2 {
		t.Fatalf("leave: %d %s", status, body)
	}
	if code := fourth.awaitEnd(waitLimit).ExitCode(); code != 0 {
		t.Errorf("exit code %d\n%s", code, fourth.tail())
	}
	nodetest.Within(t, waitLimit, "the removal of the departed node's collector", func() (bool, string) {
		_, ok := nodes[0].collector("c4")
		return !ok, fmt.Sprintf("%+v", nodes[0].table())
	})
	fourth.startReady()
	if st := fourth.status(); st.NodeID == was.NodeID || st.NetworkID != was.NetworkID {
		t.Errorf("after leaving it is %+v, was %+v", st, was)
	}
	nodes[0].awaitCollector("c4")
	if status, body := nodes[0].httpDo("DELETE", "/v1/members/n4", ""); status != 409 {
		t.Errorf("removing a node that is alive: %d %s", status, body)
	}
	fourth.kill()
	nodetest.Within(t, waitLimit, "the dead node can be removed", func() (bool, string) {
		status, body := nodes[0].httpDo("DELETE", "/v1/members/n4", "")
		return status/100 == 2, fmt.Sprintf("%d %s", status, body)
	})
	for _, n := range nodes { // a node that still lists the collector would queue files for it
		nodetest.Within(t, waitLimit, "the removal of the dead node's collector at "+n.name, func() (bool, string) {
			_, ok := n.collector("c4")
			return !ok, fmt.Sprintf("%+v", n.table())
		})
	}
	nodes[0].awaitCollectors("c1", "c2")
	mustRelay(t, out, ins, 10)
}
