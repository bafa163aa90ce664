package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// The test measures throughput to a healthy collector while the same outbox has files for a
// collector that drops all packets. The baseline is a second outbox in the same process. Runs
// alternate so that other load affects both equally. The loss must be less than 10 %.
func TestBlackHoleDoesNotSlowOtherCollectors(t *testing.T) {
	tier.Measured(t)
	t.Run("no handshake", func(t *testing.T) {
		measureBesideBlackHole(t, func(_ *testing.T, _ *world, unreachable *inbox) {
			unreachable.listed.port = int(nodetest.BlackHole(t, "127.0.0.1:0").Port())
		})
	})
	t.Run("stopped process", func(t *testing.T) {
		measureBesideBlackHole(t, func(t *testing.T, w *world, unreachable *inbox) {
			n := w.node("sick", unreachable)
			n.startReady()
			signalProcess(t, n, syscall.SIGSTOP)
			t.Cleanup(func() { signalProcess(t, n, syscall.SIGCONT) })
		})
	})
}

// The size of one run. Only 1 % of the files are for the unreachable collector, so that the cost of
// claiming them does not affect the measurement.
const (
	holeFiles = 2000
	holeStuck = holeFiles / 100
	holeBytes = 1 << 10
)

// measureBesideBlackHole compares the throughput of two outboxes. The function swallow makes one
// collector unreachable. The first outbox also has files for that collector, and the second has the
// same number of files that match no rule.
func measureBesideBlackHole(t *testing.T, swallow func(*testing.T, *world, *inbox)) {
	w := newWorld(t)
	beside, alone := w.outbox("beside", "a"), w.outbox("alone", "b")
	// Both outboxes scan the undeliverable files, but only one claims them.
	beside.nexthop, alone.nexthop = toCluster, `'name startsWith "sick." ? nil : "b"'`
	a, b, unreachable := w.inbox("a", "a"), w.inbox("b", "b"), w.inbox("sick", "sick")
	swallow(t, w, unreachable)
	down, up := w.node("down", a, b), w.node("up", beside, alone)
	down.startReady()
	up.startReady()
	// The first file makes the uploader discover the collector's capabilities.
	for _, first := range []struct {
		o  *outbox
		in *inbox
	}{{beside, a}, {alone, b}} {
		names := dropFiles(t, first.o.dir, first.in.cluster, 1)
		awaitFiles(t, names, first.in)
		if err := os.Remove(filepath.Join(first.in.dir, names[0])); err != nil {
			t.Fatal(err)
		}
	}

	const enough, most, want = 3, 31, 0.9 // enough and most count pairs of runs
	var ratios []float64
	for round := 0; ; round++ {
		var slow, plain time.Duration
		if round%2 == 0 { // alternate the order, because a run affects the next one
			slow, plain = timeRun(t, w, beside, a, round), timeRun(t, w, alone, b, round)
		} else {
			plain, slow = timeRun(t, w, alone, b, round), timeRun(t, w, beside, a, round)
		}
		ratios = append(ratios, plain.Seconds()/slow.Seconds())
		sorted := slices.Sorted(slices.Values(ratios))
		median := sorted[len(sorted)/2]
		t.Logf("round %d: %v beside the black hole, %v without, ratio %.2f", round, slow, plain, ratios[round])
		if len(ratios) >= enough && len(ratios)%2 == 1 {
			if median >= want {
				break
			}
			if len(ratios) >= most {
				t.Errorf("the healthy collector got %.2f of its throughput (median of %.2f), want %.1f", median, ratios, want)
				break
			}
		}
	}
	held := claimedOf(beside, "sick")
	for _, name := range beside.waiting() { // the uploader may have left some files unclaimed
		if strings.HasPrefix(name, "sick.") {
			held++
		}
	}
	if want := len(ratios) * holeStuck; held != want {
		t.Errorf("%d files are held for the black hole, want %d", held, want)
	}
	// The runs may finish before the first request times out.
	nodetest.Within(t, waitLimit, "a backoff reason for the black hole", func() (bool, string) {
		target := targetOf(up, "sick")
		return target.State == httpapi.TargetBackoff && target.Reason != "", fmt.Sprintf("%+v", target)
	})
}

// timeRun moves a set of files into an outbox and returns the time until the healthy collector has
// published its share.
func timeRun(t *testing.T, w *world, o *outbox, in *inbox, round int) time.Duration {
	t.Helper()
	store := w.mkdir(fmt.Sprintf("store-%s-%d", o.name, round))
	body := make([]byte, holeBytes)
	var names []string
	for i := range holeFiles {
		names = append(names, fmt.Sprintf("%s.%d.%d", in.cluster, round, i))
		if i%(holeFiles/holeStuck) == 0 {
			names = append(names, fmt.Sprintf("sick.%d.%d", round, i))
		}
	}
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(store, name), body, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	start := time.Now()
	for _, name := range names {
		if err := os.Rename(filepath.Join(store, name), filepath.Join(o.dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	var present []string
	nodetest.Within(t, waitLimit, "files at "+in.id, func() (bool, string) {
		var err error
		if present, err = listNames(in.dir); err != nil {
			t.Fatal(err)
		}
		n := len(present) - 1 // .relay
		return n == holeFiles, fmt.Sprintf("%d of %d", n, holeFiles)
	})
	took := time.Since(start)
	for _, name := range present { // the next run begins with an empty inbox
		if name != ".relay" {
			if err := os.Remove(filepath.Join(in.dir, name)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return took
}
