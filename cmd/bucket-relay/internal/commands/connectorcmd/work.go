package connectorcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/instance"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/work"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
)

const workHelp = `Join a pool, and run a command for each of its jobs. A worker needs no root, no
configuration and no open port. Any number of workers can use one invitation from
'bucket-relay invite NAME --work CLUSTER', as a file or in $` + invitationVariable + `.
On a member, --from replaces the invitation, and makes a stage of a pipeline.

{} is the path of the job's file. Without {}, the file is the standard input.
The files that the command writes at {result} go to --to, or to the invitation's
--send. A command that prints its result needs --stdout. Each attempt runs in an
empty directory, so use absolute paths.
'bucket-relay each --help' has the command's variables and exit codes.

The sender keeps each file until its results have arrived, so you may kill a
worker at any time. On the sender, 'bucket-relay wait' waits for the jobs, and
'bucket-relay dead ls' lists the failed jobs. A worker that stops with
unsent results keeps its directory for the next worker, and exits with 3.

` + serviceHelp

const (
	invitationVariable = "BUCKET_RELAY_INVITATION"
	// defaultWorkTries reports a corrupt file within a minute, because an operator usually waits for a batch.
	defaultWorkTries = 3
	// defaultWorkGrace lets a worker leave before Docker kills it, 10 seconds after SIGTERM.
	defaultWorkGrace    = 5 * time.Second
	defaultFlushTimeout = 10 * time.Minute
	exitKept            = 3
)

// workFlags is the command line of work.
type workFlags struct {
	work.Config
	hasStdout bool
	asService serviceFlags
	stage     stageFlags
}

// NewWork returns the command work.
func NewWork(version string) *cobra.Command {
	o := &workFlags{Config: work.Config{Version: version}}
	cmd := &cobra.Command{
		Use:   "work [INVITATION | --from CLUSTER] [flags] -- COMMAND [ARG…]",
		Short: "Join a pool as a worker, and run a command for each job",
		Long:  workHelp,
		Example: `  bucket-relay work farm.invite -- ffmpeg -i "{}" "{result}.mp4"
  sudo bucket-relay work farm.invite --grace 5m --start -- ffmpeg -i "{}" "{result}.mp4"
  sudo bucket-relay work --from orders --to checked --start -- cp "{}" "{result}.json"`,
		Args: func(cmd *cobra.Command, args []string) error {
			if o.asService.stop && cmd.ArgsLenAtDash() < 0 && len(args) <= 1 {
				return nil
			}
			if cmd.ArgsLenAtDash() > 1 && len(o.asService.allow) > 0 {
				return cli.Usage(errAllowTakesOne)
			}
			if at := cmd.ArgsLenAtDash(); at < 0 || at > 1 || at == len(args) {
				return cli.Usage(errors.New(`give the invitation, then -- and the command, for example: bucket-relay work farm.invite -- ffmpeg -i "{}" "{result}.mp4"`))
			}
			return nil
		},
		ValidArgsFunction: cli.FirstArgOnly(cli.AnyFiles),
	}
	flags := cmd.Flags()
	flags.IntVar(&o.Each.Parallel, "parallel", each.DefaultParallel, "maximum number of jobs that run at a time")
	registerCommandFlags(cmd, &o.Each)
	flags.IntVar(&o.Each.Tries, "tries", defaultWorkTries, "number of failed attempts before a job has failed")
	cli.DurationVar(cmd, &o.Each.Timeout, "timeout", 0, "time limit for one attempt; 0 means no limit")
	cli.DurationVar(cmd, &o.Each.Grace, "grace", defaultWorkGrace, "time that running jobs have to finish after a signal")
	cli.DurationVar(cmd, &o.FlushTimeout, "flush-timeout", defaultFlushTimeout, "time that the worker then has to send its results")
	cli.DurationVar(cmd, &o.IdleExit, "idle-exit", 0, "end after this time without a job; 0 means never")
	flags.BoolVar(&o.hasStdout, "stdout", false, "the result is the command's standard output, under the name of the job's file")
	flags.StringVar(&o.Dir, "dir", "", "create the worker's private directory in this `DIRECTORY` (default: $TMPDIR, /var/tmp or /tmp; with --start, below /var/lib/bucket-relay-work)")
	flags.StringVar(&o.HTTP, "http", "", "serve /healthz, /readyz and /metrics at this `host:port`")
	flags.StringVar(&o.Proxy, "proxy", "", "reach the members through this HTTP proxy: a `URL`, or env for $HTTPS_PROXY")
	o.stage.register(cmd)
	o.asService.register(cmd)
	cli.CompleteFlag(cmd, "dir", cli.Directories)
	cli.NoCompletion(cmd, "parallel", "tries", "timeout", "grace", "flush-timeout", "idle-exit", "http", "proxy")
	return cli.LocalCommand(cmd, o.dispatch)
}

// dispatch validates the command line, and then runs it, checks it or changes its service.
func (o *workFlags) dispatch(ctx context.Context, c *cli.Call) (err error) {
	if err := cmp.Or(errNoWork, o.asService.validate(c.Cmd.Flags(), ""), o.stage.validate(c, &o.asService)); err != nil {
		return cli.Usage(err)
	}
	o.Notify = func(text string) { fmt.Fprintln(c.Stderr, console.Printable(text)) }
	switch {
	case o.stage.from != "":
		return o.runStage(ctx, c)
	case o.asService.stop:
		return o.stopService(ctx, c)
	}
	o.Invitation, err = readWorkInvitation(ctx, c, argsBeforeDash(c))
	if err != nil {
		return err
	}
	if o.asService.check {
		if err := o.completeEach(c); err != nil { // the sandbox may hide the program
			return o.asService.finishCheck(c, err)
		}
		return o.asService.finishCheck(c, work.Check(ctx, o.Config))
	}
	if err := o.prepare(c); err != nil {
		return err
	}
	if o.asService.start {
		return o.asService.run(ctx, c, o.job(ctx, c))
	}
	o.Each.Service = ownService()
	if err := instance.FillHome(); err != nil { // most commands need none of these files
		errorPrinter(c.Stderr, "work")(err)
	}
	return o.run(ctx, c)
}

// prepare completes and checks the command. Of the invitation, it needs only the clusters.
func (o *workFlags) prepare(c *cli.Call) error {
	if err := o.completeEach(c); err != nil {
		return cli.Usage(err)
	}
	if err := o.asService.prepareCommand(c, &o.Each, len(o.Invitation.Send) > 0); err != nil {
		return cli.Usage(err)
	}
	return nil
}

func (o *workFlags) run(ctx context.Context, c *cli.Call) error {
	ctx, kill, release := notifySignals(ctx)
	defer release()
	t := &eachReporter{Call: c, line: console.NewLine(c.Stderr), started: time.Now(), counts: map[each.Outcome]int{}, describe: jobText}
	o.Each.Report = t.report
	t.connect(&o.Each, "work")
	o.Log = slog.New(slog.NewTextHandler(c.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	err := work.Run(ctx, kill, o.Config)
	if err == nil || len(t.counts) > 0 {
		fmt.Fprintf(c.Stderr, "%s in %s\n", t.summary(), console.Age(time.Since(t.started)))
	}
	if errors.Is(err, work.ErrKept) {
		return cli.WithExitCode(err, exitKept)
	}
	return err
}

var errNoInvitation = errors.New("give the invitation as a file, or in $" + invitationVariable +
	"; create it with 'bucket-relay invite NAME --work CLUSTER' on a member, or use --from there")

// readWorkInvitation reads the file in args, or else the variable. It hides the variable from the commands.
func readWorkInvitation(ctx context.Context, c *cli.Call, args []string) (inv setup.Invitation, err error) {
	text := os.Getenv(invitationVariable)
	if err := os.Unsetenv(invitationVariable); err != nil {
		return inv, err
	}
	switch {
	case len(args) > 0:
		inv, err = launch.ReadInvitation(ctx, c, args)
	case text == "":
		return inv, cli.Usage(errNoInvitation)
	default:
		if inv, err = setup.Parse(text); err != nil {
			err = fmt.Errorf("$%s: %w", invitationVariable, err)
		}
	}
	if err == nil && (!inv.IsForWorkers() || len(inv.Collect) != 1) {
		return inv, cli.Usage(errors.New("this invitation is for 'bucket-relay join'; create one for workers with 'bucket-relay invite NAME --work CLUSTER' on a member"))
	}
	return inv, err
}

// completeEach sets the rules that follow from the invitation, and validates them before the worker takes a job.
func (o *workFlags) completeEach(c *cli.Call) error {
	hasResults := len(o.Invitation.Send) > 0
	o.Each.Command = c.Args[c.Cmd.ArgsLenAtDash():]
	o.Each.Subdirectories = true
	o.Each.HasResults = hasResults && !o.hasStdout
	for _, name := range []string{"stdout", "empty", "keep-empty", "keep-time"} {
		if !hasResults && c.Cmd.Flags().Changed(name) {
			return fmt.Errorf("--%s needs --to, or an invitation with --send", name)
		}
	}
	switch {
	case o.IdleExit < 0 || o.FlushTimeout < 0:
		return errors.New("--idle-exit and --flush-timeout must not be negative")
	case o.Each.HasStrayResult() && o.hasStdout:
		return errors.New("with --stdout, the result is the command's standard output; omit either {result} or --stdout")
	case o.Each.HasStrayResult() && o.stage.from != "":
		return errors.New("{result} would be lost; name the cluster for the results with --to")
	case o.Each.HasStrayResult():
		return errors.New("the invitation has no cluster for results, so {result} would be lost; create one with 'bucket-relay invite NAME --work CLUSTER --send CLUSTER'")
	}
	trial := o.Each
	trial.Inbox = "jobs"
	if hasResults {
		trial.Out = "results"
	}
	if err := trial.Validate(); err != nil {
		return err
	}
	return trial.FindProgram()
}

// jobText describes every attempt of a worker.
func jobText(r each.Result) string {
	name := console.Printable(r.Name)
	switch r.Outcome {
	case each.Done:
		text := fmt.Sprintf("%s: done in %s", name, console.Seconds(r.TookS).Round(10*time.Millisecond))
		if r.IsDropped {
			return text + ", without a result"
		}
		if r.Results > 0 {
			return text + ", " + console.Count(r.Results, "result", "results")
		}
		return text
	case each.DeadLettered:
		return fmt.Sprintf("%s: %s; the job has failed, see 'bucket-relay dead ls' on its sender", name, console.Printable(r.Why))
	case each.Abandoned:
		return name + ": deleted, because its sender has taken the job back"
	case each.PutBack:
		return name + ": interrupted; the job moves to another worker"
	}
	return resultText(r)
}
