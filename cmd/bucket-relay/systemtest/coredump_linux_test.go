package systemtest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// The service unit does not restart a node after exit code 2, so a crash must end differently.
// SIGQUIT takes the same path through the Go runtime as a fatal error.
func TestCrashEndsWithSignalAndNoCoreDump(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.node("n", w.inbox("in", "c"))
	n.startReady()
	if filter := mustRead(t, fmt.Sprintf("/proc/%d/coredump_filter", n.cmd.Process.Pid)); strings.Trim(filter, "0\n") != "" {
		t.Errorf("coredump_filter is %q, want 0", filter)
	}
	if err := n.cmd.Process.Signal(syscall.SIGQUIT); err != nil {
		t.Fatal(err)
	}
	state := n.awaitEnd(waitLimit)
	if status := state.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGABRT || status.CoreDump() {
		t.Errorf("the node ended with %q, want SIGABRT without a core dump", state)
	}
}
