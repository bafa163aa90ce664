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
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
)

func newUp() *cobra.Command {
	l := layout{nodes: 3}
	var quiet, verbose bool
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Run three nodes and four services on this machine",
		Long: `Run the demo on this machine until Ctrl-C: a network of three nodes, and four
services. All processes listen only on 127.0.0.1:

  10088 10188 10288   admin API of n1, n2 and n3; raft and gossip use the next two ports
  10091               gateway (POST /report)
  10092               demo page
  10093               process manager, used by 'bucket-demo status' and related commands
  10100 and up        collectors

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
	cmd.Flags().BoolVar(&quiet, "quiet", true, "hide the output of the processes")
	cmd.Flags().Lookup("quiet").Hidden = true // the default; kept for existing scripts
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
		if quiet && !verbose {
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
