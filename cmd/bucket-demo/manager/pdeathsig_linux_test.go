package manager

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// The managed processes die with a manager that is killed and cannot clean up.
func TestKilledManagerLeavesNothing(t *testing.T) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), roleVar+"=supervisor")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	mustDo(t, err)
	mustDo(t, cmd.Start())
	var children []int
	for lines := bufio.NewScanner(out); lines.Scan() && lines.Text() != "ready"; {
		var pid int
		if _, err := fmt.Sscanf(lines.Text(), "child %d", &pid); err != nil {
			t.Errorf("%q: %v", lines.Text(), err)
		}
		children = append(children, pid)
	}
	if len(children) != 2 || !alive(children[0]) || !alive(children[1]) {
		t.Errorf("children %v: want two running processes", children)
	}
	mustDo(t, cmd.Process.Kill())
	_ = cmd.Wait() // it was killed
	for _, pid := range children {
		eventuallyDead(t, pid)
	}
}

// A process must survive the exit of the thread that requested its start.
func TestProcessesOutliveThreads(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "sleep")}})
	onDyingThread(t, func() {
		if _, err := m.Change(Restart, "a"); err != nil {
			t.Error(err)
		}
	})
	if p := mustChange(t, m, Stop, "a"); p.Exit != "terminated" || p.Restarts != 0 {
		t.Errorf("%+v: exited before Stop", p)
	}
}

// onDyingThread calls f on a dedicated thread and waits until that thread has exited.
func onDyingThread(t *testing.T, f func()) {
	t.Helper()
	tid := make(chan int)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		if unix.Gettid() == os.Getpid() {
			tid <- 0 // Go never ends the main thread
			return
		}
		f()
		tid <- unix.Gettid()
	}()
	id := <-tid
	if id == 0 {
		onDyingThread(t, f) // the main thread is now parked, so the retry gets another thread
		return
	}
	task := fmt.Sprintf("/proc/self/task/%d", id)
	nodetest.Eventually(t, "thread exit", func() (bool, string) { _, err := os.Stat(task); return err != nil, task + " exists" })
}
