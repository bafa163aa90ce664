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

// All is the name that stands for every process.
const All = "all"

// The changes that can be asked for.
const (
	Start   = "start"   // what does not run, at once if it waits for its next start
	Stop    = "stop"    // by SIGTERM, after Config.StopTimeout by SIGKILL
	Restart = "restart" // stop and start
	Kill    = "kill"    // as a crash would: it is started again after its delay
)

// flushTime is how long Output has at the end for the lines that still wait.
const flushTimeout = 2 * time.Second

// Spec says how one process is run.
type Spec struct {
	Name    string   // no other process's, and not "all"
	Command []string // the program, by its path or to be found in PATH, and its arguments
	Dir     string   // where it runs; empty is the directory of the manager
	Env     []string // "KEY=value", added to the environment of the manager
}

// Config is what a Manager needs to know. Only Specs has to be set.
type Config struct {
	Specs []Spec // in the order in which they are started; stopped in reverse
	// Output takes the merged log, one Write for each line, with the name of the
	// process before it. nil discards. No process waits for it: what comes while
	// maxWaiting lines wait is left out of the merged log.
	Output       io.Writer
	Color        bool          // gives the names in Output colours, by ANSI sequences
	StopTimeout  time.Duration // from SIGTERM to SIGKILL; 0 is 5 s
	RestartDelay time.Duration // how long what ended by itself stays down; 0 is 3 s
}

// Manager runs processes. Every method may be called at any time from any
// goroutine.
type Manager struct {
	processes []*process // in the order of Specs; never changes
	merged    *merged

	changing sync.Mutex // held by one change after the other, but not by Kill
	closed   bool       // guarded by changing
}

// Open starts all processes in order. It starts none, and returns an error, if a
// program is missing. That a process ends soon is no error.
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

// Change does one of the changes to the process of a name, or to all: stops go
// from the last to the first, starts in order. It returns them as they are when it
// is done, which for a stop takes as long as they have for it, each. Kill may come
// in the middle of a stop, which then ends sooner.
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

// List returns all processes, in the order of Config.Specs. After Close too.
func (m *Manager) List() []Process { return snapshots(m.processes) }

// Log returns the last lines that a process printed, over all its runs, at most
// 256 KiB; nothing for an unknown one. After Close too.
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

// Close stops all processes, the last first, and waits until nothing is left of
// them and the merged log is written, or Output has had two seconds for it.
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
	return nil, fmt.Errorf("process %q: %w; there are %s", name, httpapi.ErrNotFound, strings.Join(names, ", "))
}

func snapshots(selected []*process) []Process {
	list := make([]Process, len(selected))
	for i, p := range selected {
		list[i] = p.snapshot()
	}
	return list
}
