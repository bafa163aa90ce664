package manager

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// roleVar makes the test binary play a process instead of testing.
const roleVar = "MANAGER_TEST_ROLE"

func TestMain(m *testing.M) {
	if role := os.Getenv(roleVar); role != "" {
		runRole(role, os.Args[1:])
		return
	}
	goleak.VerifyTestMain(m)
}

// play is what the children do. Whatever blocks has said "ready" first, but for "mute".
func runRole(role string, args []string) {
	switch role {
	case "sleep":
	case "stubborn":
		signal.Ignore(syscall.SIGTERM)
	case "mute": // for those who outlive the reader of their output, and would die of a word
		signal.Ignore(syscall.SIGTERM)
		block()
	case "crash":
		fmt.Println("crashing")
		os.Exit(3)
	case "say": // each argument as it is: "2" before one sends it to stderr
		for _, a := range args {
			if text, ok := strings.CutPrefix(a, "2"); ok {
				fmt.Fprint(os.Stderr, text)
			} else {
				fmt.Print(a)
			}
		}
		block()
	case "flood":
		for i := range 40_000 {
			fmt.Printf("line %05d of a flood\n", i)
		}
	case "parent", "orphan": // a child lives on in its group, and has its output
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), roleVar+"=mute")
		cmd.Stdout = os.Stdout
		if err := cmd.Start(); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		fmt.Println("child", cmd.Process.Pid)
		if role == "orphan" {
			os.Exit(4)
		}
	case "supervisor":
		supervise()
	}
	fmt.Println("ready")
	block()
}

// block never returns; a timer keeps the runtime from calling it a deadlock.
func block() { <-time.After(time.Hour) }

// supervise runs a manager of its own and tells the pids of its processes, when
// they will print no more: what prints to a manager that is dead dies of that.
func supervise() {
	m, err := Open(Config{Specs: []Spec{spec("a", "stubborn"), spec("b", "stubborn")}})
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	for _, p := range m.List() {
		for !strings.Contains(m.Log(p.Name), "ready") {
			<-time.After(time.Millisecond)
		}
		fmt.Println("child", p.PID)
	}
}

// spec is of a process that plays a role.
func spec(name, role string, args ...string) Spec {
	return Spec{Name: name, Command: append([]string{os.Args[0]}, args...), Env: []string{roleVar + "=" + role}}
}

// mustOpen opens a manager that the end of the test closes. Crashes are followed
// by a start at once.
func mustOpen(t *testing.T, cfg Config) *Manager {
	t.Helper()
	if cfg.RestartDelay == 0 {
		cfg.RestartDelay = time.Millisecond
	}
	m, err := Open(cfg)
	mustDo(t, err)
	t.Cleanup(m.Close)
	return m
}

func mustDo(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mustChange changes processes and returns the first of them.
func mustChange(t *testing.T, m *Manager, change, name string) Process {
	t.Helper()
	list, err := m.Change(change, name)
	mustDo(t, err)
	return list[0]
}

// eventuallyIs waits until the first process is as described.
func eventuallyIs(t *testing.T, m *Manager, match func(Process) bool) Process {
	t.Helper()
	var p Process
	nodetest.Eventually(t, "process state", func() (bool, string) { p = m.List()[0]; return match(p), fmt.Sprintf("%+v", p) })
	return p
}

// eventuallyPrints waits until a process has printed text, and returns all of it.
func eventuallyPrints(t *testing.T, m *Manager, name, text string) string {
	t.Helper()
	nodetest.Eventually(t, "output "+text, func() (bool, string) { log := m.Log(name); return strings.Contains(log, text), log })
	return m.Log(name)
}

// buffer is an Output that can be read while it is written.
type buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}
