package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// ErrOutputLeftOpen is returned when a command exited but a process that it started kept its output
// open. The output may be incomplete.
var ErrOutputLeftOpen = errors.New("the command exited, but a process that it started kept its output open")

// Attempt describes one run of a command.
type Attempt struct {
	Line  Line
	Paths Paths
	Group Group
	// Env has the variables, as NAME=value, that the command gets in addition to this process's variables.
	Env []string
	// Scratch, if set, is the command's current directory and its directory for temporary files. Its name comes from
	// [NewScratchName].
	Scratch string
	// Temp, if set, is the subdirectory of Scratch that takes the temporary files instead.
	Temp string
	// Stdout and Stderr receive the command's output. After an error, the command's next write fails.
	Stdout, Stderr io.Writer
	// Timeout limits the run time. 0 means no limit.
	Timeout time.Duration
	// ExitTimeout is the time between SIGTERM and SIGKILL.
	ExitTimeout time.Duration
	// OutputTimeout is how long the remaining processes have to close the output after the command has exited.
	OutputTimeout time.Duration
}

// Exit describes how a command ended.
type Exit struct {
	Err         error // the cause of a failure; nil for exit code 0
	Code        int   // the exit code, or -1 after a signal
	Ran         bool  // the command was started
	StartFailed bool  // the program could not be executed
	TimedOut    bool
}

// Processes tracks the running commands, so that [Processes.ReapLoop] can distinguish them from
// orphaned processes. It is safe for concurrent use.
type Processes struct {
	starting sync.RWMutex  // read-locked from fork to registration; the reaper locks it for writing
	commands sync.Map      // process IDs
	waited   chan struct{} // capacity 1; signals that a command was reaped
}

// NewProcesses returns a Processes without commands. A program needs only one.
func NewProcesses() *Processes { return &Processes{waited: make(chan struct{}, 1)} }

// Run runs a command until it exits, times out or ctx ends. After a failure, it kills the command's process group.
// The caller must call [Group.Release] when the attempt has finished.
func (p *Processes) Run(ctx context.Context, a Attempt) Exit {
	// On Linux a command is killed when the thread that started it ends, and Go may end any idle
	// thread (golang/go#27505).
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	limited := ctx
	if a.Timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, a.Timeout)
		defer cancel()
	}
	if a.Scratch != "" {
		defer RemoveShortPath(a.Scratch)
	}
	cmd, opened, err := a.command(limited)
	defer func() {
		for _, f := range opened {
			_ = f.Close() // opened for reading
		}
	}()
	if err != nil {
		return Exit{Err: err}
	}
	err = p.execute(cmd, a)
	if cmd.Process == nil {
		return Exit{Err: err, StartFailed: true}
	}
	if err != nil {
		killGroup(cmd.Process, a.Group.Variable)
	}
	end := Exit{Err: err, Code: cmd.ProcessState.ExitCode(), Ran: true}
	switch {
	case errors.Is(err, ErrOutputLeftOpen):
	case err != nil && limited.Err() != nil && ctx.Err() == nil:
		end.TimedOut = true
		end.Err = fmt.Errorf("command %s did not finish within --timeout %s", filepath.Base(a.Line.Words[0]), a.Timeout)
	case end.Code > 0:
		end.Err = fmt.Errorf("exit code %d", end.Code)
	}
	return end
}

// command prepares the command. The caller closes the opened files, also after an error.
func (a Attempt) command(ctx context.Context) (cmd *exec.Cmd, opened []*os.File, err error) {
	args := make([]string, len(a.Line.Words))
	for i, word := range a.Line.Words {
		args[i] = a.Line.expand(word, a.Paths)
	}
	cmd = exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(append(os.Environ(), a.Env...), a.Group.Variable)
	if a.Scratch != "" {
		cmd.Dir = a.Scratch
		cmd.Env = append(cmd.Env, "PWD="+a.Scratch)
		shortPath := filepath.Join(addShortPath(a.Scratch), a.Temp)
		for _, name := range tempVariables {
			cmd.Env = append(cmd.Env, name+"="+shortPath)
		}
	}
	if err := prepare(cmd, a.Line, a.Paths); err != nil {
		return nil, nil, err
	}
	cmd.WaitDelay = a.ExitTimeout
	lock, err := lockWork(a.Group.Dir)
	if err != nil {
		return nil, nil, err
	}
	if lock != nil {
		cmd.ExtraFiles = []*os.File{lock}
		opened = append(opened, lock)
	}
	if !a.Line.readsStdin() {
		return cmd, opened, nil
	}
	stdin, err := safepath.Open(a.Paths.Input)
	if err != nil {
		return nil, opened, err
	}
	cmd.Stdin = stdin
	return cmd, append(opened, stdin), nil
}

// execute runs a command and copies its output. cmd.Process stays nil if the command did not start.
func (p *Processes) execute(cmd *exec.Cmd, a Attempt) error {
	out, err := openPipe(a.Stdout)
	if err != nil {
		return err
	}
	diagnostics, err := openPipe(a.Stderr)
	if err != nil {
		out.finish(a.OutputTimeout)
		return err
	}
	cmd.Stdout = out.w
	cmd.Stderr = diagnostics.w
	err = p.startAndWait(cmd, a.Group)
	finished := make(chan bool)
	go func() { finished <- diagnostics.finish(a.OutputTimeout) }() // both pipes share one timeout
	isStdoutClosed := out.finish(a.OutputTimeout)
	isStderrClosed := <-finished
	if !isStdoutClosed || !isStderrClosed {
		return cmp.Or(err, ErrOutputLeftOpen)
	}
	return err
}

func (p *Processes) startAndWait(cmd *exec.Cmd, g Group) error {
	if err := p.start(cmd, g); err != nil {
		return err
	}
	err := cmd.Wait()
	p.commands.Delete(cmd.Process.Pid)
	await.Signal(p.waited)
	return err
}

// start starts and registers a command.
func (p *Processes) start(cmd *exec.Cmd, g Group) error {
	p.starting.RLock()
	defer p.starting.RUnlock()
	if err := startGroup(cmd, g.Variable); err != nil {
		return err
	}
	p.commands.Store(cmd.Process.Pid, nil)
	return nil
}

// errInUse is returned while a process of an attempt holds the lock on the work directory.
var errInUse = errors.New("the work directory is in use")

// Group identifies the processes of one attempt. It has no process ID, because an ID may be reused after a restart.
type Group struct {
	// Variable is an environment variable, as NAME=value, that only the processes of this attempt have.
	Variable string
	// Dir is the attempt's work directory. The processes inherit a lock on it as descriptor 3.
	Dir string
}

// Kill kills the processes that it can find, and reports whether any process may be left.
func (g Group) Kill() (isLeft bool) {
	found := killAttempt(g.Variable)
	lock, err := lockWork(g.Dir) // an error other than errInUse means that the command removed the directory
	if lock != nil {
		_ = lock.Close() // nothing was written
	}
	return found || errors.Is(err, errInUse)
}

// Release frees the resources of a finished attempt. Processes that a successful command has left keep running.
func (g Group) Release() { releaseGroup(g.Variable) }

// HowToFind returns instructions for finding the processes.
func (g Group) HowToFind() string { return findProcess + g.Dir }

// maxPipeBytes is more than a command can leave unread in a pipe when it exits. Linux limits a
// pipe to 1 MiB by default (pipe(7)).
const maxPipeBytes = 2 << 20

// pipe copies one output stream of a command. It replaces exec.Cmd.WaitDelay, which discards
// unread output when the destination is slow.
type pipe struct {
	r, w    *os.File
	to      io.Writer
	writing atomic.Bool
	bytes   atomic.Int64
	done    chan struct{} // closed when copying has ended
}

// openPipe starts copying from a new pipe to a writer. The caller must call finish. If the writer
// fails, the pipe is closed, and the command's next write fails.
func openPipe(to io.Writer) (*pipe, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	p := &pipe{r: r, w: w, to: to, done: make(chan struct{})}
	go func() { // finish waits for it
		defer close(p.done)
		_, _ = io.Copy(p, r) // the writer records its own error
		_ = r.Close()
	}()
	return p, nil
}

// Write implements io.Writer.
func (p *pipe) Write(b []byte) (int, error) {
	p.writing.Store(true)
	defer p.writing.Store(false)
	p.bytes.Add(int64(len(b)))
	return p.to.Write(b)
}

// finish waits for the end of the stream after the command has exited. It returns false if another
// process keeps the pipe open for longer than timeout. Time spent in a write to a slow destination
// does not count toward the timeout, so that none of the command's output is lost. That exception
// ends after maxPipeBytes, because any further data must come from another process.
func (p *pipe) finish(timeout time.Duration) bool {
	const samples = 50
	_ = p.w.Close() // nothing was written through this descriptor
	limit := p.bytes.Load() + maxPipeBytes
	tick := time.NewTicker(timeout / samples)
	defer tick.Stop()
	for waited := 0; waited < samples; {
		select {
		case <-p.done:
			return true
		case <-tick.C:
			if !p.writing.Load() || p.bytes.Load() > limit {
				waited++
			}
		}
	}
	_ = p.r.Close() // interrupts the read
	<-p.done
	return false
}
