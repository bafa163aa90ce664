package systemtest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"iter"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// crashCase describes how to reach one crash point.
type crashCase struct {
	owner    string // node that reaches the point: "up" or "down"
	left     string // what must be on disk at the crash: "claims", "stage", "dead", "archive", or "" for no check
	scenario scenario
}

// crashCases lists every crash point of the spool. The test fails if a point is missing or its
// scenario does not reach it. See pointOf for the format of the names.
var crashCases = map[string]crashCase{
	"U0.claim-renamed": {"up", "claims", plain},
	"U1.claimed":       {"up", "claims", plain},
	"U1.body-moved":    {"up", "claims", sharing},
	"U1.done-marker":   {"up", "claims", doneFile},
	"U4.before-remove": {"up", "claims", plain},
	"U6.removed":       {"up", "", plain},
	"U6.body-removed":  {"up", "claims", sharing},
	"U6.archived":      {"up", "archive", archiving},
	"U7.dead-reason":   {"up", "dead", refusing},
	"U7.dead-moved":    {"up", "dead", refusing},

	"U1.moved after a change": {"up", "claims", rewriting},
	"U1.moved to another":     {"up", "claims", rebinding},
	"U1.moved in a retry":     {"up", "claims", retrying},

	"S1.stage-created":  {"down", "stage", plain},
	"S2.stage-half":     {"down", "stage", halves},
	"S2.stage-written":  {"down", "stage", plain},
	"S3.stage-synced":   {"down", "stage", plain},
	"S4.stage-dir":      {"down", "stage", plain},
	"S5.prepared":       {"down", "stage", plain},
	"S6.published-some": {"down", "stage", plain},
	"S6.published":      {"down", "", plain},
	"S7.inbox-synced":   {"down", "", plain},
	"S8.answered":       {"down", "", plain},
	"S9.delivered":      {"down", "", plain},
	"C1.partial-kept":   {"down", "stage", cutting},
	"C3.recovered-some": {"down", "", recovering},

	"U1.claimed alone":   {"up", "claims", oneByOne},
	"S6.published alone": {"down", "", oneByOne},
}

// The test kills the process at each crash point and restarts it. No file may be lost, published
// twice or visible while incomplete. The crash happens either the first time that the process
// reaches the point or at a later time. The sample tries one of the two in every fourth case.
func TestEveryCrashPoint(t *testing.T) {
	t.Parallel()
	if runtime.GOOS == "windows" {
		t.Skip("the scenarios need SIGHUP")
	}
	checkPoints(t, maps.Keys(crashCases))
	seed := seedOf(t)
	step := tier.Sample(t, 4, 1)
	for i, name := range slices.Sorted(maps.Keys(crashCases)) {
		if (i+1)%step != 0 {
			continue
		}
		rng := rand.New(rand.NewPCG(seed, uint64(i)))
		crossings := []int{1, 2 + rng.IntN(5)}
		if step > 1 {
			crossings = crossings[rng.IntN(2):][:1]
		}
		for _, nth := range crossings {
			t.Run(fmt.Sprintf("%s:%d", name, nth), func(t *testing.T) {
				t.Parallel()
				runCrash(t, pointOf(name), nth, crashCases[name])
			})
		}
	}
}

// pointOf returns the crash point at the start of name. Any further words distinguish several ways
// to reach the same point.
func pointOf(name string) string {
	point, _, _ := strings.Cut(name, " ")
	return point
}

// checkPoints fails the test unless the names cover exactly the declared crash points.
func checkPoints(t *testing.T, names iter.Seq[string]) {
	t.Helper()
	declared, named := declaredPoints(t, "crash.go"), map[string]bool{}
	for name := range names {
		named[pointOf(name)] = true
		if !slices.Contains(declared, pointOf(name)) {
			t.Errorf("the spool has no crash point %s", pointOf(name))
		}
	}
	for _, point := range declared {
		if !named[point] {
			t.Errorf("no test case covers crash point %s", point)
		}
	}
}

// declaredPoints parses the crash points from a source file of spool/disk, which packages below cmd
// may not import.
func declaredPoints(t *testing.T, name string) []string {
	t.Helper()
	source := filepath.Join(repoRoot, "spool", "disk", name)
	file, err := parser.ParseFile(token.NewFileSet(), source, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	var points []string
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || len(spec.Values) != 1 {
			return true
		}
		if kind, ok := spec.Type.(*ast.Ident); ok && kind.Name == "CrashPoint" {
			point, err := strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
			if err != nil {
				t.Fatal(err)
			}
			points = append(points, point)
		}
		return true
	})
	if len(points) == 0 {
		t.Fatalf("no crash points in %s", source)
	}
	return points
}

// maxWaves limits how often a scenario is repeated to reach its crash point.
const maxWaves = 40

// crashRun is the state of one crash test. The owner is the node that reaches the crash point.
type crashRun struct {
	*world
	point string
	nth   int

	up, down, owner *node
	out             *outbox
	in              *inbox    // of down
	reader          *reader   // of in
	others          []*reader // of other inboxes, which each get every file
	also            []string  // directories of inboxes that share the files with in
	crashed         bool      // the owner has reached the crash point
	cutProxy        *cutProxy // between up and down, in some scenarios
	producer        *producer
	samples         *samples
}

// scenario is a way to reach a crash point.
type scenario struct {
	// build configures the world before any node starts.
	build func(*crashRun)
	// prepare runs once, when both nodes are ready; nil does nothing.
	prepare func(*crashRun)
	// wave sends one round of files, which makes the owner reach the crash point at least once. It
	// returns early if the owner dies.
	wave func(*crashRun)
	// finish resolves the remaining files after the restart and one more wave. It may be nil.
	finish func(*crashRun)
}

// runCrash repeats a scenario until the owner dies, restarts the owner without the crash point, and
// checks the invariants.
func runCrash(t *testing.T, point string, nth int, c crashCase) {
	w := newWorld(t)
	r := &crashRun{world: w, point: point, nth: nth, samples: newSamples(uint64(nth))}
	c.scenario.build(r)
	r.up.bin, r.down.bin = crashBinary(t), crashBinary(t)
	r.owner = map[string]*node{"up": r.up, "down": r.down}[c.owner]
	r.producer = newProducer(t, r.out.dir, r.samples)
	r.reader = readInboxesOf(t, append(r.also, r.in.dir), identifySample, takeSome)

	r.down.startReady(r.crashEnv(r.down)...)
	r.up.startReady(r.crashEnv(r.up)...)
	if c.scenario.prepare != nil {
		c.scenario.prepare(r)
	}
	for i := 0; !r.died(); i++ {
		if i == maxWaves {
			t.Fatalf("%s was not crossed %d times in %d waves", point, nth, maxWaves)
		}
		c.scenario.wave(r)
	}
	r.checkDeath(c.left)
	r.crashed = true
	r.owner.restart()
	r.owner.awaitReady()
	c.scenario.wave(r)
	if c.scenario.finish != nil {
		c.scenario.finish(r)
	}
	r.checkInvariants()
}

// crashEnv returns the environment that arms the crash point, if n is the owner and has not crashed yet.
func (r *crashRun) crashEnv(n *node) []string {
	if n != r.owner || r.crashed {
		return nil
	}
	return []string{fmt.Sprintf("BUCKET_RELAY_CRASH=%s:%d", r.point, r.nth)}
}

func (r *crashRun) died() bool { return !r.owner.running() }

// awaitOr waits for a condition, or for the death of the owner.
func (r *crashRun) awaitOr(what string, cond func() (bool, string)) {
	r.t.Helper()
	nodetest.Within(r.t, waitLimit, what, func() (bool, string) {
		if r.died() {
			return true, "dead"
		}
		return cond()
	})
}

// awaitDelivered waits until every file is published and has left the outbox, or the owner is dead.
func (r *crashRun) awaitDelivered() {
	r.t.Helper()
	r.awaitOr("files delivered", func() (bool, string) {
		seen, claimed, waiting := r.reader.seen(), r.out.claimed(), r.out.waiting()
		return seen == r.samples.made() && len(claimed)+len(waiting) == 0,
			fmt.Sprintf("%d of %d published, claimed %q, waiting %q", seen, r.samples.made(), claimed, waiting)
	})
}

// checkDeath checks that the owner died at the crash point and left the expected files on disk.
func (r *crashRun) checkDeath(left string) {
	r.t.Helper()
	n := r.owner
	if !n.killedBySIGKILL() || !strings.Contains(n.output(), "crash point "+r.point+" reached") {
		r.t.Fatalf("%s did not die at crash point %s: %v\n%s", n.name, r.point, n.state, n.tail())
	}
	present := true
	switch left {
	case "claims":
		present = len(r.out.claimed()) > 0
	case "dead":
		present = len(r.out.dead()) > 0
	case "stage":
		present = len(r.in.staged()) > 0
	case "archive":
		present = len(listFiles(r.t, filepath.Join(r.dir, "archive"))) > 0
	}
	if !present {
		r.t.Fatalf("%s was crossed without any %s on disk", r.point, left)
	}
}

// checkInvariants waits for all deliveries and checks that each file was published exactly once.
func (r *crashRun) checkInvariants() {
	r.t.Helper()
	for _, reader := range append(r.others, r.reader) {
		reader.await(waitLimit, r.samples.made())
	}
	r.out.awaitEmpty(waitLimit)
	r.in.checkStage()
	r.checkHistory()
	r.up.stop()
	r.down.stop()
	for _, reader := range append(r.others, r.reader) {
		reader.check(r.samples.made())
	}
	if dead := r.out.dead(); len(dead) > 0 {
		r.t.Errorf("dead/ is not empty: %q", dead)
	}
}
