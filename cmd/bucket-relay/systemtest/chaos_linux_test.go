package systemtest

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The chaos tests are in these files:
//
//   - chaos_linux_test.go builds the network and runs a seeded sequence of faults;
//   - chaos_faults_linux_test.go defines the faults;
//   - chaos_oracle_linux_test.go produces the files and checks where they arrive;
//   - chaos_history_linux_test.go compares the history with the files that arrived;
//   - chaos_root_test.go adds real partitions between network namespaces;
//   - chaos_chain_linux_test.go destroys the machines of a chain of consumers;
//   - chaos_chain_oracle_linux_test.go checks what those consumers have processed.

// TestChaos kills, pauses and replaces nodes and changes tokens while files flow. The
// expected result follows from the configuration, not from the table, so the test also finds
// a collector that was missing from the table for a moment. Every collector of a cluster of
// mode all must publish every file once. In mode one, exactly one collector must publish it.
// A collector without the right for its cluster must receive nothing. The history must list
// each file that arrived, with its sender, or report a gap.
//
// BUCKET_RELAY_SEED repeats the faults of a run, though not their exact timing.
func TestChaos(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := newChaos(t)
	c.partition = c.pause
	c.run(c.allFaults())
}

// The clusters of the chaos tests.
const (
	chaosAll        = "all"        // mode all
	chaosRestricted = "restricted" // mode all; the narrow token does not cover it
	chaosOne        = "one"        // mode one, without fail-over of files in doubt
)

var chaosClusters = []string{chaosAll, chaosRestricted, chaosOne}

// chaos is a network of three members and two clients. Only the test's goroutine uses it.
type chaos struct {
	*world
	seed    uint64
	rng     *rand.Rand // no draw may depend on timing, so that a seed repeats the faults
	members []*node    // n1 sends; n2 and n3 collect
	source  *node      // a client that sends
	site    *node      // a client that collects; it starts without a token
	senders []*node
	oracle  *oracle

	partition func() // cuts nodes off and reconnects them
	siteToken string // ID of the site's token; empty while the network is still open

	closed      time.Time          // when the last node began to reject plaintext
	sourceToken string             // ID of the source's token
	identities  map[*node][]string // the IDs that each node and its collectors have had
	replaced    map[*node]bool     // the nodes that have lost their data directory
}

// newChaos configures the nodes without starting them.
func newChaos(t *testing.T) *chaos {
	t.Helper()
	w, seed := newWorld(t), seedOf(t)
	t.Logf("seed %d", seed)
	c := &chaos{world: w, seed: seed, rng: rand.New(rand.NewPCG(seed, 3)), identities: map[*node][]string{}, replaced: map[*node]bool{}}
	c.members = []*node{w.member("n1"), w.member("n2"), w.member("n3")}
	c.source, c.site = w.client("source", c.members), w.client("site", c.members)
	c.senders = []*node{c.members[0], c.source}
	for _, cluster := range chaosClusters {
		for _, n := range c.senders {
			n.outboxes = append(n.outboxes, w.outbox(n.name+"-"+cluster, cluster))
		}
		for _, n := range []*node{c.members[1], c.members[2], c.site} {
			in := w.netInbox(n.name+"-"+cluster, cluster)
			if n != c.members[1] {
				in.id = "" // the node derives the ID from its name and the path
			}
			n.inboxes = append(n.inboxes, in)
		}
	}
	return c
}

// run starts the network, injects the faults in order, and checks the result.
func (c *chaos) run(faults []func()) {
	c.start()
	c.oracle = startOracle(c.world, c.seed, c.senders)
	c.awaitRecovery()
	for _, inject := range faults {
		inject()
		c.awaitRecovery()
	}
	c.widenToken()
	c.logf("end")
	c.oracle.check()
	c.checkHistory()
}

// start forms a network that has a network key but still accepts clients without a token.
// It returns when the senders know every collector.
func (c *chaos) start() {
	bootstrapTogether(c.members...)
	withKey(c.networkKey("key"), c.members...)
	c.source.net.servers, c.site.net.servers = nil, nil
	for _, n := range c.members {
		n.net.insecure = true
		n.http = withLocalToken(n)
		c.source.net.servers = append(c.source.net.servers, n.https(""))
		c.site.net.servers = append(c.site.net.servers, n.admin)
	}
	c.source.net.insecure, c.site.net.insecure = true, true
	startAll(c.members...)
	c.members[0].mustRequest(http.MethodPut, "/v1/clusters/"+chaosOne, `{"mode":"one","failover_after":"never"}`)
	c.sourceToken = c.issueToken(c.source, "send", chaosClusters...)
	c.source.net.options = []string{"token_file: " + c.tokenFile(c.source)}
	startAll(c.source, c.site)
	for _, sender := range c.senders {
		for _, cluster := range chaosClusters {
			sender.awaitIDs(cluster, 3)
		}
		sender.awaitMode(chaosOne, "one")
	}
}

// awaitRecovery waits until the network is healthy and new files reach every collector
// that should get them. Older files may still be queued.
func (c *chaos) awaitRecovery() {
	c.t.Helper()
	awaitSpareVoter(c.t, c.members)
	c.oracle.awaitNewFiles()
	c.recordIdentities()
}

// awaitSpareVoter waits until a network of three members can lose a voter.
func awaitSpareVoter(t testing.TB, members []*node) {
	t.Helper()
	for _, n := range members {
		n.awaitReady()
	}
	nodetest.Within(t, waitLimit, "three healthy voters", func() (bool, string) {
		var health struct {
			Healthy   bool
			Voters    int
			Tolerance int `json:"failure_tolerance"`
		}
		members[0].get("/v1/health", &health)
		return health.Healthy && health.Voters == 3 && health.Tolerance == 1, fmt.Sprintf("%+v", health)
	})
}

// logf logs a step with the number of the next file, which relates lost files to a fault.
func (c *chaos) logf(format string, args ...any) {
	c.t.Helper()
	c.t.Logf("%s file %4d: %s", time.Now().Format("15:04:05.000"), c.oracle.made(), fmt.Sprintf(format, args...))
}

// hold keeps the current fault in place for a random time. It waits until at least 5 more files per
// cluster have been produced, and at most the given number.
func (c *chaos) hold(most int) {
	c.t.Helper()
	until := c.oracle.made() + 5 + c.rng.IntN(most-4)
	nodetest.Within(c.t, waitLimit, "more files", func() (bool, string) { return c.oracle.made() >= until, "" })
}

// pick returns at least one random node and at most the given number. It never returns the nodes in
// except.
func (c *chaos) pick(most int, except ...*node) []*node {
	nodes := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return slices.Contains(except, n) })
	c.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes[:1+c.rng.IntN(most)]
}

// pause simulates a partition without needing root, by suspending nodes with SIGSTOP. A suspended
// process keeps its connections open but does not respond.
func (c *chaos) pause() {
	nodes := c.pick(2)
	c.logf("pause %s", nodeNames(nodes))
	signal := func(sig syscall.Signal) {
		for _, n := range nodes {
			if err := n.cmd.Process.Signal(sig); err != nil {
				c.t.Fatalf("signal %s: %v", n.name, err)
			}
		}
	}
	signal(syscall.SIGSTOP)
	c.hold(longOutage)
	signal(syscall.SIGCONT)
}

func nodeNames(nodes []*node) string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.name)
	}
	return strings.Join(names, ", ")
}
