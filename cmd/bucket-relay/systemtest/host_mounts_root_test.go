//go:build root && linux

package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// The node's mount namespace keeps the archive's disk, like the sandbox of a service.
func TestNoFileMovesToAnArchiveThatTheHostHasUnmounted(t *testing.T) {
	needRoot(t) // not parallel, because the namespace would also keep the disks of other tests
	w := newWorld(t)
	archive := w.mkdir("archive")
	mountTmpfs(t, archive, "size=1g")
	out, in := w.outbox("out", "c", "ready: rename", fmt.Sprintf("after: { archive: %q }", archive)), w.inbox("in", "c")
	n := w.node("n", out, in)
	n.wrap = []string{"sh", "-c", `exec unshare --mount "$@" </proc/self/mountinfo`, "sh"}
	n.startReady()
	unmount(t, archive)
	name := dropFiles(t, out.dir, "c", 10)[0]
	nodetest.Within(t, waitLimit, "a report of the disk", func() (bool, string) {
		return strings.Contains(n.output(), "the host has unmounted the disk of "+archive), n.tail()
	})
	hidden := fmt.Sprintf("/proc/%d/root%s", n.cmd.Process.Pid, archive)
	if _, err := os.Stat(hidden); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(hidden, name)); err == nil {
		t.Error("the file was moved to the unmounted disk")
	}
}
