package systemtest

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// waitLimit is how long the tests wait for a condition. Most take milliseconds, but the machine may
// be busy.
const waitLimit = 3 * time.Minute

// pollCommand is nodetest.Within for a check that starts a process. A start costs tens of milliseconds of
// CPU time, so the pauses between the checks are longer.
func pollCommand(t testing.TB, what string, check func() (done bool, state string)) {
	t.Helper()
	var delay time.Duration
	nodetest.Within(t, waitLimit, what, func() (bool, string) {
		<-time.After(delay)
		delay = min(max(2*delay, 100*time.Millisecond), 500*time.Millisecond)
		return check()
	})
}

// process is a running program. Its methods are not safe for concurrent use.
type process struct {
	t     testing.TB
	cmd   *exec.Cmd
	log   string        // path of the file with standard output and standard error
	ended chan struct{} // closed when the process has exited and state is set
	state *os.ProcessState
}

// startProcess runs a program and appends its output to the file log. env is added to the test's
// environment. The process is killed at the end of the test.
func startProcess(t testing.TB, log, bin string, env []string, args ...string) *process {
	t.Helper()
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(bin, args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdout, cmd.Stderr = out, out
	err = cmd.Start()
	_ = out.Close() // the child has its own descriptor
	if err != nil {
		t.Fatalf("start %s: %v", bin, err)
	}
	p := &process{t: t, cmd: cmd, log: log, ended: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // callers check the exit code
		p.state = cmd.ProcessState
		close(p.ended)
	}()
	t.Cleanup(p.reap)
	return p
}

// reap kills the process if it is still running, and waits for it to exit.
func (p *process) reap() {
	_ = p.cmd.Process.Kill() // it may have ended already
	<-p.ended
}

// running reports whether the process has not ended yet.
func (p *process) running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// kill sends SIGKILL and waits for the process to exit. The process must still be running.
func (p *process) kill() {
	p.t.Helper()
	if !p.running() {
		p.t.Fatalf("process %d ended before it was killed: %v\n%s", p.cmd.Process.Pid, p.state, p.tail())
	}
	p.reap()
}

// stop sends SIGTERM and waits for the process to exit with code 0.
func (p *process) stop() {
	p.t.Helper()
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Fatalf("stop: %v", err)
	}
	if code := p.awaitEnd(waitLimit).ExitCode(); code != 0 {
		p.t.Fatalf("stopped with exit code %d\n%s", code, p.tail())
	}
}

// awaitEnd waits until the process has ended by itself.
func (p *process) awaitEnd(limit time.Duration) *os.ProcessState {
	p.t.Helper()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-p.ended:
		return p.state
	case <-timer.C:
		p.t.Fatalf("process %d is still running after %v\n%s", p.cmd.Process.Pid, limit, p.tail())
		return nil
	}
}

// killedBySIGKILL reports whether an ended process ended by SIGKILL.
func (p *process) killedBySIGKILL() bool {
	status, ok := p.state.Sys().(syscall.WaitStatus)
	return ok && status.Signaled() && status.Signal() == syscall.SIGKILL
}

// output returns the whole log, including the output of earlier processes.
func (p *process) output() string {
	data, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(data)
}

// tail returns the last lines of the log.
func (p *process) tail() string {
	lines := strings.Split(strings.TrimSpace(p.output()), "\n")
	return "last lines of " + filepath.Base(p.log) + ":\n" + strings.Join(lines[max(0, len(lines)-30):], "\n")
}

// httpGet returns the status and body of a GET request. Status 0 means no response.
func httpGet(ctx context.Context, url string) (status int, body string) {
	return httpGetBy(ctx, harnessClient, url)
}

func httpGetBy(ctx context.Context, client *http.Client, url string) (status int, body string) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err.Error()
	}
	resp, err := client.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(data)
}

// harnessClient does not reuse connections, because the tests restart the servers.
var harnessClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

var ports = struct {
	sync.Mutex
	next int
}{next: 12000 + rand.IntN(10000)}

// freePort returns an unused port on 127.0.0.1 that it has not returned before. The range is below
// the ephemeral ports and separate from other packages' tests (see doc.go), so the port stays free
// while a node restarts.
func freePort(t testing.TB) int {
	t.Helper()
	ports.Lock()
	defer ports.Unlock()
	for range 1000 {
		if ports.next++; ports.next >= 22000 {
			ports.next = 12000
		}
		ln, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(ports.next)))
		if err == nil {
			_ = ln.Close()
			return ports.next
		}
	}
	t.Fatal("no free port on 127.0.0.1")
	return 0
}
