//go:build unix

package manager

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// alive reports whether a process exists and is not a zombie.
func alive(pid int) bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // Linux only
	return syscall.Kill(pid, 0) == nil && !bytes.Contains(stat, []byte(") Z "))
}

func eventuallyDead(t *testing.T, pid int) {
	t.Helper()
	nodetest.Eventually(t, "process exit", func() (bool, string) { return !alive(pid), fmt.Sprint(pid, " is running") })
}

// childPID waits until process "a" has printed the ID of its child, and returns it.
func childPID(t *testing.T, m *Manager) int {
	t.Helper()
	text := eventuallyPrints(t, m, "a", "child ")
	var pid int
	if _, err := fmt.Sscanf(text[strings.Index(text, "child "):], "child %d\n", &pid); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return pid
}

func TestStopSendsSIGTERMFirst(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "sleep")}})
	if p := mustChange(t, m, Stop, "a"); p.Exit != "terminated" {
		t.Errorf("%+v: want it to end by SIGTERM", p)
	}
}

func TestStopKillsAfterTheTimeout(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "stubborn")}, StopTimeout: 50 * time.Millisecond})
	eventuallyPrints(t, m, "a", "ready")
	pid, begin := m.List()[0].PID, time.Now()
	if p := mustChange(t, m, Stop, "a"); p.State != Stopped || p.Exit != "killed" || time.Since(begin) < 50*time.Millisecond {
		t.Errorf("%+v after %s: want it killed after the timeout", p, time.Since(begin))
	}
	if alive(pid) {
		t.Error("stop did not wait until it was gone")
	}
}

func TestKillEndsAStop(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "stubborn")}, StopTimeout: time.Hour})
	eventuallyPrints(t, m, "a", "ready")
	stopped := make(chan error, 1)
	go func() { _, err := m.Change(Stop, "a"); stopped <- err }()
	eventuallyIs(t, m, func(p Process) bool { return p.State == Stopping })
	mustChange(t, m, Kill, "a")
	mustDo(t, <-stopped)
	if p := m.List()[0]; p.State != Stopped || p.Exit != "killed" {
		t.Errorf("%+v", p)
	}
}

func TestGroupEndsWithItsProcess(t *testing.T) {
	for _, change := range []string{Stop, Restart, Kill} {
		t.Run(change, func(t *testing.T) {
			m := mustOpen(t, Config{Specs: []Spec{spec("a", "parent")}, RestartDelay: time.Hour, StopTimeout: 50 * time.Millisecond})
			child := childPID(t, m)
			mustChange(t, m, change, "a")
			eventuallyDead(t, child)
		})
	}
}

func TestCrashKillsTheRestOfTheGroup(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "orphan")}, RestartDelay: time.Hour, StopTimeout: 50 * time.Millisecond})
	eventuallyDead(t, childPID(t, m))
	if p := eventuallyIs(t, m, func(p Process) bool { return p.State == Waiting }); p.Exit != "exit status 4" {
		t.Errorf("%+v", p)
	}
}
