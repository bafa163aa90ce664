package each

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// slowCommandTime is how long a command may run before the runner reports it.
const slowCommandTime = 15 * time.Minute

var (
	// errNoOutput is returned for a command that has succeeded without output, if that counts as a failure.
	errNoOutput = errors.New("the command exited with 0")
	// errLeftFiles is returned for a job without results that has left files which the runner would delete.
	errLeftFiles = errors.New("the command left files")
)

// runFor runs the command for a file and publishes what it writes. The caller must then release the input's slot,
// and call closeScratch and closeOutput.
func (r *runner) runFor(in *input, log *command.Log, res *Result) (verdict, commandResult) {
	defer time.AfterFunc(slowCommandTime, func() {
		r.reportError(fmt.Errorf("%q: the command has been running for %s; use --timeout to end commands that hang", in.path, slowCommandTime))
	}).Stop()
	err := r.begin(in)
	if errors.Is(err, spool.ErrName) {
		return verdictRejected, commandResult{err: err}
	}
	if err != nil {
		return verdictBlocked, commandResult{err: err}
	}
	wasInputEmpty := in.output != nil && in.isEmpty() // the command may change its input
	end := r.runWith(in, log)
	if in.scratch != nil {
		end = end.withSpaceError(r.store.fullDisk.check(in.scratch.parent, in.scratch.fullDiskMark))
	}
	if in.isAbandoned() { // a terminated command may exit with 0
		end.err = cache.ErrAbandoned
		return verdictFailed, end
	}
	deletesLeftovers := r.cfg.Cache != nil && in.output == nil
	if deletesLeftovers && classify(end) == verdictDone {
		end.err = in.checkNoLeftovers()
	}
	leftFiles := in.scratch.checkNoFiles()
	if in.output == nil && classify(end) == verdictDone {
		end.err = leftFiles
	}
	if errors.Is(end.err, errLeftFiles) { // restore then recreates a removed input, even if no sender retains it
		in.wasReplaced = in.original != nil && in.checkInput() != nil
	}
	if v := classify(end); v != verdictDone {
		return v, end
	}
	if in.output == nil {
		return verdictDone, end
	}
	r.slots.release(in)         // see slots.acquire
	if in.checkInput() == nil { // once the input is removed, recovery would keep the directory
		r.closeScratch(in, true)
	}
	end.err = r.finishOutput(in, wasInputEmpty, leftFiles, res)
	if res.IsDropped && log.Text() != "" { // a shell pipe can fail and still exit with 0
		r.reportError(fmt.Errorf("%q is removed without an output: the command exited with 0, but wrote %q to %s", in.path, log.LastLine(), r.cfg.logStreams()))
	}
	switch {
	case end.err == nil:
		return verdictDone, end
	case errors.Is(end.err, spool.ErrName), errors.Is(end.err, errNameTaken), errors.Is(end.err, spool.ErrTooLarge),
		errors.Is(end.err, errLeftFiles), errors.Is(end.err, errTooManyResults):
		return verdictRejected, end
	case errors.Is(end.err, errNoOutput), errors.Is(end.err, errInvalidResult), errors.Is(end.err, errFillsDisk):
		return verdictFailed, end
	}
	end.err = fmt.Errorf("cannot store the command's output: %w", end.err)
	return verdictBlocked, end
}

// begin makes an attempt durable before it starts, and creates its scratch directory and its output.
func (r *runner) begin(in *input) (err error) {
	if err := in.saveTag(); err != nil {
		return err
	}
	if err := in.saveChecksum(); err != nil {
		return err
	}
	if r.cfg.Scratch {
		if err := r.createScratch(in); err != nil {
			return err
		}
	}
	if err := in.dir.Sync(); err != nil || r.cfg.Out == "" {
		return err
	}
	in.output, err = r.createOutput(in)
	return err
}

// runWith runs the command, and sends its standard output to the place that the configuration has for it.
func (r *runner) runWith(in *input, log *command.Log) commandResult {
	stderr := &command.Stream{Log: log, To: r.cfg.Stderr, IsStderr: true}
	if in.output != nil {
		switch out := in.output.content.(type) {
		case *stream:
			end := r.run(in, nil, out, stderr)
			return end.withWriteError(out.writeErr)
		case *results:
			end := r.run(in, out, &command.Stream{Log: log, To: r.cfg.Stderr}, stderr)
			return end.withSpaceError(out.checkSpace())
		}
	}
	stdout := &command.Stream{Log: log, To: r.cfg.Stdout, IsResult: true}
	end := r.run(in, nil, stdout, stderr)
	if errors.Is(end.err, command.ErrOutputLeftOpen) {
		end.err = nil // the command itself succeeded, and all of its own output was copied
	}
	hasResult := end.err == nil && stdout.Err == nil && stdout.IsWritten
	if hasResult && r.cfg.SyncStdout != nil {
		stdout.Err = r.cfg.SyncStdout()
	}
	return end.withWriteError(stdout.Err)
}

// finishOutput publishes the output of a successful command. Config.Empty decides about an empty one, unless leftFiles
// shows that the command has written elsewhere.
func (r *runner) finishOutput(in *input, wasInputEmpty bool, leftFiles error, res *Result) error {
	out := in.output
	isEmpty, err := out.content.inspect()
	if err != nil {
		return err
	}
	results, hasResults := out.content.(*results)
	keepsEmpty := isEmpty && wasInputEmpty && r.cfg.KeepEmpty
	if keepsEmpty && hasResults {
		keepsEmpty, err = results.addEmptyVersion()
		if err != nil {
			return err
		}
	}
	switch {
	case !isEmpty || keepsEmpty:
		if hasResults {
			r.store.logPublication(results.plan(), r.reportError)
		}
		if err := r.publish(in, out); err != nil {
			return err
		}
	case r.cfg.Empty != EmptyDrop && !wasInputEmpty:
		return fmt.Errorf("%w, but %s (--empty drop allows that)", errNoOutput, r.cfg.withoutOutput())
	case leftFiles != nil:
		return leftFiles
	default:
		res.IsDropped = true
	}
	res.describeOutput(out)
	if res.IsDropped || res.Results > 0 {
		p := out.describe(out.published)
		r.store.logPublication(p, r.reportError)
		r.unsent.add(p)
	}
	return nil
}

// publish publishes an output by the rules for its kind of input and of directory.
func (r *runner) publish(in *input, out *output) error {
	if out.isVersion() {
		return r.publishVersion(in, out)
	}
	results, hasResults := out.content.(*results)
	if hasSeveral := hasResults && results.collected.files > 1; hasSeveral && !out.isInNodeOutbox() {
		r.placing.Lock()
		defer r.placing.Unlock()
		if err := results.numberTogether(); err != nil {
			return err
		}
	}
	return r.publishOutput(in, out)
}

// describeOutput sets the fields that say what an output has published.
func (res *Result) describeOutput(out *output) {
	if _, hasResults := out.content.(*results); hasResults {
		res.Results = out.published.files
		res.PublishedAs = out.published.renamed
		return
	}
	if out.published.files > 0 {
		res.PublishedAs = out.published.names[0]
		res.isSystemEntry = connector.IsSystemEntry(res.PublishedAs, false) && out.isInNodeOutbox()
	}
}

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
		a.Temp = in.scratch.temp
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

// slots numbers the running commands. Its slot keeps a command apart from parallel commands, and so does its directory
// with [Config.Scratch]. slots is safe for concurrent use.
type slots struct {
	mu     sync.Mutex
	owners []*input // by number, starting at 1; nil for a free slot
}

// acquire returns the lowest free number. An attempt releases its slot before it can lend its place to another, so the
// number never exceeds Config.Parallel.
func (s *slots) acquire(in *input) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := slices.Index(s.owners, nil)
	if at < 0 {
		s.owners = append(s.owners, in)
		return len(s.owners)
	}
	s.owners[at] = in
	return at + 1
}

// release frees the slot of an input, if it has one.
func (s *slots) release(in *input) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := slices.Index(s.owners, in); at >= 0 {
		s.owners[at] = nil
	}
}

// commandFailure describes a failed command without its output. It returns nil after a success.
func (r *runner) commandFailure(end commandResult, log *command.Log) *remote.Failure {
	if end.err == nil {
		return nil
	}
	if r.hasHitSandbox(log) {
		return &remote.Failure{Reason: end.err.Error(), Remedy: sandboxRemedy}
	}
	return &remote.Failure{Reason: end.err.Error(), Remedy: fmt.Sprintf("fix the cause, which %s shows; to retry at once, %s", r.cfg.Service.log(), r.cfg.Service.restart())}
}

const sandboxRemedy = "to let the service write there, repeat its `--start` command with `--allow DIRECTORY`"

// hasHitSandbox reports whether the command of a service has printed the error that the service's sandbox causes.
func (r *runner) hasHitSandbox(log *command.Log) bool {
	return r.cfg.Service != Service{} && strings.Contains(strings.ToLower(log.Text()), "read-only file system")
}
