package each

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Exit codes with a special meaning, as defined by sysexits.h and by shells.
const (
	exitBadData       = 65  // EX_DATAERR: a retry will not help
	exitTempFail      = 75  // EX_TEMPFAIL: a temporary failure that the file did not cause
	exitNotExecutable = 126 // the shell found the command but cannot execute it
	exitNotFound      = 127 // the shell did not find the command
)

// exitPoll is the interval at which killed processes are checked. They usually exit at once, and their
// attempt occupies a slot until then.
const exitPoll = 5 * time.Millisecond

// commandResult describes how a command or an upload ended.
type commandResult struct {
	code         int   // the exit code, or -1 after a signal
	ran          bool  // the command was started
	outputFailed bool  // its output could not be written
	err          error // the cause of a failure; nil for exit code 0
	timeout      bool
	cause        remote.Cause // of the failure of a Destination

	startFailed bool // the program could not be executed
	sawFullDisk bool // see withSpaceError
}

// withWriteError records that the output could not be written, unless err is nil. That error replaces
// the command's own, which it may have caused.
func (end commandResult) withWriteError(err error) commandResult {
	if err == nil {
		return end
	}
	return commandResult{ran: end.ran, outputFailed: true, err: fmt.Errorf("cannot write the command's output: %w", err)}
}

// withSpaceError is like withWriteError for the result of fullDiskEvents.check.
func (end commandResult) withSpaceError(err error) commandResult {
	if err == nil {
		return end
	}
	end = end.withWriteError(err)
	end.sawFullDisk = true
	return end
}

// run runs the command for a file until it exits, times out or in.kill ends. results may be nil.
func (r *runner) run(in *input, results *results, stdout, stderr io.Writer) commandResult {
	a := command.Attempt{
		Line:          r.cfg.line(),
		Paths:         command.Paths{Input: filepath.Join(in.dir.Path(), in.name)},
		Group:         r.store.groupOf(in.dir, in.try, workName(in.path)),
		Env:           append(r.cfg.environment(in), fmt.Sprint("RELAY_SLOT=", r.slots.acquire(in))),
		Stdout:        stdout,
		Stderr:        stderr,
		Timeout:       r.cfg.Timeout,
		ExitTimeout:   r.cfg.seams.exitTimeout,
		OutputTimeout: r.cfg.seams.outputTimeout,
	}
	if results != nil {
		a.Paths.Result = filepath.Join(results.dirPath(), results.baseName())
		a.Paths.ResultDir = results.dirPath()
		a.Env = append(a.Env, "RELAY_RESULTS="+results.dirPath())
	}
	if in.scratch != nil {
		a.Scratch = in.scratch.path()
	}
	runCommand := r.processes.Run
	if r.cfg.RunCommand != nil {
		runCommand = r.cfg.RunCommand
	}
	exit := runCommand(in.kill, a)
	if exit.Ran && exit.Err != nil {
		in.restoreTag()
	}
	end := commandResult{code: exit.Code, ran: exit.Ran, err: exit.Err, timeout: exit.TimedOut, startFailed: exit.StartFailed}
	if exit.StartFailed || exit.Code == exitNotFound {
		end.err = cmp.Or(a.Line.CheckLineEndings(), end.err)
	}
	return end
}

// environment returns the variables that describe an input to its command.
func (c Config) environment(in *input) []string {
	possibleDuplicate := ""
	if spool.PossibleDuplicate(in.tag) {
		possibleDuplicate = "1"
	}
	return []string{
		"RELAY_NAME=" + publicName(in.path, c.Ordered),
		fmt.Sprint("RELAY_ATTEMPT=", in.try),
		"RELAY_POSSIBLE_DUPLICATE=" + possibleDuplicate,
		"RELAY_SENDER=" + c.senderOf(in.tag, in.path),
		"RELAY_FILE_ID=" + string(spool.FileIDOf(in.tag)),
	}
}

// groupOf identifies the processes of the attempt with the work directory parent/name. The journal alone determines the
// result, so a restart needs no record of process IDs.
func (s *store) groupOf(parent disk.Dir, try int, name string) command.Group {
	return command.Group{
		Variable: fmt.Sprintf("RELAY_ATTEMPT_ID=%s.%d.%s", s.id, try, name),
		Dir:      filepath.Join(parent.Path(), name),
	}
}

// endProcesses kills the remaining processes of an attempt and waits until none is left, so that the
// next attempt cannot overlap with it. It returns false if the runner stops first.
func (r *runner) endProcesses(parent disk.Dir, try int, name string) bool {
	const survives = "a process of an earlier attempt is still running and could not be killed"
	group := r.store.groupOf(parent, try, name)
	var blocker connector.Blocker
	defer r.status.set(&blocker, connector.Blocker{})
	began := time.Now()
	for poll := exitPoll; group.Kill(); time.Sleep(poll) {
		if time.Since(began) <= r.cfg.seams.exitTimeout {
			continue
		}
		poll = r.cfg.seams.exitTimeout / 5 // each check reads the list of all processes
		if blocker == (connector.Blocker{}) {
			r.status.set(&blocker, connector.Blocker{Condition: spool.Stuck("", survives, "end that process; find it with: "+group.HowToFind())})
			r.reportError(fmt.Errorf("%s; waiting for it to exit (find it with: %s)", survives, group.HowToFind()))
		}
		if r.ctx.Err() != nil {
			return false
		}
	}
	return true
}
