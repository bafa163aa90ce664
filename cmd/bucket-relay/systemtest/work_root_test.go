//go:build root && linux

package systemtest

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// orphaningJob is like copyJob, but first leaves an orphan and waits until it is reaped. A zombie still accepts kill -0.
const orphaningJob = `test $PPID = 1 || exit 65
orphan=$(sleep 0.01 >/dev/null 2>&1 & echo $!)
while kill -0 $orphan 2>/dev/null; do sleep 0.02; done
cp "$1" "$2.out"`

// The kernel discards a signal for process 1 unless the process has a handler for it.
func TestWorkAsProcess1ReapsOrphansAndEndsAtSIGTERM(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	f := newFarm(t)
	namespace := []string{"unshare", "--pid", "--fork", "--kill-child", "--mount-proc"}
	unshare := f.startWrappedWorker(namespace, "--", "sh", "-c", orphaningJob, "sh", "{}", "{result}")
	f.submit("a", "b", "c")
	f.awaitResults("a", "b", "c")

	if err := syscall.Kill(unshare.onlyChild(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if code := unshare.awaitEnd(waitLimit).ExitCode(); code != 0 || !strings.Contains(unshare.output(), "3 files done") {
		t.Errorf("exit code %d\n%s", code, unshare.tail())
	}
	f.wantNoTrace()
}

func TestWorkRejectsAFileSystemWithoutExtendedAttributes(t *testing.T) {
	t.Parallel()
	f := newFarm(t)
	const onRamfs = `mount -t ramfs ramfs "$0" && "$@"; code=$?; ls -A "$0"; exit $code`
	worker := startProcess(t, f.scratch+".log", "unshare", nil,
		"--mount", "sh", "-c", onRamfs, f.scratch, relayBinary(t), "work", f.invitation, "--dir", f.scratch, "--", "cat")
	code := worker.awaitEnd(waitLimit).ExitCode()
	isExplained := strings.Contains(worker.output(), "cannot work in "+f.scratch) && strings.Contains(worker.output(), "Give --dir")
	if hasLeftADirectory := strings.Contains(worker.output(), "\nbucket-relay-work-"); code != 1 || !isExplained || hasLeftADirectory {
		t.Errorf("exit code %d\n%s", code, worker.tail())
	}
}

// onlyChild returns the id of the only child of a process that has one thread.
func (p *process) onlyChild() int {
	p.t.Helper()
	children, err := os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", p.cmd.Process.Pid))
	if err != nil {
		p.t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(children)))
	if err != nil {
		p.t.Fatal(err)
	}
	return pid
}
