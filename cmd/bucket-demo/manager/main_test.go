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

// roleVar makes the test binary act as a child process instead of running tests.
const roleVar = "MANAGER_TEST_ROLE"

func TestMain(m *testing.M) {
	if role := os.Getenv(roleVar); role != "" {
		runRole(role, os.Args[1:])
		return
	}
	goleak.VerifyTestMain(m)
}

// runRole is the main function of a child. Roles that block print "ready" first, except "mute" and
// "say".
func runRole(role string, args []string) {
	switch role {
	case "sleep":
	case "stubborn":
		signal.Ignore(syscall.SIGTERM)
	case "mute": // prints nothing, because its reader may be gone and a write would raise SIGPIPE
		signal.Ignore(syscall.SIGTERM)
		block()
	case "crash":
		fmt.Println("crashing")
		os.Exit(3)
	case "say": // prints each argument; the prefix "2" selects stderr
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
	case "parent", "orphan": // starts a child in the same group that inherits stdout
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

// block blocks for an hour. The timer prevents the runtime from reporting a deadlock.
func block() { <-time.After(time.Hour) }

// supervise runs a manager and prints the IDs of its processes after their last output. A later
// write to the dead manager would kill them with SIGPIPE and hide a bug.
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

// spec returns the Spec of a child with the given role.
func spec(name, role string, args ...string) Spec {
	return Spec{Name: name, Command: append([]string{os.Args[0]}, args...), Env: []string{roleVar + "=" + role}}
}

// mustOpen opens a manager that is closed when the test ends. The default restart delay is 1 ms.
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

// eventuallyIs waits until the first process satisfies match.
func eventuallyIs(t *testing.T, m *Manager, match func(Process) bool) Process {
	t.Helper()
	var p Process
	nodetest.Eventually(t, "process state", func() (bool, string) { p = m.List()[0]; return match(p), fmt.Sprintf("%+v", p) })
	return p
}

// eventuallyPrints waits until a process has printed text, and returns its whole log.
func eventuallyPrints(t *testing.T, m *Manager, name, text string) string {
	t.Helper()
	nodetest.Eventually(t, "output "+text, func() (bool, string) { log := m.Log(name); return strings.Contains(log, text), log })
	return m.Log(name)
}

// buffer is an Output that is safe for concurrent use.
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
