//go:build root && linux

package systemtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The outbox is a FUSE mount, and the test keeps a file open in the underlying directory, as
// another host does on a network share. File leases, by which an outbox normally detects writers,
// cannot see that writer, so the outbox must not rely on them.
func TestOutboxOnFUSEDoesNotTrustLeases(t *testing.T) {
	needRoot(t)
	waitingSlots.parallel(t)
	if _, err := exec.LookPath("bindfs"); err != nil {
		t.Skip("needs bindfs")
	}
	w := newWorld(t)
	out, in, server := w.outbox("out", "c", "settle: 50ms"), w.inbox("in", "c"), w.mkdir("server")
	if text, err := exec.Command("bindfs", server, out.dir).CombinedOutput(); err != nil {
		t.Fatalf("bindfs: %v: %s", err, text)
	}
	t.Cleanup(func() { unmount(t, out.dir) })
	writer, err := os.Create(filepath.Join(server, "open"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = writer.Close() }()
	n := w.node("both", out, in)
	n.startReady()
	awaitWaitingFor(t, n, "cannot detect whether the file is still open")
	if notes := strings.Join(outboxOf(n).Notes, "\n"); !strings.Contains(notes, "FUSE") {
		t.Errorf("notes: %q", notes)
	}
	out.put(".making")
	mustRename(t, filepath.Join(out.dir, ".making"), filepath.Join(out.dir, "renamed"))
	awaitFiles(t, []string{"renamed"}, in)
}
