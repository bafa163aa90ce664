//go:build root && linux

package systemtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// Running nodes use file systems that are mounted over an outbox or inbox. If an inbox is
// unmounted, the collector waits, because no consumer would read the directory underneath.
func TestSpoolsAreMountedLate(t *testing.T) {
	needRoot(t)
	waitingSlots.parallel(t)
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.inbox("in", "c")
	up, down := w.node("up", out), w.node("down", in)
	down.startReady()
	up.startReady()
	drop := func(name string) {
		t.Helper()
		tmp := filepath.Join(out.dir, "."+name)
		w.writeFile(tmp, name)
		if err := os.Rename(tmp, filepath.Join(out.dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	arrives := func(name string) {
		t.Helper()
		nodetest.Within(t, waitLimit, name+" to arrive", func() (bool, string) {
			got, err := os.ReadFile(filepath.Join(in.dir, name))
			return err == nil && string(got) == name, up.tail() + down.tail()
		})
	}
	drop("before")
	arrives("before")
	mountTmpfs(t, out.dir, "size=16m")
	mountTmpfs(t, in.dir, "size=16m")
	drop("mounted")
	awaitSpools(t, down, "a new mount hides unread files")
	if err := diskguard.Confirm(in.dir); err != nil {
		t.Fatal(err)
	}
	arrives("mounted")
	nodetest.Within(t, waitLimit, "the node to record the new mount", func() (bool, string) {
		_, err := os.Stat(filepath.Join(in.dir, ".relay-confirmed"))
		return os.IsNotExist(err), down.tail()
	})

	if err := unix.Unmount(in.dir, unix.MNT_DETACH); err != nil {
		t.Fatal(err)
	}
	nodetest.Within(t, waitLimit, "the inbox says that it is not mounted", func() (bool, string) {
		var s httpapi.Spools
		down.spools(&s)
		return strings.Contains(s.Spools[0].State, "not mounted"), s.Spools[0].State
	})
	drop("late")
	if err := unix.Mount("tmpfs", in.dir, "tmpfs", 0, "size=16m"); err != nil {
		t.Fatal(err)
	}
	arrives("late")
}

// A bind mount within one file system is missing, first under a running node and then at its start.
func TestInboxWaitsForItsBindMount(t *testing.T) {
	needRoot(t)
	waitingSlots.parallel(t)
	w := newWorld(t)
	out, in, volume := w.outbox("out", "c"), w.inbox("in", "c"), w.mkdir("volume")
	detach := mustBind(t, volume, in.dir)
	n := w.node("n", out, in)
	n.startReady()
	detach()
	awaitSpools(t, n, "is on another disk or volume")
	n.stop()
	w.writeFile(filepath.Join(out.dir, "file"), "text")
	n.start()
	awaitUnready(t, n, "is on another disk or volume")
	mustBind(t, volume, in.dir)
	awaitFile(t, n, filepath.Join(volume, "file"))
}

// The disk returns with the same content as another device. The inbox is below its mount point.
func TestInboxContinuesOnARepluggedDisk(t *testing.T) {
	needRoot(t)
	waitingSlots.parallel(t)
	w := newWorld(t)
	point, first, second := w.mkdir("usb"), w.mkdir("first"), w.mkdir("second")
	mountTmpfs(t, first, "size=16m")
	mountTmpfs(t, second, "size=16m")
	detach := mustBind(t, first, point)
	out, in := w.outbox("out", "c"), w.inbox("in", "c")
	in.dir = w.mkdir("usb/in")
	n := w.node("n", out, in)
	n.startReady()
	detach()
	awaitSpools(t, n, "is not mounted")
	if err := os.CopyFS(second, os.DirFS(first)); err != nil {
		t.Fatal(err)
	}
	mustBind(t, second, point)
	w.writeFile(filepath.Join(out.dir, "file"), "text")
	awaitFile(t, n, filepath.Join(second, "in", "file"))
}

func awaitFile(t *testing.T, n *node, path string) {
	t.Helper()
	nodetest.Within(t, waitLimit, path+" to arrive", func() (bool, string) {
		_, err := os.Stat(path)
		return err == nil, n.tail()
	})
}
