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

	"github.com/bucket-relay/bucket-relay/spool/await"
)

// State is the lifecycle state of a process.
type State string

// The states of a process.
const (
	Running  State = "running"
	Stopping State = "stopping" // was sent SIGTERM
	Stopped  State = "stopped"  // stopped on request; not restarted automatically
	Waiting  State = "waiting"  // crashed or was killed; will be restarted
)

// Process is a snapshot of a process's status.
type Process struct {
	Name  string `json:"name"`
	State State  `json:"state"`
	PID   int    `json:"pid"` // 0 if it is not running
	// Restarts counts automatic restarts after a crash or Kill. Start and Restart do not count.
	Restarts int `json:"restarts"`
	// Since is when the process entered State, in UTC.
	Since time.Time `json:"since"`
	// Exit describes the last exit, such as "killed" or "exit status 1", or why the process could
	// not be started. It is empty before the first exit.
	Exit string `json:"exit,omitempty"`
}

// process supervises one process. A goroutine runs superviseLoop from start until stop.
type process struct {
	spec         Spec
	log          *processLog
	stopTimeout  time.Duration
	restartDelay time.Duration
	cancel       context.CancelFunc // ends superviseLoop; used by start and stop, which the manager serializes

	mu      sync.Mutex
	changed *sync.Cond // signals changes of status
	status  Process
}

func newProcess(spec Spec, cfg Config, log *processLog) *process {
	p := &process{
		spec:         spec,
		log:          log,
		cancel:       func() {},
		stopTimeout:  cmp.Or(cfg.StopTimeout, 5*time.Second),
		restartDelay: cmp.Or(cfg.RestartDelay, 3*time.Second),
		status:       Process{Name: spec.Name, State: Stopped},
	}
	p.changed = sync.NewCond(&p.mu)
	return p
}

// start starts the process unless it is running. A failed start is retried like a crash.
func (p *process) start() {
	if p.snapshot().State == Running {
		return
	}
	p.stop() // cancels a pending restart
	ctx, cancel := context.WithCancel(context.Background())
	p.cancel = cancel
	go p.superviseLoop(ctx) // stop waits for it
	p.await(func() bool { return p.status.State != Stopped })
}

// stop terminates the process and waits for it to exit.
func (p *process) stop() {
	p.cancel()
	p.await(func() bool { return p.status.State == Stopped })
}

// kill kills the process group and waits for the process to exit.
func (p *process) kill() {
	pid := p.snapshot().PID
	if pid == 0 {
		return
	}
	killGroup(pid)
	p.await(func() bool { return p.status.PID != pid })
}

// snapshot returns the current status.
func (p *process) snapshot() Process {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.status
}

// await blocks until condition is true. It calls condition with mu held.
func (p *process) await(condition func() bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !condition() {
		p.changed.Wait()
	}
}

// update changes the status, and sets Since if the state has changed.
func (p *process) update(change func(*Process)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.status.State
	change(&p.status)
	if p.status.State != before {
		p.status.Since = time.Now().UTC()
	}
	p.changed.Broadcast()
}

// superviseLoop runs the process and restarts it after each exit, until ctx is canceled.
func (p *process) superviseLoop(ctx context.Context) {
	// On Linux the process is killed when the thread that started it exits, and the Go runtime may
	// end a thread at any time (golang/go#27505). Lock this thread until the process is gone.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for restarts := p.snapshot().Restarts; ; {
		exit := p.run(ctx, restarts)
		if ctx.Err() != nil { // skip Waiting, which would look like a crash
			p.update(func(v *Process) {
				v.State = Stopped
				v.PID = 0
				v.Exit = exit
			})
			return
		}
		p.update(func(v *Process) {
			v.State = Waiting
			v.PID = 0
			v.Exit = exit
			v.Restarts = restarts
		})
		if !await.Sleep(ctx, p.restartDelay) {
			p.update(func(v *Process) { v.State = Stopped })
			return
		}
		restarts++
	}
}

// run runs the process once and describes its exit: "exit status 1", "killed" or "terminated". It
// sends SIGTERM when ctx is canceled. restarts is the new value of Process.Restarts.
func (p *process) run(ctx context.Context, restarts int) string {
	p.log.beginRun()
	stdout := &lineWriter{log: p.log, stream: "stdout"}
	stderr := &lineWriter{log: p.log, stream: "stderr"}
	defer stdout.flush()
	defer stderr.flush()
	cmd := exec.CommandContext(ctx, p.spec.Command[0], p.spec.Command[1:]...)
	cmd.Dir = p.spec.Dir
	cmd.Env = append(os.Environ(), p.spec.Env...)
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	cmd.SysProcAttr = ownGroup()
	cmd.WaitDelay = p.stopTimeout // also limits the wait for children that keep the output open
	cmd.Cancel = func() error {
		p.update(func(v *Process) { v.State = Stopping })
		if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
			return cmd.Process.Kill() // Windows has no SIGTERM
		}
		return nil
	}
	if err := cmd.Start(); err != nil {
		return err.Error()
	}
	p.update(func(v *Process) {
		v.State = Running
		v.PID = cmd.Process.Pid
		v.Restarts = restarts
	})
	err := cmd.Wait()
	// Remaining members of the group may hold ports. If the group is empty, its ID is free, but
	// systems assign IDs in sequence and do not reuse one so soon.
	killGroup(cmd.Process.Pid)
	if cmd.ProcessState == nil {
		return err.Error()
	}
	return strings.TrimPrefix(cmd.ProcessState.String(), "signal: ")
}
