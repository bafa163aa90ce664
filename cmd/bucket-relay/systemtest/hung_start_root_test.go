//go:build root && linux

package systemtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestNodeStartsWhileAnOutboxHangs(t *testing.T) {
	needRoot(t)
	waitingSlots.parallel(t)
	bindfs, err := exec.LookPath("bindfs")
	if err != nil {
		t.Skip("needs bindfs")
	}
	w := newWorld(t)
	hung, good, in, source := w.outbox("hung", "c", "ready: rename"), w.outbox("good", "c"), w.inbox("in", "c"), w.mkdir("source")
	nodetest.MustWrite(t, filepath.Join(source, "late"), "late")
	server := startProcess(t, filepath.Join(w.dir, "bindfs.log"), bindfs, nil, "-f", source, hung.dir)
	awaitLate := func(dir string) {
		nodetest.Within(t, waitLimit, "the file in "+dir, func() (bool, string) {
			_, err := os.Stat(filepath.Join(dir, "late"))
			return err == nil, fmt.Sprint(err)
		})
	}
	signal := func(s syscall.Signal) {
		if err := server.cmd.Process.Signal(s); err != nil {
			t.Error(err)
		}
	}
	awaitLate(hung.dir)
	t.Cleanup(func() { unmount(t, hung.dir) })
	signal(syscall.SIGSTOP)
	defer signal(syscall.SIGCONT)
	w.node("n", hung, good, in).start()
	awaitFiles(t, dropFiles(t, good.dir, "c", 10), in)
	signal(syscall.SIGCONT)
	awaitLate(in.dir)
}
