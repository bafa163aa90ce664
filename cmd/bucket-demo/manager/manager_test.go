package manager

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestOpenRunsAllInOrder(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("c", "sleep"), spec("a", "sleep"), spec("b", "sleep")}})
	var names string
	for _, p := range m.List() {
		names += p.Name
		if p.State != Running || p.PID == 0 || p.Restarts != 0 || p.Exit != "" || time.Since(p.Since) > time.Minute {
			t.Errorf("%+v: want it to run for the first time", p)
		}
	}
	if names != "cab" {
		t.Errorf("order %s, want the order of Specs", names)
	}
}

func TestOpenStartsNothingWhenAProgramIsMissing(t *testing.T) {
	missing := Spec{Name: "b", Command: []string{filepath.Join(t.TempDir(), "missing")}}
	_, err := Open(Config{Specs: []Spec{spec("a", "sleep"), missing}})
	if !errors.Is(err, os.ErrNotExist) || !strings.HasPrefix(err.Error(), "b: ") {
		t.Errorf("%v; want the process name and ErrNotExist", err)
	} // goleak fails the tests if "a" was started
}

func TestCrashedProcessRestarts(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("c", "crash"), spec("calm", "sleep")}})
	p := eventuallyIs(t, m, func(p Process) bool { return p.Restarts >= 3 })
	if p.Exit != "exit status 3" {
		t.Errorf("exit %q, want its status", p.Exit)
	}
	if calm := m.List()[1]; calm.Restarts != 0 || calm.State != Running {
		t.Errorf("%+v: affected by another process's crash", calm)
	}
}

func TestCrashWaitsForItsDelay(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("c", "crash")}, RestartDelay: time.Hour})
	waiting := func(p Process) bool { return p.State == Waiting }
	first := eventuallyIs(t, m, waiting)
	if first.PID != 0 || first.Restarts != 0 || first.Exit != "exit status 3" {
		t.Errorf("%+v", first)
	}
	mustChange(t, m, Start, "c") // Start skips the delay
	eventuallyIs(t, m, func(p Process) bool { return waiting(p) && strings.Count(m.Log("c"), "crashing") == 2 })
	if p := mustChange(t, m, Stop, "c"); p.State != Stopped || p.Exit != "exit status 3" {
		t.Errorf("after stop: %+v", p)
	}
}

func TestFailedStartIsRetried(t *testing.T) {
	program := filepath.Join(t.TempDir(), "program")
	mustDo(t, os.Symlink(os.Args[0], program))
	s := spec("a", "sleep")
	s.Command = []string{program}
	m := mustOpen(t, Config{Specs: []Spec{s}})
	mustDo(t, os.Remove(program))
	mustChange(t, m, Kill, "a")
	eventuallyIs(t, m, func(p Process) bool { return p.State == Waiting && strings.Contains(p.Exit, program) })
	mustDo(t, os.Symlink(os.Args[0], program))
	eventuallyIs(t, m, func(p Process) bool { return p.State == Running })
}

func TestStopStartRestart(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "sleep"), spec("b", "sleep")}})
	first := m.List()[0]
	mustChange(t, m, Stop, "a")
	stopped := mustChange(t, m, Stop, "a") // a second Stop has no effect
	if stopped.State != Stopped || stopped.PID != 0 || stopped.Exit == "" {
		t.Errorf("after stop: %+v", stopped)
	}
	if b := m.List()[1]; b.State != Running {
		t.Errorf("b after stop of a: %+v", b)
	}
	second := mustChange(t, m, Start, "a")
	again := mustChange(t, m, Start, "a") // a second Start has no effect
	if again != second || second.State != Running || second.PID == first.PID {
		t.Errorf("after start: %+v, then %+v", second, again)
	}
	mustChange(t, m, Restart, All)
	for _, p := range m.List() {
		if p.State != Running || p.PID == second.PID || p.Restarts != 0 {
			t.Errorf("after restart of all: %+v", p)
		}
	}
}

func TestStopAllGoesBackward(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "sleep"), spec("b", "sleep"), spec("c", "sleep")}})
	list, err := m.Change(Stop, All)
	mustDo(t, err)
	for i := 1; i < len(list); i++ {
		if list[i].State != Stopped || list[i].Since.After(list[i-1].Since) {
			t.Errorf("%s stopped at %s, after %s at %s", list[i].Name, list[i].Since, list[i-1].Name, list[i-1].Since)
		}
	}
	list, err = m.Change(Start, All)
	mustDo(t, err)
	for i := 1; i < len(list); i++ {
		if list[i].State != Running || list[i].Since.Before(list[i-1].Since) {
			t.Errorf("%s started at %s, before %s at %s", list[i].Name, list[i].Since, list[i-1].Name, list[i-1].Since)
		}
	}
}

func TestKillIsACrash(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "sleep")}, RestartDelay: 50 * time.Millisecond})
	for n := range 3 {
		if p := mustChange(t, m, Kill, "a"); p.State != Waiting || p.PID != 0 {
			t.Errorf("after kill: %+v", p)
		}
		eventuallyIs(t, m, func(p Process) bool { return p.State == Running && p.Restarts == n+1 })
	}
	mustChange(t, m, Stop, "a")
	if p := mustChange(t, m, Kill, "a"); p.State != Stopped {
		t.Errorf("after killing a stopped process: %+v", p)
	}
}

func TestChangeFailsAfterClose(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "sleep")}})
	var all sync.WaitGroup
	for range 3 {
		all.Go(m.Close)
	}
	all.Wait()
	for _, change := range []string{Start, Stop, Restart} {
		if _, err := m.Change(change, All); !errors.Is(err, httpapi.ErrUnavailable) {
			t.Errorf("%s: %v, want ErrUnavailable", change, err)
		}
	}
	if p := m.List()[0]; p.State != Stopped {
		t.Errorf("after close: %+v", p)
	}
}

func TestConcurrentChanges(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "sleep"), spec("b", "sleep"), spec("c", "crash")}})
	var all sync.WaitGroup
	for _, name := range []string{"a", "b", "c", All} {
		for _, change := range []string{Start, Stop, Restart, Kill} {
			all.Go(func() {
				for range 3 {
					if _, err := m.Change(change, name); err != nil {
						t.Errorf("%s %s: %v", change, name, err)
					}
				}
			})
		}
	}
	all.Wait()
	mustChange(t, m, Start, All)
	nodetest.Eventually(t, "a and b running", func() (bool, string) {
		list := m.List()
		return list[0].State == Running && list[1].State == Running, fmt.Sprintf("%+v", list)
	})
}
