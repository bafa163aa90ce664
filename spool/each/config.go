package each

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// What the command line begins with.
const (
	DefaultParallel = 1
	DefaultTries    = 10 // with the pauses between them: four hours
	DefaultGrace    = 10 * time.Second
)

// Config says what Run does. It does not change.
type Config struct {
	// Inbox is the directory whose files are taken.
	Inbox string
	// Subdirectories also takes files from directories in the inbox.
	Subdirectories bool
	// Out is the directory that outputs are published in, mostly an outbox; "" for none.
	Out string
	// Command is the program and its arguments. Each {} stands for the path of the file. Without
	// one the file is the standard input.
	Command []string
	// Parallel is how many commands run at a time, from 1 on.
	Parallel int
	// Tries is after how many failures a file is set aside, from 1 on.
	Tries int
	// Timeout ends a command that takes longer, which is a failure; 0 is no limit.
	Timeout time.Duration
	// Grace is how long commands may go on once no more files are taken.
	Grace time.Duration
	// Stdout and Stderr receive the output of commands as it arrives. Stdout is unused if Out is set.
	// If a write to Stdout fails, the input is kept and all files wait.
	Stdout, Stderr io.Writer
	// SyncStdout, if set, makes Stdout durable. It is called before an input is removed whose command
	// wrote to Stdout, possibly by several goroutines at once.
	SyncStdout func() error
	// Begun is called once the inbox is taken, if it is set.
	Begun func()
	// Report is told of each try that is over. Like Complain it is called by one goroutine at a time.
	Report func(Result)
	// Complain is told what holds up all files, again for each time that it is tried.
	Complain func(error)

	seams seams
}

// seams are what tests put in the place of the outside world.
type seams struct {
	open     func(path string) (disk.Dir, error) // nil: disk.Open
	pause    func(waits int) time.Duration       // nil: pauseAfter
	hold     time.Duration                       // the first pause of all; 0: a second
	patience time.Duration                       // 0: patience
	look     time.Duration                       // 0: lookEvery
	bounds   intake.Bounds                       // zero: intake.DefaultBounds
}

// plain are the letters beside {} in an argument that no shell or interpreter takes for code.
const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+=@%:,./"

// Validate reports all mistakes at once, each on a line.
func (c Config) Validate() error {
	var found []error
	mistake := func(format string, args ...any) { found = append(found, fmt.Errorf(format, args...)) }
	if c.Inbox == "" {
		mistake("no inbox: name the directory whose files are to be taken")
	}
	if len(c.Command) == 0 || c.Command[0] == "" {
		mistake("no command: put it after --, as in: each INBOX -- import-order {}")
	}
	for _, arg := range c.Command {
		if rest := strings.ReplaceAll(arg, "{}", ""); rest != arg && strings.Trim(rest, plain) != "" {
			mistake(`{} in %q would run a file name as code: pass it as a separate argument, as in: sh -c 'import-order "$1"' sh {}`, arg)
		}
	}
	if c.Parallel < 1 || c.Parallel > 1000 {
		mistake("%d commands at a time: want 1 to 1000", c.Parallel)
	}
	if c.Tries < 1 || c.Tries > 100 {
		mistake("%d tries: want 1 to 100", c.Tries)
	}
	if c.Timeout < 0 || c.Grace < 0 {
		mistake("times can't be negative")
	}
	return errors.Join(found...)
}

// ready returns the configuration with paths that stay what they are, and with all that was
// left out.
func (c Config) ready() (Config, error) {
	err := c.Validate()
	if err != nil {
		return c, err
	}
	if _, err := exec.LookPath(c.Command[0]); err != nil { // it may come and go later
		return c, err
	}
	if c.Inbox, err = filepath.Abs(c.Inbox); err != nil {
		return c, err
	}
	if c.Out != "" {
		if c.Out, err = filepath.Abs(c.Out); err != nil {
			return c, err
		}
		if c.Out == c.Inbox {
			return c, fmt.Errorf("%s can't be both: what a command writes would be its next file", c.Out)
		}
		if below, err := filepath.Rel(c.Inbox, c.Out); c.Subdirectories && err == nil && filepath.IsLocal(below) {
			return c, fmt.Errorf("%s lies in the inbox: what a command writes would be its next file", c.Out)
		}
	}
	if c.Report == nil {
		c.Report = func(Result) {}
	}
	if c.Complain == nil {
		c.Complain = func(error) {}
	}
	if c.seams.open == nil {
		c.seams.open = disk.Open
	}
	if c.seams.pause == nil {
		c.seams.pause = pauseAfter
	}
	if c.seams.hold == 0 {
		c.seams.hold = time.Second
	}
	if c.seams.look == 0 {
		c.seams.look = lookEvery
	}
	if c.seams.patience == 0 {
		c.seams.patience = patience
	}
	return c, nil
}

// patience is how long a command has after SIGTERM, and what it leaves behind to close the output.
const patience = 5 * time.Second

// pauseAfter is how long a file waits after a try, by its number: from 16 s to hours, as
// Sidekiq has it.
func pauseAfter(waits int) time.Duration {
	return time.Duration(math.Pow(float64(waits), 4)+15) * time.Second
}
