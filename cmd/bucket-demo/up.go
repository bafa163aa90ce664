package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newUp() *cobra.Command {
	l := layout{nodes: 3}
	var verbose bool
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Run three nodes and four services on this machine",
		Long: `Run the demo on this machine until Ctrl-C: a network of three nodes, and four
services. All processes listen only on 127.0.0.1:

  10088 10188 10288   admin API of n1, n2 and n3; raft and gossip use the next two ports
  10091               gateway (POST /report)
  10092               demo page
  10093               process manager, used by 'bucket-demo status' and related commands
  10100 and up        inboxes

The command prints the URL of the demo page, and then reports only when a process
dies, stops or restarts. A crashed process restarts after three seconds. To see the
output of the processes, use 'bucket-demo logs NAME' or --verbose.

All files are in a temporary directory that is removed on exit, unless you set --dir.
The demo needs Linux or macOS, because the sensor reads the load average.`,
		Example: `  bucket-demo up
  bucket-demo up --static             read the table from a file instead of using raft and gossip
  bucket-demo up --dir /tmp/demo      keep node state, files and warehouse for the next run`,
		Args: args(cobra.NoArgs),
	}
	cmd.Flags().BoolVar(&l.static, "static", false, "run a static network, without raft and gossip")
	cmd.Flags().StringVar(&l.dir, "dir", "", "keep all files in this directory (default: a temporary directory)")
	cmd.Flags().StringVar(&l.relay, "relay", "", "path of bucket-relay (default: next to bucket-demo, or in PATH)")
	cmd.Flags().IntVar(&l.shift, "shift", 0, "add this number to every port")
	cmd.Flags().BoolVar(&verbose, "verbose", false, "show the output of all processes")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if l.shift < -9000 || l.shift > 50000 {
			return usageError{fmt.Errorf("--shift %d: want -9000 to 50000", l.shift)}
		}
		l.demo, err = os.Executable()
		if err != nil {
			return err
		}
		l.relay, err = findRelay(l.relay, l.demo)
		if err != nil {
			return err
		}
		remove, err := l.chooseDir()
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, remove()) }()
		logs := cmd.ErrOrStderr()
		if !verbose {
			logs = io.Discard
		}
		return up(cmd.Context(), l, cmd.OutOrStdout(), logs, isTerminal(logs))
	}
	return cmd
}

// findRelay returns the absolute path of the bucket-relay binary.
func findRelay(given, demo string) (string, error) {
	if given != "" {
		return filepath.Abs(given)
	}
	name := "bucket-relay"
	if runtime.GOOS == "windows" {
		name += ".exe"
	}
	if beside := filepath.Join(filepath.Dir(demo), name); isFile(beside) {
		return beside, nil
	}
	found, err := exec.LookPath(name)
	if err != nil {
		return "", fmt.Errorf("cannot find %s next to %s or in PATH; build it with 'make build', or set --relay", name, demo)
	}
	return filepath.Abs(found)
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// chooseDir sets l.dir to an absolute path, and creates a temporary directory if l.dir is empty.
// remove deletes the directory only if it is temporary.
func (l *layout) chooseDir() (remove func() error, err error) {
	if l.dir != "" {
		l.dir, err = filepath.Abs(l.dir)
		return func() error { return nil }, err
	}
	l.dir, err = os.MkdirTemp("", "bucket-demo.")
	dir := l.dir
	return func() error { return os.RemoveAll(dir) }, err
}

// up runs the demo until ctx is canceled. The output of the processes goes to logs.
func up(ctx context.Context, l layout, stdout, logs io.Writer, color bool) (err error) {
	listener, err := l.reservePorts()
	if err != nil {
		return err
	}
	lock, err := l.prepare()
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	begin := time.Now()
	fmt.Fprintf(stdout, "starting %d nodes and %d services in %s\n", l.nodes, len(services), l.dir)
	m, err := manager.Open(manager.Config{Specs: l.specs(), Output: logs, Color: color})
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	served := make(chan error, 1)
	serving, cancel := context.WithCancel(context.WithoutCancel(ctx))
	go func() { served <- serveOn(serving, listener, managerHandler(m, l)) }()
	defer func() {
		fmt.Fprintln(stdout, "stopping")
		m.Close()
		cancel() // after Close, so that followed logs include the final lines
		err = errors.Join(err, <-served)
	}()
	mon := newMonitor(m, l, stdout)
	if err := l.awaitReady(ctx, mon, readyLimit); err != nil {
		if ctx.Err() != nil {
			return nil // interrupted during startup
		}
		return err
	}
	l.printReady(stdout, time.Since(begin))
	every(ctx, monitorInterval, func() { mon.report(m.List()) })
	return nil
}

// reservePorts checks that the demo's ports are free, and returns the manager's listener.
func (l layout) reservePorts() (net.Listener, error) {
	ports := []int{portGateway, portPage}
	for i := range l.nodes {
		for j := range 3 {
			ports = append(ports, l.nodePort(i)+j)
		}
	}
	if l.static { // a raft network skips collector ports that are in use
		for i := range 2 * l.nodes {
			ports = append(ports, portCollectors+i)
		}
	}
	for _, port := range ports {
		probe, err := net.Listen("tcp", l.addr(port))
		if err != nil {
			return nil, portTaken(err)
		}
		if err := probe.Close(); err != nil {
			return nil, err
		}
	}
	listener, err := net.Listen("tcp", l.addr(portManager))
	if err != nil {
		return nil, portTaken(err)
	}
	return listener, nil
}

func portTaken(err error) error {
	return fmt.Errorf("%w\nCheck for a running demo with 'bucket-demo status', or use other ports with --shift 1000", err)
}

// readyLimit is how long the demo may take to start. It usually takes about three seconds.
const readyLimit = time.Minute

// awaitReady waits until every node is ready and the first report has reached the warehouse.
// It fails if that takes longer than limit or if a process keeps crashing. The error includes
// the relevant output, because 'bucket-demo logs' stops working when the demo exits.
func (l layout) awaitReady(ctx context.Context, mon *monitor, limit time.Duration) error {
	timeout := time.After(limit)
	tick := time.NewTicker(monitorInterval)
	defer tick.Stop()
	for before := l.warehouseBytes(); ; {
		reason := l.notReadyReason(ctx, before)
		if reason == "" {
			return nil
		}
		processes := mon.manager.List()
		if name := crashLooping(processes); name != "" {
			return startError(name+" keeps crashing:\n"+lastOutput(mon.manager.LastRunLog(name)), processes)
		}
		mon.report(processes)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timeout:
			cause := fmt.Sprintf("the demo is not ready after %s: %s\n", limit, reason)
			for _, p := range processes {
				if output := lastOutput(mon.manager.LastRunLog(p.Name)); output != "" {
					cause += "Last output of " + p.Name + ":\n" + output
				}
			}
			return startError(cause, processes)
		case <-tick.C:
		}
	}
}

// startError appends the process list and a remedy to cause, which ends with a newline.
func startError(cause string, processes []manager.Process) error {
	var list strings.Builder
	for _, p := range processes {
		fmt.Fprintln(&list, strings.TrimRight(fmt.Sprintf("  %-10s %-8s %s", p.Name, p.State, p.Exit), " "))
	}
	return fmt.Errorf("%sProcesses:\n%sRun 'bucket-demo up --verbose' to see all output", cause, &list)
}

// crashLooping returns the name of a process that has crashed three times, or "".
func crashLooping(processes []manager.Process) string {
	for _, p := range processes {
		if p.State == manager.Waiting && p.Restarts >= 2 {
			return p.Name
		}
	}
	return ""
}

// notReadyReason returns why the demo is not ready, or "" if it is. before is the size of the
// warehouse at startup, which is not 0 if --dir names the directory of an earlier demo.
func (l layout) notReadyReason(ctx context.Context, before int64) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for i := range l.nodes {
		if reason := nodeNotReadyReason(ctx, l.url(l.nodePort(i))); reason != "" {
			return l.nodeName(i) + ": " + reason
		}
	}
	if l.warehouseBytes() == before {
		return "no report has reached the warehouse"
	}
	return ""
}

// nodeNotReadyReason returns why the node at addr is not ready, or "" if it is.
func nodeNotReadyReason(ctx context.Context, addr string) string {
	client, err := httpapi.NewClient(addr)
	if err != nil {
		return err.Error()
	}
	defer client.Close()
	status, err := client.Status(ctx)
	switch {
	case err != nil:
		return err.Error()
	case !status.Ready:
		return status.Reason
	}
	return ""
}

// printReady prints the demo's URLs and some commands to try.
func (l layout) printReady(w io.Writer, took time.Duration) {
	var nodes []string
	for i := range l.nodes {
		nodes = append(nodes, l.url(l.nodePort(i)))
	}
	fmt.Fprintf(w, `ready after %.1f s

  Demo page   %s/
  Node pages  %s
  Warehouse   %s

Try these in another terminal:

  %s  # stop a node; the page shows files taking another route
  %s  # bring the node back
  %s  # lose a node with its directories; no report stays missing
  %s  # show the output of a process
  %s spools --addr %s

Press Ctrl-C to stop the demo.

`, took.Seconds(), l.url(portPage), strings.Join(nodes, " "), l.warehouse(),
		l.command("stop n2   "), l.command("start n2  "), l.command("destroy n2"), l.command("logs n2   "), shortPath(l.relay), l.url(portNode))
}

// command returns the command line that runs a bucket-demo command against this demo.
func (l layout) command(args string) string {
	if l.shift != 0 {
		args += " --addr " + l.url(portManager)
	}
	return shortPath(l.demo) + " " + args
}

// shortPath makes the path of a program relative if it is below the working directory.
func shortPath(path string) string {
	const separator = string(os.PathSeparator)
	dir, err := os.Getwd()
	// A shell would search PATH for a name without a directory.
	if rest, ok := strings.CutPrefix(path, dir+separator); err == nil && ok && strings.Contains(rest, separator) {
		return rest
	}
	return path
}

// warehouseBytes returns the total size of the daily files.
func (l layout) warehouseBytes() int64 {
	days, err := os.ReadDir(l.warehouse())
	if err != nil {
		return 0
	}
	var sum int64
	for _, day := range days {
		if info, err := day.Info(); err == nil && !strings.HasPrefix(day.Name(), ".") {
			sum += info.Size()
		}
	}
	return sum
}

const (
	// monitorInterval is how often the process list is checked. It is far below the restart
	// delay, so a crashed process is seen before it restarts.
	monitorInterval = 100 * time.Millisecond
	// outputLines is the number of output lines that are shown as the cause of a failure.
	outputLines = 5
	// crashLoopTime is the time after a crash in which another crash of the same process
	// is reported without its output.
	crashLoopTime = 30 * time.Second
)

// stackDumpStart matches the first line that the Go runtime prints when a program crashes.
var stackDumpStart = regexp.MustCompile(`^(panic|fatal error|SIG[A-Z]+): `)

// monitor prints a line when a process of the demo dies, stops or restarts. It is not safe for
// concurrent use.
type monitor struct {
	manager   *manager.Manager
	layout    layout
	out       io.Writer
	previous  map[string]manager.Process // by name; missing before the first report
	lastCrash map[string]time.Time       // by name; kills do not count
}

func newMonitor(m *manager.Manager, l layout, out io.Writer) *monitor {
	return &monitor{manager: m, layout: l, out: out, previous: map[string]manager.Process{}, lastCrash: map[string]time.Time{}}
}

// report prints what has changed since the previous call.
func (m *monitor) report(processes []manager.Process) {
	for _, p := range processes {
		previous, seen := m.previous[p.Name]
		m.previous[p.Name] = p
		if p == previous {
			continue
		}
		prefix := p.Since.Local().Format(time.TimeOnly) + " " + p.Name
		switch {
		case p.State == manager.Waiting:
			fmt.Fprintf(m.out, "%s died (%s) and will be restarted\n%s", prefix, p.Exit, m.crashOutput(p))
		case p.State == manager.Stopped:
			fmt.Fprintln(m.out, prefix, "stopped")
		case p.State == manager.Running && seen:
			fmt.Fprintln(m.out, prefix, "restarted")
		}
	}
}

// crashOutput returns the output that explains a crash. It returns "" for a killed process,
// whose output explains nothing, and for a repeated crash.
func (m *monitor) crashOutput(p manager.Process) string {
	if p.Exit == "killed" {
		return ""
	}
	repeated := p.Since.Sub(m.lastCrash[p.Name]) < crashLoopTime
	m.lastCrash[p.Name] = p.Since
	if repeated {
		return ""
	}
	return lastOutput(m.manager.LastRunLog(p.Name)) + "  Full log: " + m.layout.command("logs "+p.Name) + "\n"
}

// lastOutput returns the last lines of a log, indented. After a panic it returns the first lines
// of the panic instead, because the end of a stack dump does not show the cause.
func lastOutput(log string) string {
	lines := slices.Collect(strings.Lines(log))
	first := slices.IndexFunc(lines, stackDumpStart.MatchString)
	if first < 0 {
		first = max(0, len(lines)-outputLines)
	}
	var text strings.Builder
	for _, line := range lines[first:min(len(lines), first+outputLines)] {
		text.WriteString("  " + line)
	}
	return text.String()
}
