package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// cost is a process's resource usage so far.
type cost struct {
	cpu   time.Duration
	wakes int // voluntary context switches of all threads
}

// costOf reads the cost of a process from /proc (proc_pid_stat(5)).
func costOf(t testing.TB, pid int) (c cost) {
	t.Helper()
	stat := mustRead(t, fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	for _, f := range fields[11:13] { // utime and stime, in hundredths of a second
		ticks, err := strconv.Atoi(f)
		if err != nil {
			t.Fatalf("stat of %d: %v", pid, err)
		}
		c.cpu += time.Duration(ticks) * 10 * time.Millisecond
	}
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range threads {
		var n int
		_, rest, _ := strings.Cut(mustRead(t, path), "\nvoluntary_ctxt_switches:")
		if _, err := fmt.Sscan(rest, &n); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		c.wakes += n
	}
	return c
}

func mustRead(t testing.TB, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// idle measures each node's share of a core and its wake-ups per second over span.
func idle(t testing.TB, span time.Duration, nodes ...*node) (shares, wakes []float64) {
	t.Helper()
	pause(t, span/2) // let the startup work finish
	var before []cost
	begun := time.Now()
	for _, n := range nodes {
		before = append(before, costOf(t, n.cmd.Process.Pid))
	}
	pause(t, span)
	seconds := time.Since(begun).Seconds()
	for i, n := range nodes {
		now := costOf(t, n.cmd.Process.Pid)
		shares = append(shares, (now.cpu-before[i].cpu).Seconds()/seconds)
		wakes = append(wakes, float64(now.wakes-before[i].wakes)/seconds)
	}
	t.Logf("shares of a core %.4f, wake-ups a second %.1f", shares, wakes)
	return shares, wakes
}

// pause sleeps for d. An idle measurement has no condition to wait for.
func pause(t testing.TB, d time.Duration) {
	t.Helper()
	select {
	case <-time.After(d):
	case <-t.Context().Done():
	}
}

// idleSpan is how long the cost is measured. It covers two of the outbox scans that are scheduled
// every ten seconds, and is long enough for CPU time, which has a resolution of 10 ms.
const idleSpan = 25 * time.Second

func outboxesOf(w *world, cluster string, n int) (out []any) {
	for i := range n {
		out = append(out, w.outbox(fmt.Sprintf("%s%d", cluster, i), cluster))
	}
	return out
}

// Three static nodes with ten idle outboxes wake up only for the schedule and the Go runtime.
func TestIdleOutboxesCostNothing(t *testing.T) {
	tier.Measured(t)
	t.Parallel() // idle nodes do not disturb each other
	w := newWorld(t)
	in := w.inbox("c1", "c")
	spools := outboxesOf(w, "c", 10)
	nodes := []*node{w.node("a", spools[:5]...), w.node("b", spools[5:]...), w.node("d", in)}
	for _, n := range nodes {
		n.startReady()
	}
	shares, wakes := idle(t, idleSpan, nodes...)
	for i := range nodes {
		// Directory checks every five seconds cause two wake-ups per second. If a check takes a
		// millisecond, the runtime's monitor thread adds fifty short sleeps. That gives at most
		// twenty per second; six were measured.
		if shares[i] >= 0.005 || wakes[i] > 20 {
			t.Errorf("node %s takes %.2f %% of a core, want less than 0.5, and is woken %.0f times a second",
				nodes[i].name, 100*shares[i], wakes[i])
		}
	}
}

// An idle network also has ten raft heartbeats and five gossip probes per second. The limits are
// about 1.4 times the measured wake-ups. A wake-up costs up to twice as much
// on a virtual machine, so the CPU limits are loose and catch only bugs.
func TestIdleNetworkCostsLittle(t *testing.T) {
	tier.Measured(t)
	t.Parallel() // idle nodes do not disturb each other
	w := newWorld(t)
	spools := outboxesOf(w, "c", 10)
	spools = append(spools, w.netInbox("c1", "c"))
	nodes := []*node{w.member("n1", spools[:5]...), w.member("n2", spools[5:10]...), w.member("n3", spools[10:]...)}
	bootstrapTogether(nodes...)
	startAll(nodes...)
	for _, n := range nodes {
		n.awaitReady()
	}
	awaitVoters(t, 3, nodes...) // the last member becomes a voter after ten seconds
	leader := awaitLeader(t, nodes...)
	shares, wakes := idle(t, idleSpan, nodes...)
	for i, n := range nodes {
		share, most := 0.036, 560.0
		if n == leader {
			share, most = 0.072, 1470
		}
		if shares[i] > share {
			t.Errorf("node %s takes %.2f %% of a core, want at most %.2f", n.name, 100*shares[i], 100*share)
		}
		if wakes[i] > most {
			t.Errorf("node %s is woken %.0f times a second, want at most %.0f", n.name, wakes[i], most)
		}
	}
}
