package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// shutdownGrace is how long further signals are ignored after the first one, so that cleanup can
// finish. timeout(1) sends two signals, and users often press Ctrl-C twice. After this time,
// another signal ends the process immediately.
const shutdownGrace = 10 * time.Second

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), stopSignals()...)
	context.AfterFunc(ctx, func() { time.AfterFunc(shutdownGrace, stop) })
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// stopSignals returns the signals that start a clean shutdown. They include SIGHUP unless it is
// ignored, as it is under nohup.
func stopSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// Command groups in the help.
const (
	groupDemo    = "demo"
	groupService = "service"
)

// run executes one command line, prints any error and returns the exit code: 0 for success, 1 for
// failure and 2 for a usage error.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	root := newRoot()
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return 0
	}
	fmt.Fprintf(stderr, "%s: %s\n", cmd.CommandPath(), err)
	if _, usage := errors.AsType[usageError](err); usage {
		fmt.Fprintf(stderr, "Run '%s --help' for usage.\n", cmd.CommandPath())
		return 2
	}
	return 1
}

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "bucket-demo",
		Short: "Run a demo of Bucket-Relay on this machine",
		Long: `bucket-demo demonstrates Bucket-Relay. 'bucket-demo up' runs a network of three
nodes, and four services that exchange files through it:

  sensor -> gateway -> relay -> visualize -> relay -> archive

The other commands control a running demo or run a single service.`,
		Example: `  bucket-demo up                    start the demo at http://127.0.0.1:10092/
  bucket-demo status                list the processes
  bucket-demo stop n2               stop a node, and watch the page
  bucket-demo destroy n2            lose a node with its directories, and replace it
  bucket-demo logs --follow gateway`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          args(cobra.NoArgs),
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.AddGroup(
		&cobra.Group{ID: groupDemo, Title: "Run the demo:"},
		&cobra.Group{ID: groupService, Title: "Run a single service:"},
	)
	root.AddCommand(inGroup(groupDemo, newUp(), newStatus(), newStartCmd(),
		newStopCmd(), newRestartCmd(), newKillCmd(), newDestroyCmd(), newLogs())...)
	root.AddCommand(inGroup(groupService, newSensor(), newGateway(), newVisualize(), newArchive(), newProxy(), newAlive())...)
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return usageError{err} })
	return root
}

func inGroup(id string, cmds ...*cobra.Command) []*cobra.Command {
	for _, c := range cmds {
		c.GroupID = id
	}
	return cmds
}

// usageError marks an invalid command line. The exit code is 2.
type usageError struct{ err error }

// Error returns the message of the cause.
func (e usageError) Error() string { return e.err.Error() }

// Unwrap returns the cause.
func (e usageError) Unwrap() error { return e.err }

// args wraps an argument check so that it fails with a usageError.
func args(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if err := check(cmd, args); err != nil {
			return usageError{err}
		}
		return nil
	}
}

// newLogger returns the logger of a service. Times are in UTC, with milliseconds.
func newLogger(w io.Writer) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{
		ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
			if len(groups) == 0 && a.Key == slog.TimeKey {
				a.Value = slog.StringValue(a.Value.Time().UTC().Format("15:04:05.000"))
			}
			return a
		},
	}))
}

// every calls do immediately and then once per interval, until ctx is canceled. A slow call delays
// the next call.
func every(ctx context.Context, interval time.Duration, do func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		do()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// isTerminal reports whether w is a terminal that should get colored output.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok || os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb" {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// errLocked is returned when another process has locked a directory.
var errLocked = errors.New("directory is in use by another demo; stop that demo or choose another directory")

// lockDir locks dir with the lock file name, which it creates if necessary. The lock is released
// when the file is closed or the process exits. It returns errLocked if another process holds the
// lock.
func lockDir(dir, name string) (*os.File, error) {
	lock, err := datadir.Lock(filepath.Join(dir, name))
	if errors.Is(err, datadir.ErrLocked) {
		return nil, fmt.Errorf("%s: %w", dir, errLocked)
	}
	return lock, err
}
