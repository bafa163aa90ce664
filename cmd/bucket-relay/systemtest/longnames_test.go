package systemtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

var (
	longestName = strings.Repeat("注", 83) + "01.csv" // 255 bytes
	longestPath = strings.Repeat(strings.Repeat("d", 199)+"/", 4) + strings.Repeat("n", 224)
	markedName  = "invoice\u200f.pdf"
)

// TestLongNamesAreDelivered needs a system whose own path limit is well above 1,024 bytes.
func TestLongNamesAreDelivered(t *testing.T) {
	t.Parallel()
	if err := os.MkdirAll(filepath.Join(t.TempDir(), longestPath), 0o750); err != nil {
		t.Skip(err)
	}
	w := newWorld(t)
	a, b := w.inbox("a", "c", "subdirectories: true"), w.inbox("b", "c", "subdirectories: true")
	out := w.outbox("out", "c", "subdirectories: true")
	up, down := w.node("up", out), w.node("down", a, b)
	up.startReady()
	names := []string{longestName, longestPath, markedName}
	for _, name := range names {
		out.put(name)
	}
	pollCommand(t, "the long path in a queue", func() (bool, string) {
		got, _ := up.cli("trace", longestPath) // it may miss a file that moves during the search
		_, err := os.Stat(filepath.Join(out.dir, longestPath))
		return os.IsNotExist(err) && strings.Contains(got, "is waiting"), got
	})
	up.stop()
	up.startReady()
	down.startReady()
	for _, name := range names {
		a.awaitFile(name)
		b.awaitFile(name)
	}
}

// The Node.js collector keeps percent-escapes. If they make a name too long for the file
// system, it responds "success" and stores nothing.
func TestNodeJSCollectorIsNotSentANameThatItWouldLose(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	legacy, port := newLegacyPrograms(t), freePort(t)
	dir, collector := legacy.collector(legacy.network(), "c", "", port)
	w := newWorld(t)
	w.cluster("c").add("legacy", awaitListening(t, collector))
	out := w.outbox("out", "c")
	up := w.node("up", out)
	up.startReady()
	dropNamed(t, out.dir, []string{strings.Repeat("注", 30), "short"})
	awaitNamed(t, dir, []string{"short"})
	if remedy := up.stuckFor("legacy"); !strings.Contains(remedy, "Node.js") {
		t.Errorf("remedy %q", remedy)
	}
}

// The previous release sends such names only to a collector that announces its support for them.
func TestReleasedSenderDeliversLongNamesAndDeepPaths(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	in, out := w.inbox("in", "c", "subdirectories: true"), w.outbox("out", "c", "subdirectories: true")
	up, down := w.node("up", out), w.node("down", in)
	up.bin = previousBinary(t)
	startAll(down, up)
	for _, name := range []string{longestName, markedName, strings.Repeat("d/", 40) + "deep"} {
		out.put(name)
		in.awaitFile(name)
	}
}
