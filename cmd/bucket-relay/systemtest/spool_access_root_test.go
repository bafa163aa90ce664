//go:build root && linux

package systemtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// runWithConfig runs a command with the node's configuration and returns its exit code and output.
func runWithConfig(t *testing.T, n *node, command string, args ...string) (int, string) {
	t.Helper()
	p := startProcess(t, filepath.Join(t.TempDir(), "log"), relayBinary(t), nil, append([]string{command, "--config", n.writeConfig()}, args...)...)
	return p.awaitEnd(waitLimit).ExitCode(), p.output()
}

func TestCheckAsRootTestsTheServiceUser(t *testing.T) {
	needRoot(t)
	waitingSlots.parallel(t)
	w := newWorld(t)
	in := w.inbox("in", "c")
	n := w.node("n", in)
	const user = 54321
	err := errors.Join(os.MkdirAll(n.dataDir(), 0o750), os.Chown(n.dataDir(), user, user))
	for dir := w.dir; dir != os.TempDir() && dir != "/"; dir = filepath.Dir(dir) {
		err = errors.Join(err, os.Chmod(dir, 0o755))
	}
	if err != nil {
		t.Fatal(err)
	}
	denied := fmt.Sprintf("user %d cannot read and write %s", user, in.dir)
	if _, out := runWithConfig(t, n, "check"); !strings.Contains(out, denied) {
		t.Errorf("root's inbox:\n%s", out)
	}
	if _, out := runWithConfig(t, n, "check", "--user", "root"); strings.Contains(out, "may not") {
		t.Errorf("--user root:\n%s", out)
	}
	if code, out := runWithConfig(t, n, "check", "--user", "no-such-user"); code != 2 {
		t.Errorf("unknown user: exit code %d\n%s", code, out)
	}
	if err := os.Chown(in.dir, user, user); err != nil {
		t.Fatal(err)
	}
	if _, out := runWithConfig(t, n, "check"); strings.Contains(out, denied) {
		t.Errorf("the user's inbox:\n%s", out)
	}
}

func TestInboxOnFUSEIsRejected(t *testing.T) {
	needRoot(t)
	waitingSlots.parallel(t)
	w := newWorld(t)
	in := w.inbox("in", "c")
	if out, err := exec.Command("bindfs", w.mkdir("source"), in.dir).CombinedOutput(); err != nil {
		t.Skipf("needs bindfs and /dev/fuse: %v %s", err, out)
	}
	t.Cleanup(func() { _ = unix.Unmount(in.dir, unix.MNT_DETACH) })
	n := w.node("n", in)
	for _, command := range []string{"check", "start"} {
		if code, out := runWithConfig(t, n, command); code != 2 || !strings.Contains(out, in.dir+" is on FUSE") {
			t.Errorf("%s: exit code %d\n%s", command, code, out)
		}
	}
}

// The inbox is a mount point, so it exists and is empty. The outbox is below one, so it is missing.
func TestNodeWaitsForItsMountsAtBoot(t *testing.T) {
	needRoot(t)
	waitingSlots.parallel(t)
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.inbox("in", "c")
	disk := w.mkdir("disk")
	out.dir = filepath.Join(disk, "out")
	sources := map[string]string{disk: w.mkdir("source-out"), in.dir: w.mkdir("source-in")}
	for _, source := range sources {
		mountTmpfs(t, source, "size=16m")
	}
	mount := func() {
		for target, source := range sources {
			if err := unix.Mount(source, target, "", unix.MS_BIND, ""); err != nil {
				t.Fatal(err)
			}
		}
	}
	unmount := func() {
		for target := range sources {
			_ = unix.Unmount(target, unix.MNT_DETACH)
		}
	}
	t.Cleanup(unmount)
	mount()
	if err := os.Mkdir(out.dir, 0o750); err != nil {
		t.Fatal(err)
	}
	n := w.node("n", out, in)
	n.startReady()
	n.stop()
	w.writeFile(filepath.Join(out.dir, "file"), "text")
	unmount()

	n.start()
	nodetest.Within(t, waitLimit, "the node names a missing mount", func() (bool, string) {
		_, body := n.httpGet("/readyz")
		return strings.Contains(body, "is not mounted"), body + n.tail()
	})
	var spools httpapi.Spools
	n.spools(&spools)
	for _, s := range spools.Spools {
		if s.Status != httpapi.StatusWaiting || !strings.Contains(s.Reason, "is not mounted") {
			t.Errorf("%s is %s: %s", s.Name, s.Status, s.Reason)
		}
	}
	if entries, err := os.ReadDir(in.dir); err != nil || len(entries) > 0 {
		t.Errorf("the mount point has %v, %v", entries, err)
	}
	mount()
	nodetest.Within(t, waitLimit, "the file to arrive", func() (bool, string) {
		_, err := os.Stat(filepath.Join(in.dir, "file"))
		return err == nil, n.tail()
	})
}
