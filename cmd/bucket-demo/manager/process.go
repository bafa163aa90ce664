package manager

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
)

// State is what a process is doing.
type State string

// The states of a process.
const (
	Running  State = "running"
	Stopping State = "stopping" // asked to end
	Stopped  State = "stopped"  // by request; stays so until it is started
	Waiting  State = "waiting"  // ended by itself; will be started again
)

// Process is how a process is at one moment.
type Process struct {
	Name  string `json:"name"`
	State State  `json:"state"`
	PID   int    `json:"pid"` // 0 if there is none
	// Restarts counts how often it was started again after it had ended by itself
	// or by Kill; not what Start and Restart did.
	Restarts int `json:"restarts"`
	// Since is when it came into its State, UTC.
	Since time.Time `json:"since"`
	// Exit is how it ended last, in words: "killed", "exit status 1"; or why it
	// could not be started. Empty if it never ended.
	Exit string `json:"exit,omitempty"`
}

// process keeps one process going, by a goroutine from start to stop.
type process struct {
	spec         Spec
	log          *processLog
	stopTimeout  time.Duration
	restartDelay time.Duration
	cancel       context.CancelFunc // ends keepLoop; of start and stop, which the manager calls one at a time

	mu      sync.Mutex
	changed *sync.Cond // of view
	status  Process
}

func newProcess(spec Spec, cfg Config, log *processLog) *process {
	p := &process{
		spec: spec, log: log, cancel: func() {},
		stopTimeout:  cmp.Or(cfg.StopTimeout, 5*time.Second),
		restartDelay: cmp.Or(cfg.RestartDelay, 3*time.Second),
		status:       Process{Name: spec.Name, State: Stopped},
	}
	p.changed = sync.NewCond(&p.mu)
	return p
}

// start starts the process unless it runs. If that fails it is tried again, as
// after a crash.
func (p *process) start() {
	if p.snapshot().State == Running {
		return
	}
	p.stop() // it may wait for its next start
	ctx, cancel := context.WithCancel(context.Background())
	p.cancel = cancel
	go p.superviseLoop(ctx) // stop waits for it
	p.await(func() bool { return p.status.State != Stopped })
}

// stop asks the process to end and waits until it has.
func (p *process) stop() {
	p.cancel()
	p.await(func() bool { return p.status.State == Stopped })
}

// kill ends the process and its group at once, and waits until it is gone.
func (p *process) kill() {
	pid := p.snapshot().PID
	if pid == 0 {
		return
	}
	killGroup(pid)
	p.await(func() bool { return p.status.PID != pid })
}

// snapshot returns how the process is now.
func (p *process) snapshot() Process {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.status
}

// await waits until something is true of the view.
func (p *process) await(condition func() bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !condition() {
		p.changed.Wait()
	}
}

// become changes the view, and notes since when it has its state.
func (p *process) update(change func(*Process)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.status.State
	if change(&p.status); p.status.State != before {
		p.status.Since = time.Now().UTC()
	}
	p.changed.Broadcast()
}

// keepLoop runs the process, and runs it again when it has ended, until ctx ends.
func (p *process) superviseLoop(ctx context.Context) {
	// On Linux the process is killed when the thread ends that started it, and Go ends
	// threads as it likes (golang/go#27505): this one is kept until the process is gone.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for restarts := p.snapshot().Restarts; ; {
		exit := p.run(ctx, restarts)
		if ctx.Err() != nil { // skip Waiting, which would look like a crash
			p.update(func(v *Process) { v.State, v.PID, v.Exit = Stopped, 0, exit })
			return
		}
		p.update(func(v *Process) { v.State, v.PID, v.Exit, v.Restarts = Waiting, 0, exit, restarts })
		select {
		case <-ctx.Done():
			p.update(func(v *Process) { v.State = Stopped })
			return
		case <-time.After(p.restartDelay):
			restarts++
		}
	}
}

// run runs the process once and returns how it ended: "exit status 1", "killed",
// "terminated". When ctx ends it asks the process to end.
func (p *process) run(ctx context.Context, restarts int) string {
	p.log.beginRun()
	stdout, stderr := &lineWriter{log: p.log, stream: "stdout"}, &lineWriter{log: p.log, stream: "stderr"}
	defer stdout.flush()
	defer stderr.flush()
	cmd := exec.CommandContext(ctx, p.spec.Command[0], p.spec.Command[1:]...)
	cmd.Dir = p.spec.Dir
	cmd.Env = append(os.Environ(), p.spec.Env...)
	cmd.Stdout, cmd.Stderr = stdout, stderr
	cmd.SysProcAttr = ownGroup()
	cmd.WaitDelay = p.stopTimeout // also for what left the group and holds the output
	cmd.Cancel = func() error {
		p.update(func(v *Process) { v.State = Stopping })
		if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
			return cmd.Process.Kill() // Windows has no signal to ask with
		}
		return nil
	}
	if err := cmd.Start(); err != nil {
		return err.Error()
	}
	p.update(func(v *Process) { v.State, v.PID, v.Restarts = Running, cmd.Process.Pid, restarts })
	err := cmd.Wait()
	// What is left of the group may hold the ports. The pid is free if nothing is,
	// but systems give pids out in turn: it is nobody else's so soon.
	killGroup(cmd.Process.Pid)
	if cmd.ProcessState == nil {
		return err.Error()
	}
	return strings.TrimPrefix(cmd.ProcessState.String(), "signal: ")
}
