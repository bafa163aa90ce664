package systemtest

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// faultClusters holds three clusters for one fault. One has only a faulty collector. The other two,
// of modes all and one, also have a healthy collector.
type faultClusters struct {
	proxies                       [3]*faultProxy
	solo                          *inbox
	allFaulty, allHealthy         *inbox
	oneFaulty, oneHealthy         *inbox
	soloFiles, allFiles, oneFiles []string
	soloName, allName, name       string
}

// newFaultClusters creates the three clusters. In mode one, a file with an unknown outcome stays
// with its collector for longer than the test runs.
func newFaultClusters(w *world, name string) *faultClusters {
	s := &faultClusters{name: name + "-one", allName: name + "-all", soloName: name}
	w.cluster(s.name, "mode: one", "failover_after: 1h")
	s.solo = w.inbox(name, s.soloName)
	s.allFaulty, s.allHealthy = w.inbox(name+"-all-sick", s.allName), w.inbox(name+"-all-well", s.allName)
	s.oneFaulty, s.oneHealthy = w.inbox(name+"-one-sick", s.name), w.inbox(name+"-one-well", s.name)
	for i, in := range []*inbox{s.solo, s.allFaulty, s.oneFaulty} {
		s.proxies[i] = newFaultProxy(w.t, in, faults[name])
	}
	return s
}

func (s *faultClusters) inboxes() []any {
	return []any{s.solo, s.allFaulty, s.allHealthy, s.oneFaulty, s.oneHealthy}
}

func (s *faultClusters) drop(t *testing.T, outbox string) {
	s.soloFiles = dropFiles(t, outbox, s.soloName, fileSizes...)
	s.allFiles = dropFiles(t, outbox, s.allName, fileSizes...)
	s.oneFiles = dropFiles(t, outbox, s.name, fileSizes...)
}

// The test injects all faults at once. While they last, healthy collectors get their files and the
// other files stay claimed, with a reason. After the repair, every file arrives exactly once.
func TestFailingCollectorLosesNothingAndDelaysNoOthers(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	out := w.outbox("out", "well")
	out.nexthop = toCluster
	healthy := w.inbox("well", "well")
	spools := []any{healthy}
	byFault := map[string]*faultClusters{}
	for _, name := range slices.Sorted(maps.Keys(faults)) {
		byFault[name] = newFaultClusters(w, name)
		spools = append(spools, byFault[name].inboxes()...)
	}
	up, down := w.node("up", out), w.node("down", spools...)
	down.startReady()
	up.startReady()

	for _, s := range byFault {
		s.drop(t, out.dir)
	}
	healthyFiles := dropFiles(t, out.dir, "well", fileSizes...)

	awaitFiles(t, healthyFiles, healthy)
	for _, s := range byFault {
		awaitFiles(t, s.allFiles, s.allHealthy)
	}
	// A 507 proves that the collector did not publish the file, so in mode one the file goes to the
	// healthy collector. A 503 may come from a proxy and proves nothing, so those files keep
	// waiting.
	awaitFiles(t, byFault["responds-507"].oneFiles, byFault["responds-507"].oneHealthy)
	for name, s := range byFault {
		awaitReason(t, up, s.solo.id)
		if held := claimedOf(out, s.soloName); held != len(s.soloFiles) {
			t.Errorf("%s: %d of %d files are held while the fault lasts", name, held, len(s.soloFiles))
		}
		// The healthy collector's queue drops its entries only after the responses.
		nodetest.Within(t, waitLimit, name+": the files to be queued only for the failing collector", func() (bool, string) {
			held := claimedOf(out, s.allName)
			return held == len(s.allFiles), fmt.Sprintf("%d of %d files are held", held, len(s.allFiles))
		})
	}

	for _, s := range byFault {
		for _, f := range s.proxies {
			f.repair()
		}
	}
	out.awaitEmpty(2 * waitLimit)
	checkFiles(t, healthyFiles, healthy)
	for name, s := range byFault {
		t.Run(name, func(t *testing.T) {
			checkFiles(t, s.soloFiles, s.solo)
			checkFiles(t, s.allFiles, s.allHealthy)
			checkFiles(t, s.allFiles, s.allFaulty)
			checkFiles(t, s.oneFiles, s.oneFaulty, s.oneHealthy)
			if s.proxies[0].hits.Load() == 0 {
				t.Error("the fault was never triggered")
			}
		})
	}
	if dead := out.dead(); len(dead) > 0 {
		t.Errorf("temporary faults caused dead letters: %q", dead)
	}
}

// claimedOf counts the claimed files whose names start with the cluster's name.
func claimedOf(o *outbox, cluster string) (n int) {
	for _, c := range o.claimed() {
		// queues/<cluster>@<collector>/<epoch>.<seq>.<name>
		if parts := strings.SplitN(filepath.Base(c), ".", 3); len(parts) == 3 && strings.HasPrefix(parts[2], cluster+".") {
			n++
		}
	}
	return n
}

// awaitReason waits until the node reports why files for a collector are waiting.
func awaitReason(t testing.TB, n *node, collector string) {
	t.Helper()
	nodetest.Within(t, waitLimit, "reason why "+collector+" waits", func() (bool, string) {
		target := targetOf(n, collector)
		return target.State == httpapi.TargetBackoff && target.Reason != "" && target.Queued+target.InFlight > 0,
			fmt.Sprintf("%+v", target)
	})
}

// targetOf returns an uploading node's status for a collector.
func targetOf(n *node, collector string) httpapi.Target {
	n.w.t.Helper()
	var s httpapi.Spools
	n.spools(&s)
	for _, spool := range s.Spools {
		for _, target := range spool.Targets {
			if target.Collector == collector {
				return target
			}
		}
	}
	return httpapi.Target{}
}

// outboxOf returns the status of the node's first outbox.
func outboxOf(n *node) httpapi.Spool {
	n.w.t.Helper()
	var s httpapi.Spools
	n.spools(&s)
	for _, spool := range s.Spools {
		if spool.Kind == httpapi.KindOutbox {
			return spool
		}
	}
	return httpapi.Spool{}
}

// One of two collectors is down. In mode all, the other collector gets its files at once and the
// first catches up later. In modes one and key, the other collector gets all files.
func TestOneOfTwoCollectorsDown(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	t.Run("all", func(t *testing.T) {
		w := newRaceWorld(t)
		out, a, b := w.outbox("out", "c"), w.inbox("a", "c"), w.inbox("b", "c")
		up, downA, downB := w.node("up", out), w.node("down-a", a), w.node("down-b", b)
		downA.startReady()
		up.startReady()
		readA, readB := readInbox(t, a.dir, takeSome), readInbox(t, b.dir, takeSome)
		s := newSamples(21)
		newProducer(t, out.dir, s).drop(100)
		readA.await(waitLimit, s.made())
		awaitReason(t, up, "b")
		out.awaitClaimed(s.made())

		downB.startReady()
		readB.await(waitLimit, s.made())
		out.awaitEmpty(waitLimit)
		readA.check(s.made())
		readB.check(s.made())
	})
	for _, mode := range [][]string{{"mode: one"}, {"mode: key", "key: '^([0-9]*)-'"}} {
		t.Run(mode[0], func(t *testing.T) { testOtherTakesOver(t, mode) })
	}
}

// testOtherTakesOver tests a mode in which one collector gets each file. After a refused
// connection, files go to the other collector at once. Files in flight to a killed collector wait
// for it, because it may have them. A restarted collector gets its share again.
func testOtherTakesOver(t *testing.T, mode []string) {
	w := newWorld(t)
	w.cluster("c", append(mode, "failover_after: 1h")...)
	out, a, b := w.outbox("out", "c"), w.inbox("a", "c"), w.inbox("b", "c")
	up, downA, downB := w.node("up", out), w.node("down-a", a), w.node("down-b", b)
	downA.startReady()
	up.startReady()
	r := readInboxesOf(t, []string{a.dir, b.dir}, identifySample, nil)
	s := newSamples(22)
	p := newProducer(t, out.dir, s)
	p.drop(100)
	r.await(waitLimit, s.made())
	out.awaitEmpty(waitLimit)

	downB.startReady()
	nodetest.Within(t, waitLimit, "files at the restarted collector b", func() (bool, string) {
		p.drop(5)
		return len(inboxNames(t, b)) > 0, fmt.Sprintf("%+v", targetOf(up, "b"))
	})
	p.drop(300)
	downB.kill()
	p.drop(100)
	downB.restart()
	downB.awaitReady()
	r.await(waitLimit, s.made())
	out.awaitEmpty(waitLimit)
	r.check(s.made())
}

// Files for an empty or unknown cluster wait with a reason, while other files flow. They are
// delivered after SIGHUP loads a corrected static file.
func TestEmptyClusterDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	out := w.outbox("out", "well")
	out.nexthop = toCluster
	healthy, late := w.inbox("well", "well"), w.inbox("late", "late")
	lateMembers := w.cluster("late").members
	w.cluster("late").members = nil
	w.cluster("empty")
	up, down := w.node("up", out), w.node("down", healthy, late)
	down.startReady()
	up.startReady()

	var stuck []string
	for _, cluster := range []string{"empty", "nobody-knows", "late"} {
		stuck = append(stuck, dropFiles(t, out.dir, cluster, fileSizes...)...)
	}
	awaitFiles(t, dropFiles(t, out.dir, "well", fileSizes...), healthy)
	awaitWaiting(t, up, "empty", "has no inboxes")
	awaitWaiting(t, up, "nobody-knows", "unknown")
	if left := len(out.waiting()); left != len(stuck) {
		t.Errorf("%d files wait in the outbox, want %d", left, len(stuck))
	}

	static := filepath.Join(w.dir, "up-static.yaml")
	w.writeFile(static, "clusters: [ no mapping ]\n")
	up.sighup("the previous one stays")
	if !strings.Contains(up.output(), filepath.Base(static)) {
		t.Errorf("the log does not name the invalid file\n%s", up.tail())
	}
	awaitFiles(t, dropFiles(t, out.dir, "well", 1, 2, 3), healthy) // the old table still applies

	w.cluster("late").members = lateMembers
	w.writeFile(static, w.table())
	up.sighup("")
	awaitFiles(t, stuck[2*len(fileSizes):], late)
	nodetest.Within(t, waitLimit, "only files without a collector to remain", func() (bool, string) {
		left := append(out.waiting(), out.claimed()...)
		return len(left) == 2*len(fileSizes), fmt.Sprintf("%q", left)
	})
}

// awaitWaiting waits until the outbox reports a reason containing fragment for a cluster's files.
func awaitWaiting(t testing.TB, n *node, cluster, fragment string) {
	t.Helper()
	nodetest.Within(t, waitLimit, "reason for files of "+cluster, func() (bool, string) {
		spool := outboxOf(n)
		ok := slices.ContainsFunc(spool.Waiting, func(w httpapi.Waiting) bool {
			return strings.Contains(w.Reason, cluster) && strings.Contains(w.Reason, fragment) && w.Files == len(fileSizes)
		})
		return ok, fmt.Sprintf("%+v", spool.Waiting)
	})
}

// sighup sends SIGHUP and waits for a new log line that contains fragment, unless fragment is empty.
func (n *node) sighup(fragment string) {
	n.w.t.Helper()
	before := len(n.output())
	if err := n.cmd.Process.Signal(syscall.SIGHUP); err != nil {
		n.w.t.Fatal(err)
	}
	if fragment == "" {
		return
	}
	nodetest.Within(n.w.t, waitLimit, "the log line "+fragment, func() (bool, string) {
		text := n.output()[before:]
		return strings.Contains(text, fragment), text
	})
}

// Files without a matching rule are delivered after a reload corrects the rules.
func TestReloadedRulesMoveWaitingFiles(t *testing.T) {
	t.Parallel()
	w := newRaceWorld(t)
	out := w.outbox("out", "well")
	healthy := w.inbox("well", "well")
	out.nexthop = `'name startsWith "other." ? "well" : nil'`
	up, down := w.node("up", out), w.node("down", healthy)
	down.startReady()
	up.startReady()
	files := dropFiles(t, out.dir, "well", fileSizes...)
	other := dropFiles(t, out.dir, "other", fileSizes...)
	awaitFiles(t, other, healthy)
	nodetest.Within(t, waitLimit, "reason why files are left", func() (bool, string) {
		spool := outboxOf(up)
		return spool.Queued == len(files) && len(spool.Waiting) == 1, fmt.Sprintf("%+v", spool)
	})

	config := filepath.Join(w.dir, "up.yaml")
	good, err := os.ReadFile(config)
	if err != nil {
		t.Fatal(err)
	}
	w.writeFile(config, strings.ReplaceAll(string(good), `startsWith "other."`, `startsWith (`))
	up.sighup("the previous one stays")
	awaitFiles(t, dropFiles(t, out.dir, "other", 5, 6), healthy)
	w.writeFile(config, strings.ReplaceAll(string(good), `"other."`, `""`))
	up.sighup("")
	awaitFiles(t, files, healthy)
	out.awaitEmpty(waitLimit)
	if status, body := httpGet(t.Context(), up.admin+"/readyz"); status != http.StatusOK {
		t.Errorf("not ready after reloads: %d %s", status, body)
	}
}
