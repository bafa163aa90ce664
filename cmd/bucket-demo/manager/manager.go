package manager

import (
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// All selects every process when it is used as a name.
const All = "all"

// The operations of [Manager.Change].
const (
	Start   = "start"   // starts a stopped process, or a waiting process without its delay
	Stop    = "stop"    // sends SIGTERM, then SIGKILL after Config.StopTimeout
	Restart = "restart" // stops and starts
	Kill    = "kill"    // simulates a crash; the process restarts after Config.RestartDelay
)

// flushTimeout is how long Close waits for Output to accept the queued lines.
const flushTimeout = 2 * time.Second

// Spec describes how to run one process.
type Spec struct {
	Name    string   // unique, and not "all"
	Command []string // the program (a path, or a name in PATH) and its arguments
	Dir     string   // working directory; empty means the manager's
	Env     []string // "KEY=value", added to the environment of the manager
}

// Config configures a Manager. Only Specs is required.
type Config struct {
	Specs []Spec // in start order; processes are stopped in reverse
	// Output receives the merged log, one Write per line, prefixed with the process name. nil
	// discards it. A slow Output never blocks a process: when 10,000 lines are queued, new lines are
	// omitted from the merged log.
	Output       io.Writer
	Color        bool          // colors the names in Output with ANSI sequences
	StopTimeout  time.Duration // time between SIGTERM and SIGKILL; 0 means 5 s
	RestartDelay time.Duration // time between a crash and the restart; 0 means 3 s
}

// Manager runs processes. It is safe for concurrent use.
type Manager struct {
	processes []*process // in the order of Specs; never changes
	merged    *merged

	changing sync.Mutex // serializes all changes except Kill
	closed   bool       // guarded by changing
}

// Open starts all processes in order. If a program is missing, it starts none and returns an
// error. A process that exits early is not an error.
func Open(cfg Config) (*Manager, error) {
	width := 0
	for _, s := range cfg.Specs {
		if _, err := exec.LookPath(s.Command[0]); err != nil {
			return nil, fmt.Errorf("%s: %w", s.Name, err)
		}
		width = max(width, len(s.Name))
	}
	m := &Manager{merged: newMerged(cfg.Output)}
	for i, s := range cfg.Specs {
		prefix := fmt.Sprintf("%-*s | ", width, s.Name)
		if cfg.Color {
			prefix = fmt.Sprintf("\x1b[%sm%s\x1b[0m", colors[i%len(colors)], prefix)
		}
		p := newProcess(s, cfg, &processLog{prefix: prefix, merged: m.merged, more: make(chan struct{})})
		p.start()
		m.processes = append(m.processes, p)
	}
	return m, nil
}

// Change applies an operation to the named process, or to [All]. Processes start in order and stop
// in reverse order. Change blocks until it is done, which can take StopTimeout per process, and
// returns the new status of the processes. A concurrent Kill shortens a stop.
//
// Errors: httpapi.ErrNotFound for an unknown name, httpapi.ErrUnavailable after Close.
func (m *Manager) Change(change, name string) ([]Process, error) {
	selected := m.processes
	if name != All {
		p, err := m.find(name)
		if err != nil {
			return nil, err
		}
		selected = []*process{p}
	}
	if change == Kill {
		for _, p := range selected {
			p.kill()
		}
		return snapshots(selected), nil
	}
	m.changing.Lock()
	defer m.changing.Unlock()
	if m.closed {
		return nil, httpapi.ErrUnavailable
	}
	if change != Start {
		for _, p := range slices.Backward(selected) {
			p.stop()
		}
	}
	if change != Stop {
		for _, p := range selected {
			p.start()
		}
	}
	return snapshots(selected), nil
}

// List returns all processes in the order of Config.Specs. It also works after Close.
func (m *Manager) List() []Process { return snapshots(m.processes) }

// Log returns the last 256 KiB of a process's output, across restarts, or "" for an unknown name.
// It also works after Close.
func (m *Manager) Log(name string) string {
	p, err := m.find(name)
	if err != nil {
		return ""
	}
	text, _, _ := p.log.since(0, bothStreams)
	return text
}

// LastRunLog is like Log, but returns only the output since the process was last started.
func (m *Manager) LastRunLog(name string) string {
	p, err := m.find(name)
	if err != nil {
		return ""
	}
	return p.log.lastRun()
}

// Close stops all processes in reverse order and waits for them to exit. It then waits up to two
// seconds for the merged log to be written.
func (m *Manager) Close() {
	m.changing.Lock()
	defer m.changing.Unlock()
	if m.closed {
		return
	}
	m.closed = true
	for _, p := range slices.Backward(m.processes) {
		p.stop()
	}
	m.merged.close()
}

func (m *Manager) find(name string) (*process, error) {
	var names []string
	for _, p := range m.processes {
		if p.spec.Name == name {
			return p, nil
		}
		names = append(names, p.spec.Name)
	}
	return nil, fmt.Errorf("process %q: %w; valid names are %s", name, httpapi.ErrNotFound, strings.Join(names, ", "))
}

func snapshots(selected []*process) []Process {
	list := make([]Process, len(selected))
	for i, p := range selected {
		list[i] = p.snapshot()
	}
	return list
}
