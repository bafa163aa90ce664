package main

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-demo/manager"
)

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
