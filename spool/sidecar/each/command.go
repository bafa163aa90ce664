package each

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
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
)

// Exit codes with a special meaning, as defined by sysexits.h and by shells.
const (
	exitBadData       = 65  // EX_DATAERR: a retry will not help
	exitTempFail      = 75  // EX_TEMPFAIL: a temporary failure that the file did not cause
	exitNotExecutable = 126 // the shell found the command but cannot execute it
	exitNotFound      = 127 // the shell did not find the command
)

// errOutputLeftOpen is returned when a command exited but a process that it started kept its output
// open. The output may be incomplete.
var errOutputLeftOpen = errors.New("the command exited, but a process that it started kept its output open")

// commandResult describes how a command or an upload ended.
type commandResult struct {
	code         int   // the exit code, or -1 after a signal
	ran          bool  // the command was started
	outputFailed bool  // its output could not be written
	err          error // the cause of a failure; nil for exit code 0
	timeout      bool
	cause        remote.Cause // of the failure of a Destination

	startFailed bool // the program could not be executed
}

// withWriteError records that the output could not be written, unless err is nil. That error replaces
// the command's own, which it may have caused.
func (end commandResult) withWriteError(err error) commandResult {
	if err == nil {
		return end
	}
	return commandResult{ran: end.ran, outputFailed: true, err: fmt.Errorf("cannot write the command's output: %w", err)}
}

// run runs the command for a file until it exits, times out or r.kill ends.
func (r *runner) run(in *input, stdout, stderr io.Writer) commandResult {
	// On Linux a command is killed when the thread that started it ends, and Go may end any idle
	// thread (golang/go#27505).
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	limited := r.kill
	if r.cfg.Timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(r.kill, r.cfg.Timeout)
		defer cancel()
	}
	cmd, opened, err := r.command(limited, in)
	defer func() {
		for _, f := range opened {
			_ = f.Close() // opened for reading
		}
	}()
	if err != nil {
		return commandResult{err: err}
	}
	err = r.execute(cmd, r.attemptVarOf(in), stdout, stderr)
	if cmd.Process == nil {
		return commandResult{err: err, startFailed: true}
	}
	if err != nil {
		killGroup(cmd.Process, r.attemptVarOf(in))
		in.restoreTag()
	}
	end := commandResult{code: cmd.ProcessState.ExitCode(), ran: true, err: err}
	switch {
	case errors.Is(err, errOutputLeftOpen):
	case err != nil && limited.Err() != nil && r.kill.Err() == nil:
		end.timeout = true
		end.err = fmt.Errorf("command %s did not finish within --timeout %s", filepath.Base(r.cfg.Command[0]), r.cfg.Timeout)
	case end.code > 0:
		end.err = fmt.Errorf("exit code %d", end.code)
	}
	return end
}

// command prepares the command for a file. The caller closes the opened files, also after an error.
func (r *runner) command(ctx context.Context, in *input) (cmd *exec.Cmd, opened []*os.File, err error) {
	path := filepath.Join(in.dir.Path(), in.name)
	args := make([]string, len(r.cfg.Command))
	for i, arg := range r.cfg.Command {
		args[i] = strings.ReplaceAll(arg, "{}", path)
	}
	cmd = exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "RELAY_NAME="+publicName(in.path, r.cfg.Ordered), fmt.Sprint("RELAY_ATTEMPT=", in.try), r.attemptVarOf(in),
		"RELAY_POSSIBLE_DUPLICATE="+possibleDuplicate(in.tag), "RELAY_SENDER="+r.cfg.senderOf(in.tag, in.path), "RELAY_FILE_ID="+string(spool.FileIDOf(in.tag)))
	if err := prepare(cmd, r.cfg.Command, path); err != nil {
		return nil, nil, err
	}
	cmd.WaitDelay = r.cfg.seams.exitTimeout // between SIGTERM and SIGKILL
	lock, err := lockWork(filepath.Join(in.dir.Path(), workName(in.path)))
	if err != nil {
		return nil, nil, err
	}
	if lock != nil {
		cmd.ExtraFiles = []*os.File{lock}
		opened = append(opened, lock)
	}
	if !strings.Contains(strings.Join(r.cfg.Command, "\x00"), "{}") {
		stdin, err := safepath.Open(path)
		if err != nil {
			return nil, opened, err
		}
		cmd.Stdin = stdin
		opened = append(opened, stdin)
	}
	return cmd, opened, nil
}

// possibleDuplicate returns "1" if a tag marks its file as a possible duplicate, and otherwise "".
func possibleDuplicate(tag string) string {
	if spool.PossibleDuplicate(tag) {
		return "1"
	}
	return ""
}

// execute runs a command and copies its output. cmd.Process stays nil if the command did not start.
func (r *runner) execute(cmd *exec.Cmd, attemptVar string, stdout, stderr io.Writer) error {
	timeout := r.cfg.seams.outputTimeout
	out, err := openPipe(stdout)
	if err != nil {
		return err
	}
	diagnostics, err := openPipe(stderr)
	if err != nil {
		out.finish(timeout)
		return err
	}
	cmd.Stdout, cmd.Stderr = out.w, diagnostics.w
	err = r.children.run(cmd, attemptVar)
	finished := make(chan bool)
	go func() { finished <- diagnostics.finish(timeout) }() // both pipes share one timeout
	isStdoutClosed := out.finish(timeout)
	isStderrClosed := <-finished
	if !isStdoutClosed || !isStderrClosed {
		return cmp.Or(err, errOutputLeftOpen)
	}
	return err
}

// commandLog keeps the beginning and the end of a command's output. It is safe for concurrent use by
// the writers of both streams.
type commandLog struct {
	mu          sync.Mutex
	first, last []byte // the beginning and the end; the latter holds up to twice keptBytes
	omitted     int64  // bytes omitted between first and last
	stderrEnd   []byte // the end of the standard error
}

const keptBytes = 32 << 10

func (l *commandLog) add(p []byte, isStderr bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if isStderr {
		l.stderrEnd = append(l.stderrEnd, p...)
		l.stderrEnd = l.stderrEnd[max(0, len(l.stderrEnd)-maxLastLineBytes):]
	}
	n := min(keptBytes-len(l.first), len(p))
	l.first = append(l.first, p[:n]...)
	l.last = append(l.last, p[n:]...)
	if excess := len(l.last) - keptBytes; excess > keptBytes {
		l.omitted += int64(excess)
		l.last = append([]byte(nil), l.last[excess:]...)
	}
}

// text returns the retained output.
func (l *commandLog) text() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	last, omitted := l.last, l.omitted
	if excess := len(last) - keptBytes; excess > 0 {
		last, omitted = last[excess:], omitted+int64(excess)
	}
	if omitted > 0 {
		return fmt.Sprintf("%s\n[%d bytes are left out]\n%s", l.first, omitted, last)
	}
	return string(l.first) + string(last)
}

// maxLastLineBytes is the maximum length in bytes of the output line that is quoted in a reason.
const maxLastLineBytes = 200

// lastLine returns the last line of the standard error or, if that is empty, of the output.
func (l *commandLog) lastLine() string {
	text := l.text()
	l.mu.Lock()
	defer l.mu.Unlock()
	line := strings.TrimSpace(string(l.stderrEnd))
	if line == "" {
		line = strings.TrimSpace(text[max(0, len(text)-maxLastLineBytes):])
	}
	return strings.ToValidUTF8(line[strings.LastIndexByte(line, '\n')+1:], "?")
}

// streamWriter records one output stream of a command in a commandLog and forwards it.
type streamWriter struct {
	log      *commandLog
	to       io.Writer // may be nil
	isStderr bool
	written  bool
	failed   error // the error of forwarding the standard output
}

// Write implements io.Writer. It ignores a failure to forward the standard error, which holds only
// diagnostics. The standard output may be the result, so its failure is recorded and returned.
func (w *streamWriter) Write(p []byte) (int, error) {
	w.log.add(p, w.isStderr)
	if w.to == nil {
		return len(p), nil
	}
	w.written = true
	if n, err := w.to.Write(p); err != nil && !w.isStderr {
		w.failed = err
		return n, err
	}
	return len(p), nil
}
