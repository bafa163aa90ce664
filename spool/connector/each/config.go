package each

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"regexp"
	"runtime"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Defaults of the command-line flags.
const (
	DefaultParallel = 1
	DefaultTries    = 10 // about four hours, including the backoffs
	DefaultGrace    = 10 * time.Second
)

// Config configures Run. It must not change while Run is active.
type Config struct {
	// Inbox is the directory whose files are processed.
	Inbox string
	// Subdirectories also processes files in subdirectories of the inbox. An inbox with subdirectories, or with a
	// directory for each sender, implies it.
	Subdirectories bool
	// SkipsSubdirectories and IgnoresOrder keep the options of the inbox from implying Subdirectories and Ordered.
	SkipsSubdirectories, IgnoresOrder bool
	// Out is the directory in which outputs are published, usually an outbox. It may be empty.
	Out string
	// HasResults gives each attempt an empty directory, whose files are its output. Otherwise the output is the
	// command's standard output.
	HasResults bool
	// OutSelection, if set, is the rule by which the outbox sends files. An output that it would not send then fails the
	// attempt. It is for an outbox that no operator can tidy.
	OutSelection *intake.Selection
	// Empty says what a success without output means, unless the input is empty too. The default is EmptyFail.
	Empty EmptyRule
	// Share says that Out is on a network or FUSE file system. All files then wait while that is not mounted. The runner
	// creates a missing Out on the share, and waits for a missing Inbox.
	Share bool
	// KeepEmpty publishes an empty standard output if the input was empty too. No other empty stream is published. With
	// HasResults, it publishes an empty file for an empty copied input that has no result.
	KeepEmpty bool
	// KeepTime gives each output the modification time of its input.
	KeepTime bool
	// Command is the program and its arguments. Each {} is replaced with the path of the file. If
	// there is no {}, the file is the standard input. With HasResults, {result} is replaced with a path
	// in the directory of results, and {result-dir} with that directory.
	Command []string
	// Scratch gives each attempt an empty directory as its current directory and $TMPDIR, and deletes it afterwards.
	Scratch bool
	// ChecksScratch fails a command that may succeed without output, if it leaves a file in its scratch directory instead.
	// Its $TMPDIR is then a subdirectory, which may keep files.
	ChecksScratch bool
	// ScratchParent is the directory for [ScratchDir], on the file system of the inbox. The default is the journal.
	ScratchParent string
	// To is the alternative to Command. It receives each file.
	To remote.Destination
	// Ordered starts a file only after the earlier files with its ordering key are done. The inbox
	// must be numbered, and such an inbox implies it. $RELAY_NAME and the output have the name without its number.
	Ordered bool
	// Key is a regular expression that is matched against a name without its number. The ordering key
	// is its first group, or the whole match. Files that do not match share one key, as do all files
	// if Key is empty.
	Key string
	// BySender makes the sender of a file part of its ordering key.
	BySender bool
	// Parallel is the number of commands that run concurrently, from 1 to 1000.
	Parallel int
	// Tries is the number of failures after which a file becomes a dead letter, from 1 to 100.
	Tries int
	// Timeout limits the run time of a command. A timeout counts as a failure. 0 means no limit.
	Timeout time.Duration
	// Grace is how long running commands may continue after shutdown begins.
	Grace time.Duration
	// Stdout and Stderr receive the output of commands as it arrives. Stdout is unused if Out is set.
	// With HasResults, Stderr receives both streams.
	// If a write to Stdout fails, the input is kept and all files wait.
	Stdout, Stderr io.Writer
	// SyncStdout, if set, makes Stdout durable. It is called before an input is removed whose command
	// wrote to Stdout, possibly by several goroutines at once.
	SyncStdout func() error
	// SendErrors lets the sender of a dead letter read its reason and the end of what its command has printed.
	SendErrors bool
	// Service is set if the runner is a service. Remedies then name its commands, and the node expects it to run.
	Service Service
	// Cache is set if the runner belongs to the command work. The node in the same process has the same value.
	Cache *cache.Jobs
	// Syncs, if not nil, applies to Inbox, Out and ScratchParent.
	Syncs *disk.Deferral
	// OnStart, if set, is called once the inbox is locked and recovered.
	OnStart func()
	// Linger, if set, is called after the last attempt. Until it returns, the runner keeps reporting the inputs as
	// processed whose outputs leave the outbox.
	Linger func()
	// Report receives the result of each attempt. It is called by one goroutine at a time.
	Report func(Result)
	// OnError receives errors and warnings, such as a cause that blocks all files. It may receive
	// the same cause again after each retry. It is called by one goroutine at a time.
	OnError func(error)
	// Poller decides when the inbox's events are read. It is nil, except in simulated time.
	Poller intake.Poller
	// RunCommand replaces the process of each attempt. It is nil, except in simulated time.
	RunCommand func(kill context.Context, a command.Attempt) command.Exit

	options inboxOptions // set by followInbox
	seams   seams
}

// EmptyRule says what happens to a file whose command has succeeded without output.
type EmptyRule string

// The values of [Config.Empty].
const (
	EmptyFail EmptyRule = "fail" // the attempt has failed
	EmptyDrop EmptyRule = "drop" // the file is done, and counts as dropped
)

// Service has the shell commands that show the runner's log and restart the runner. Both may be empty.
type Service struct{ LogCommand, RestartCommand string }

func (s Service) log() string {
	if s.LogCommand == "" {
		return "the standard error of `each`"
	}
	return "`" + s.LogCommand + "`"
}

func (s Service) restart() string {
	if s.RestartCommand == "" {
		return "restart `each`"
	}
	return "run `" + s.RestartCommand + "`"
}

// opener opens a directory. Tests replace it, and [Config.Share] wraps it.
type opener = func(path string) (disk.Dir, error)

// seams holds the dependencies and timings that tests replace.
type seams struct {
	open          opener                            // nil: mount.View.Open
	mountPoint    func(path string) (string, error) // nil: hostMountPoint
	backoff       func(waits int) time.Duration     // nil: backoffFor
	second        time.Duration                     // the unit of pauses and settle times; 0: one second
	exitTimeout   time.Duration                     // 0: exitTimeout
	outputTimeout time.Duration                     // 0: exitTimeout; a short one fails a command on a busy machine
	checkInterval time.Duration                     // 0: checkInterval
	lookahead     int                               // 0: lookaheadFiles
	maxResults    int                               // 0: MaxResults
	bounds        intake.Bounds                     // zero: intake.DefaultBounds
}

// scaled converts a pause to the seams' unit.
func (s seams) scaled(d time.Duration) time.Duration {
	return time.Duration(d.Seconds() * float64(s.second))
}

func (c Config) line() command.Line { return command.Line{Words: c.Command, HasResults: c.HasResults} }

// Warnings returns the likely mistakes in a valid configuration.
func (c Config) Warnings() []error {
	if len(c.Command) == 0 {
		return nil
	}
	return c.line().Warnings()
}

// RelativeArguments returns the paths that the command would miss in its scratch directory, and the corrected command.
// hasOutput says that Out is set, or will be.
func (c Config) RelativeArguments(hasOutput bool) (paths, corrected []string) {
	if !c.Scratch {
		return nil, c.Command
	}
	return c.line().RelativeArguments(hasOutput)
}

// HasStrayResult reports whether the command seems to use {result} without HasResults.
func (c Config) HasStrayResult() bool { return c.line().HasStrayResult() }

// FindProgram verifies that the command's program exists and is executable.
func (c Config) FindProgram() error { return c.line().FindProgram() }

// withoutOutput describes a command that has no output.
func (c Config) withoutOutput() string {
	if c.HasResults {
		return "left no file at {result} or in $RELAY_RESULTS"
	}
	return "wrote nothing to its standard output"
}

// logStreams names what a command prints besides its output.
func (c Config) logStreams() string {
	if c.HasResults {
		return "the log"
	}
	return "standard error"
}

// Validate reports all configuration errors at once, one per line.
func (c Config) Validate() error {
	c = c.followInbox()
	var found []error
	problem := func(format string, args ...any) { found = append(found, fmt.Errorf(format, args...)) }
	if c.Inbox == "" {
		problem("no inbox: specify the directory whose files to process")
	}
	found = append(found, c.validateOutput())
	if c.To == nil && (len(c.Command) == 0 || c.Command[0] == "") {
		problem(`no command: put it after --, as in: each INBOX -- import-order "{}"`)
	}
	found = append(found, c.line().Validate())
	if c.Ordered && runtime.GOOS == "windows" {
		problem("--ordered is not supported on Windows: process the files without it, or collect them on a Linux node")
	}
	if _, err := regexp.Compile(c.Key); err != nil {
		problem("--key: %w", err)
	}
	if c.Key != "" && !c.Ordered {
		problem("--key has no effect without --ordered, which needs a numbered inbox")
	}
	if c.BySender && !c.Ordered {
		problem("--by-sender has no effect without --ordered, which needs a numbered inbox; $RELAY_SENDER is always set")
	}
	if c.Ordered && c.Subdirectories {
		problem("--ordered cannot be combined with --subdirectories: it needs a numbered inbox, which has no subdirectories")
	}
	if c.Parallel < 1 || c.Parallel > 1000 {
		problem("--parallel %d is out of range: must be from 1 to 1000", c.Parallel)
	}
	if c.Tries < 1 || c.Tries > 100 {
		problem("--tries %d is out of range: must be from 1 to 100", c.Tries)
	}
	if c.Timeout < 0 || c.Grace < 0 {
		problem("--timeout and --grace cannot be negative")
	}
	return errors.Join(found...)
}

// validateOutput is the part of Validate that concerns the output.
func (c Config) validateOutput() error {
	var found []error
	problem := func(text string) { found = append(found, errors.New(text)) }
	if c.To != nil && (len(c.Command) > 0 || c.Out != "") {
		problem("--to cannot be combined with a command or with --out or --results")
	}
	if c.HasResults && c.Out == "" {
		problem("--results needs a directory")
	}
	if c.Share && c.Out == "" {
		problem("--share has no effect without --out or --results")
	}
	if c.KeepTime && c.Out == "" {
		problem("--keep-time has no effect without --out or --results")
	}
	switch {
	case c.Empty == "":
	case c.Empty != EmptyFail && c.Empty != EmptyDrop:
		problem(fmt.Sprintf("--empty %q is unknown: must be fail or drop", c.Empty))
	case c.Out == "":
		problem("--empty has no effect without --out or --results")
	}
	return errors.Join(found...)
}

// resolve validates the configuration and returns it with absolute paths and defaults. It does not apply followInbox.
func (c Config) resolve() (Config, error) {
	err := c.Validate()
	if err != nil {
		return c, err
	}
	if c.To == nil {
		if err := c.line().FindProgram(); err != nil { // checked only at startup; the program may disappear later
			return c, err
		}
	}
	if c.Scratch && c.To == nil {
		c.Command, err = c.line().WithAbsoluteProgram()
		if err != nil {
			return c, err
		}
	}
	c.Inbox, err = filepath.Abs(c.Inbox)
	if err != nil {
		return c, err
	}
	if c.Out != "" {
		c.Out, err = filepath.Abs(c.Out)
		if err != nil {
			return c, err
		}
		if c.Out == c.Inbox {
			return c, fmt.Errorf("%s cannot be both the inbox and the outbox: the command would process its own output", c.Out)
		}
		if c.followInbox().Subdirectories && c.isOutInInbox() {
			return c, fmt.Errorf("outbox %s is inside the inbox: the command would process its own output", c.Out)
		}
	}
	if c.seams.maxResults == 0 {
		c.seams.maxResults = MaxResults
	}
	if c.Report == nil {
		c.Report = func(Result) {}
	}
	if c.OnError == nil {
		c.OnError = func(error) {}
	}
	if c.seams.open == nil {
		c.seams.open = c.Syncs.Wrap(mount.Inherited().Open)
	}
	if c.Share {
		c.seams.open = share{c.Out, c.seams.open}.openAny
	}
	if c.seams.mountPoint == nil {
		c.seams.mountPoint = hostMountPoint
	}
	if c.seams.backoff == nil {
		c.seams.backoff = backoffFor
	}
	if c.seams.second == 0 {
		c.seams.second = time.Second
	}
	if c.seams.checkInterval == 0 {
		c.seams.checkInterval = checkInterval
	}
	if c.seams.lookahead == 0 {
		c.seams.lookahead = lookaheadFiles
	}
	if c.seams.exitTimeout == 0 {
		c.seams.exitTimeout = exitTimeout
	}
	if c.seams.outputTimeout == 0 {
		c.seams.outputTimeout = exitTimeout
	}
	return c, nil
}

// publicName returns the name under which a command and an output know an input. An ordered
// runner removes the number.
func publicName(path string, ordered bool) string {
	if ordered {
		_, path, _ = spool.SplitNumberedName(path)
	}
	return path
}

// exitTimeout is how long a command has to exit after SIGTERM, and how long its remaining processes
// have to close the output.
const exitTimeout = 5 * time.Second

// backoffFor returns the length of a file's n-th backoff, where n is the argument and starts at 1.
// It grows from 16 s to hours, following the retry schedule of the job queue Sidekiq.
func backoffFor(waits int) time.Duration {
	return time.Duration(math.Pow(float64(waits), 4)+15) * time.Second
}
