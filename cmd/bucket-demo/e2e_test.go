package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/page"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// Every accepted report reaches the warehouse exactly once, although each node and then each
// service except the sensor is killed under load.
func TestDemoLosesNothing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := startDemo(t, false)
	load := startLoad(t, d.url(portGateway)+"/report", 20)
	for i := range d.nodes {
		d.kill(d.nodeName(i))
		load.await(20) // with two nodes
		d.awaitNode(i)
	}
	for _, service := range []string{"gateway", "visualize", "archive"} {
		d.kill(service)
		load.await(20)
	}
	accepted := load.stop()
	d.awaitStored(accepted)
	d.stop()
}

// No report is lost when a node is killed, or destroyed with unread files. A static network accepts the
// replacement at once. A test of the page destroys a node of a raft network.
func TestDemoInAStaticNetwork(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := startDemo(t, true)
	load := startLoad(t, d.url(portGateway)+"/report", 20)
	d.kill("n1")
	load.await(40) // with two nodes
	d.awaitStored(load.acceptedSoFar())
	if d.retainsFiles() {
		d.awaitNode(0)
		d.destroy("n2")
		d.awaitNoneMissing(load.stop())
	}
}

// Ctrl-C leaves no process, listener or directory behind, and a followed log is complete.
func TestDemoLeavesNothingBehind(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := startDemo(t, false, "--dir", "")
	processes, err := d.client.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	log, err := d.client.Log(t.Context(), "n1", "log", true)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }()
	d.stop()
	if output, err := io.ReadAll(log); err != nil || !strings.Contains(string(output), "msg=\"stopping: ") {
		t.Errorf("n1 is the last to be stopped, but its log ended with %v and\n%s", err, output[max(0, len(output)-500):])
	}
	for _, p := range processes {
		if processRuns(p.PID) {
			t.Errorf("%s still runs as %d", p.Name, p.PID)
		}
	}
	if listener, err := d.reservePorts(); err != nil {
		t.Error(err)
	} else {
		_ = listener.Close()
	}
	if left, err := os.ReadDir(d.tmp); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestUpReportsAPortInUse(t *testing.T) {
	l := freeLayout(t)
	accepted, err := net.Listen("tcp", l.addr(portPage))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = accepted.Close() }()
	var stderr bytes.Buffer
	code := run(t.Context(), []string{"up", "--relay", os.Args[0], "--shift", fmt.Sprint(l.shift), "--dir", t.TempDir()}, io.Discard, &stderr)
	if code != 1 || !strings.Contains(stderr.String(), l.addr(portPage)) || !strings.Contains(stderr.String(), "--shift") {
		t.Errorf("exit code %d, stderr %q", code, &stderr)
	}
}

// demo is a running 'bucket-demo up'.
type demo struct {
	layout
	t        *testing.T
	tmp      string        // its TMPDIR
	terminal *lockedBuffer // stdout and stderr
	startup  time.Duration // as the demo reports it
	cmd      *exec.Cmd
	client   *manager.Client
	ended    chan error
}

// freeLayout returns a layout whose ports are free. It reserves them until the test ends by listening on the port
// below them, so no test in this or another process gets the same layout. The ports are above the range of the node
// tests (up to 22000) and below the ephemeral range.
func freeLayout(t *testing.T) layout {
	t.Helper()
	for _, n := range rand.Perm(24) {
		l := layout{nodes: 3, shift: 12_000 + 400*n}
		reservation, err := net.Listen("tcp", l.addr(portNode-1))
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = reservation.Close() })
		if listener, err := l.reservePorts(); err == nil {
			_ = listener.Close()
			return l
		}
	}
	t.Fatal("no free ports found")
	return layout{}
}

// startDemo starts 'bucket-demo up' and waits until it is ready.
func startDemo(t *testing.T, static bool, flags ...string) *demo {
	t.Helper()
	d := &demo{layout: freeLayout(t), t: t, tmp: t.TempDir(), ended: make(chan error, 1)}
	d.dir = t.TempDir()
	args := []string{"up", "--relay", relayBinary(t), "--dir", d.dir, "--shift", fmt.Sprint(d.shift), fmt.Sprintf("--static=%t", static)}
	d.cmd = exec.Command(os.Args[0], append(args, flags...)...)
	d.cmd.Env = append(os.Environ(), asDemo+"=1", "TMPDIR="+d.tmp)
	log := &lockedBuffer{}
	d.terminal, d.cmd.Stderr = log, log
	stdout, err := d.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := d.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		d.stop()
		if t.Failed() {
			t.Logf("output of the demo:\n%s", log.tail(6_000))
		}
	})
	ready, cmd := make(chan bool, 2), d.cmd
	go func() {
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			fmt.Fprintln(log, lines.Text())
			var took float64
			if _, err := fmt.Sscanf(lines.Text(), "ready after %f s", &took); err == nil {
				t.Logf("ready after %.1f s", took)
				d.startup = time.Duration(took * float64(time.Second))
				ready <- true
			}
		}
		ready <- false
		d.ended <- cmd.Wait()
	}()
	select {
	case ok := <-ready:
		if ok {
			break
		}
		t.Fatalf("the demo did not start:\n%s", log.tail(6_000))
	case <-time.After(2 * readyLimit):
		t.Fatalf("the demo neither became ready nor failed:\n%s", log.tail(6_000))
	}
	if d.client, err = manager.NewClient(d.url(portManager)); err != nil {
		t.Fatal(err)
	}
	return d
}

// stop interrupts the demo twice, like an impatient user, and waits for it to exit.
func (d *demo) stop() {
	d.t.Helper()
	if d.cmd == nil {
		return
	}
	cmd := d.cmd
	d.cmd = nil
	for range 2 {
		if err := cmd.Process.Signal(os.Interrupt); err != nil && !errors.Is(err, os.ErrProcessDone) {
			d.t.Error(err)
		}
	}
	select {
	case err := <-d.ended:
		if err != nil {
			d.t.Errorf("the demo ended with %v", err)
		}
	case <-time.After(30 * time.Second):
		d.t.Error("the demo did not stop in 30 s")
		_ = cmd.Process.Kill()
		d.t.Log(<-d.ended)
	}
}

func (d *demo) kill(name string) {
	d.t.Helper()
	if _, err := d.client.Change(d.t.Context(), manager.Kill, name); err != nil {
		d.t.Fatal(err)
	}
}

// destroy runs the destroy command, which must find unread files.
func (d *demo) destroy(name string) {
	d.t.Helper()
	var out bytes.Buffer
	code := run(d.t.Context(), []string{"destroy", name, "--addr", d.url(portManager)}, &out, &out)
	if code != 0 || strings.HasSuffix(out.String(), ": 0\n") {
		d.t.Errorf("destroy: exit code %d, output %q", code, &out)
	}
}

// awaitNode waits until a killed node is ready again.
func (d *demo) awaitNode(i int) {
	d.t.Helper()
	await(d.t, time.Minute, func(ctx context.Context) error {
		if reason := nodeNotReadyReason(ctx, d.url(d.nodePort(i))); reason != "" {
			return fmt.Errorf("%s: %s", d.nodeName(i), reason)
		}
		return nil
	})
}

// awaitNoneMissing waits until all accepted reports are in the warehouse.
func (d *demo) awaitNoneMissing(accepted []uint64) {
	d.t.Helper()
	await(d.t, time.Minute, func(context.Context) error {
		stored, err := storedReports(d.warehouse())
		if err != nil {
			return err
		}
		missing := 0
		for _, seq := range accepted {
			if stored[loadHost][seq] == 0 {
				missing++
			}
		}
		if missing > 0 {
			return fmt.Errorf("%d of %d reports are not in the warehouse", missing, len(accepted))
		}
		return nil
	})
}

// awaitStored is like awaitNoneMissing, but also fails on duplicates.
func (d *demo) awaitStored(accepted []uint64) {
	d.t.Helper()
	d.awaitNoneMissing(accepted)
	stored, err := storedReports(d.warehouse())
	if err != nil {
		d.t.Fatal(err)
	}
	if len(stored) < 2 {
		d.t.Errorf("the warehouse has reports from %d hosts, want the load and the sensor", len(stored))
	}
	// The sensor's reports are not checked, because it resends a report if the response is lost.
	for seq, times := range stored[loadHost] {
		if times != 1 {
			d.t.Errorf("report %d is in the warehouse %d times", seq, times)
		}
	}
}

// storedReports counts the reports in a warehouse by host and sequence number.
func storedReports(warehouse string) (map[string]map[uint64]int, error) {
	days, err := os.ReadDir(warehouse)
	if err != nil {
		return nil, err
	}
	var all []byte
	for _, day := range days {
		if strings.HasPrefix(day.Name(), ".") {
			continue
		}
		text, err := os.ReadFile(filepath.Join(warehouse, day.Name()))
		if err != nil {
			return nil, err
		}
		all = append(all, text...)
	}
	return countReports(all)
}

func countReports(text []byte) (map[string]map[uint64]int, error) {
	stored := make(map[string]map[uint64]int)
	for line := range bytes.Lines(text) {
		if !bytes.HasSuffix(line, []byte("\n")) {
			break // still being written
		}
		var r page.Report
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, fmt.Errorf("line %q: %w", line, err)
		}
		if stored[r.Host] == nil {
			stored[r.Host] = make(map[uint64]int)
		}
		stored[r.Host][r.Seq]++
	}
	return stored, nil
}

// loadHost is the host name in generated reports.
const loadHost = "load"

// load sends reports to a gateway and records which were accepted.
type load struct {
	t      *testing.T
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu       sync.Mutex // guards accepted
	accepted []uint64
}

// startLoad starts sending rate reports per second.
func startLoad(t *testing.T, url string, rate int) *load {
	ctx, cancel := context.WithCancel(t.Context())
	l := &load{t: t, cancel: cancel}
	client := &http.Client{Timeout: 5 * time.Second}
	var seq uint64
	l.wg.Go(func() {
		every(ctx, time.Second/time.Duration(rate), func() {
			seq++
			report := page.Report{Host: loadHost, Seq: seq, Time: time.Now().UTC(), Load: [3]float64{1, 2, 3}}
			body, err := json.Marshal(report)
			if err != nil {
				t.Error(err)
				return
			}
			resp, err := client.Post(url, "application/json", bytes.NewReader(body))
			if err != nil {
				return // not acknowledged, so the report may be lost
			}
			_ = resp.Body.Close()
			if resp.StatusCode == http.StatusCreated {
				l.mu.Lock()
				l.accepted = append(l.accepted, seq)
				l.mu.Unlock()
			}
		})
	})
	t.Cleanup(func() { l.stop() })
	return l
}

func (l *load) count() int { return len(l.acceptedSoFar()) }

func (l *load) acceptedSoFar() []uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.accepted
}

// await waits until the gateway has accepted more additional reports.
func (l *load) await(more int) {
	l.t.Helper()
	want := l.count() + more
	await(l.t, time.Minute, func(context.Context) error {
		if got := l.count(); got < want {
			return fmt.Errorf("the gateway accepted %d reports, want %d", got, want)
		}
		return nil
	})
}

// stop waits for the request in flight and returns the accepted sequence numbers.
func (l *load) stop() []uint64 {
	l.cancel()
	l.wg.Wait()
	return l.acceptedSoFar()
}
