//go:build root && linux

package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// awaitSpools waits until the node's report of its spools contains text.
func awaitSpools(t *testing.T, n *node, text string) {
	t.Helper()
	nodetest.Within(t, waitLimit, "spools reports "+text, func() (bool, string) {
		var s httpapi.Spools
		n.spools(&s)
		report := fmt.Sprintf("%+v", s)
		return strings.Contains(report, text), report
	})
}

// mustBind mounts source at target until the test ends or the returned function is called.
func mustBind(t *testing.T, source, target string) (detach func()) {
	t.Helper()
	if err := unix.Mount(source, target, "", unix.MS_BIND, ""); err != nil {
		t.Fatal(err)
	}
	detach = func() { _ = unix.Unmount(target, unix.MNT_DETACH) }
	t.Cleanup(detach)
	return detach
}

func TestUnmountedOutboxWaitsForItsMount(t *testing.T) {
	needRoot(t)
	waitingSlots.parallel(t)
	w := newWorld(t)
	out, in, disk := w.outbox("out", "c"), w.inbox("in", "c"), w.mkdir("disk")
	mountTmpfs(t, disk, "size=16m")
	detach := mustBind(t, disk, out.dir)
	n := w.node("n", out, in)
	n.startReady()
	detach()
	awaitSpools(t, n, "is not mounted")
	n.stop()
	w.writeFile(filepath.Join(disk, "file"), "text")
	n.start()
	nodetest.Within(t, waitLimit, "the node still waits after a restart", func() (bool, string) {
		_, body := n.httpGet("/readyz")
		return strings.Contains(body, "is not mounted"), body
	})
	if entries, err := os.ReadDir(out.dir); err != nil || len(entries) > 0 {
		t.Errorf("the mount point has %v, %v", entries, err)
	}
	mustBind(t, disk, out.dir)
	nodetest.Within(t, waitLimit, "the file to arrive", func() (bool, string) {
		_, err := os.Stat(filepath.Join(in.dir, "file"))
		return err == nil, n.tail()
	})
}

// A disk is mounted over an outbox that still has a file, which hides the file. The node must
// report that. The test then follows the reported remedy and unmounts the disk, so that the file is
// sent.
func TestFilesHiddenByAMountAreReported(t *testing.T) {
	needRoot(t)
	waitingSlots.parallel(t)
	w := newWorld(t)
	out, in, disk := w.outbox("out", "c"), w.inbox("in", "c"), w.mkdir("disk")
	mountTmpfs(t, disk, "size=16m")
	up, down := w.node("up", out), w.node("down", in)
	up.startReady()
	w.writeFile(filepath.Join(out.dir, "file"), "text")
	detach := mustBind(t, disk, out.dir)
	awaitSpools(t, up, "(replaced)")
	up.stop()
	up.startReady()
	awaitSpools(t, up, "cannot be found")
	up.stop()
	detach()
	down.startReady()
	up.start()
	nodetest.Within(t, waitLimit, "the hidden file to arrive", func() (bool, string) {
		_, err := os.Stat(filepath.Join(in.dir, "file"))
		return err == nil, up.tail()
	})
	awaitSpools(t, up, "is not mounted")
}

// The producer creates its directory on the bare mount point, and the disk is mounted at once.
func TestFilesWrittenBeforeTheMountAreReported(t *testing.T) {
	needRoot(t)
	waitingSlots.parallel(t)
	w := newWorld(t)
	point, disk := w.mkdir("point"), w.mkdir("disk")
	mountTmpfs(t, disk, "size=16m")
	detach := mustBind(t, disk, point)
	out := w.outbox("out", "c")
	out.dir = w.mkdir("point/out")
	n := w.node("n", out, w.inbox("in", "c"))
	n.startReady()
	n.stop()
	detach()
	n.start()
	awaitUnready(t, n, "is not mounted")
	w.writeFile(filepath.Join(w.mkdir("point/out"), "early"), "text")
	mustBind(t, disk, point)
	awaitSpools(t, n, `a mount hides the file "early"`)
	n.stop()
	n.startReady()
	awaitSpools(t, n, `a mount hides the file "early"`)
}
