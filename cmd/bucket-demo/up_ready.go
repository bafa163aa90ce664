package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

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
