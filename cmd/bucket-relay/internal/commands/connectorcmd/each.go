package connectorcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/instance"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/s3"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/sftp"
)

const eachHelp = `Run a command for each file that arrives in an inbox, or upload each file with
--to, until a signal stops it. No running node is required. By default, senders
keep each file until it is finished, even while 'each' is down. --stop ends that.

{} is the file's path. Without {}, the file is the command's standard input. No
shell runs the command. It runs in an empty directory that is deleted afterwards,
so use absolute paths. After a crash, it can run again for the same file.

With --results, the files that a successful command has written at {result} or in
$RELAY_RESULTS are published. {result} ends in the input's name without its
extension, and {result-dir} is its directory. --out publishes the standard output.

The command's exit code decides what happens to the file:
  0         Success. The file is removed.
  65        Invalid file. It becomes a dead letter; see 'bucket-relay dead ls'.
  75        Temporary failure. The file is retried without limit.
  126, 127  The command cannot run. All files wait until it can.
  other     Failure. The file is retried, and is a dead letter after --tries.

The command's environment has these variables:
  RELAY_NAME                the file's name in the inbox
  RELAY_SENDER              the site or member that sent the file, if it is known
  RELAY_ATTEMPT             the number of the attempt, starting at 1
  RELAY_FILE_ID             the same for all attempts and all copies of a file
  RELAY_POSSIBLE_DUPLICATE  1 if another inbox may also have the file
  RELAY_SLOT                from 1 to --parallel; no other running command has it

` + eachToHelp + `

` + systemHelp

// NewEach returns the command each.
func NewEach() *cobra.Command {
	var cfg each.Config
	var to destinationFlags
	var asService serviceFlags
	cmd := &cobra.Command{
		Use:   "each INBOX [flags] {-- COMMAND [ARG…] | --to URL}",
		Short: "Run a command for each file in an inbox, or upload it by S3 or SFTP",
		Long:  eachHelp,
		Example: `  sudo -u bucket-relay bucket-relay each /srv/B -- wc -c "{}"
  sudo -u bucket-relay bucket-relay each /srv/B --results /srv/out -- sh -c 'gzip > "$RELAY_RESULTS/$RELAY_NAME.gz"'
  sudo bucket-relay each /srv/B --to sftp://acme@partner.example.com/drop --identity id_ed25519 --start`,
		Args: func(cmd *cobra.Command, args []string) error {
			if (to.url != "" || asService.stop) && len(args) == 1 {
				return nil
			}
			if cmd.ArgsLenAtDash() > 1 && len(asService.allow) > 0 {
				return cli.Usage(errAllowTakesOne)
			}
			if at := cmd.ArgsLenAtDash(); at != 1 || len(args) < 2 {
				return cli.Usage(errors.New(`give the inbox, then -- and the command or else --to URL, for example: bucket-relay each /srv/in -- import-order "{}"`))
			}
			return nil
		},
		ValidArgsFunction: cli.FirstArgOnly(cli.Directories),
	}
	cmd.Flags().StringVar(&cfg.Out, "results", "", "publish the files that the command writes at {result} in this existing `DIRECTORY`")
	cmd.Flags().StringVar(&cfg.Out, "out", "", "publish the command's standard output in this existing directory")
	cmd.Flags().BoolVar(&cfg.Share, "share", false, "the directory of --out or --results is on a share: wait while that is not mounted")
	cmd.Flags().IntVar(&cfg.Parallel, "parallel", each.DefaultParallel, "maximum number of commands or uploads that run at a time")
	registerCommandFlags(cmd, &cfg)
	cmd.Flags().IntVar(&cfg.Tries, "tries", each.DefaultTries, "number of failed attempts before a file becomes a dead letter")
	cli.DurationVar(cmd, &cfg.Timeout, "timeout", 0, "time limit for one attempt; 0 means no limit")
	cli.DurationVar(cmd, &cfg.Grace, "grace", each.DefaultGrace, "time that running commands have to finish after a signal")
	cmd.Flags().BoolVar(&cfg.Subdirectories, "subdirectories", false, "also process files in subdirectories; $RELAY_NAME is then a relative path (default: on if the inbox has subdirectories)")
	cmd.Flags().BoolVar(&cfg.Ordered, "ordered", false, "process the files in order, also through retries (default: on if the inbox is numbered)")
	cmd.Flags().StringVar(&cfg.Key, "key", "", "in a numbered inbox, keep the order only among files for which this `PATTERN` matches the same text")
	cmd.Flags().BoolVar(&cfg.BySender, "by-sender", false, "in a numbered inbox, keep the order only among the files of one sender")
	cli.GroupFlags(cmd, "Flags for the order of files", "ordered", "key", "by-sender")
	asService.register(cmd)
	to.register(cmd)
	cli.CompleteFlag(cmd, "out", cli.Directories)
	cli.CompleteFlag(cmd, "results", cli.Directories)
	cli.NoCompletion(cmd, "parallel", "tries", "timeout", "grace", "key")
	return cli.LocalCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		cfg.Inbox = c.Args[0]
		cfg.Command = c.Args[1:]
		cfg.HasResults = c.Cmd.Flags().Changed("results")
		cfg.IgnoresOrder = c.Cmd.Flags().Changed("ordered") && !cfg.Ordered
		cfg.SkipsSubdirectories = c.Cmd.Flags().Changed("subdirectories") && !cfg.Subdirectories
		if cfg.HasResults && c.Cmd.Flags().Changed("out") {
			return cli.Usage(errors.New("--results cannot be combined with --out: a command writes either files or its standard output"))
		}
		return dispatchEach(ctx, c, &cfg, &to, &asService)
	})
}

// dispatchEach validates the command line, and then runs it, checks it or changes its service.
func dispatchEach(ctx context.Context, c *cli.Call, cfg *each.Config, to *destinationFlags, asService *serviceFlags) error {
	if to.url != "" && errNoUpload != nil {
		return cli.Usage(errNoUpload)
	}
	if asService.start && errNoService != nil {
		return cli.Usage(errNoService)
	}
	if err := asService.validate(c.Cmd.Flags(), to.url); err != nil {
		return cli.Usage(err)
	}
	// A service whose inbox is not mounted yet must wait, and not end with a usage error.
	if hasKey := cfg.Key != "" || cfg.BySender; asService.start && hasKey && !cfg.IgnoresOrder {
		if err := c.Cmd.Flags().Set("ordered", "true"); err != nil {
			return err
		}
	}
	startsUpload := asService.start && to.url != "" // only the service has all that the destination needs
	if asService.stop {
		return stopEach(ctx, c, cfg.Inbox, asService, eachJob(ctx, cfg, to))
	}
	if startsUpload {
		return asService.run(ctx, c, eachJob(ctx, cfg, to))
	}
	server, err := to.open()
	if err != nil {
		return cli.Usage(err)
	}
	if server != nil {
		defer func() { _ = server.Close() }() // all uploads have ended
		cfg.To = server
	}
	if err := cfg.Validate(); err != nil {
		return cli.Usage(err)
	}
	if cfg.HasStrayResult() && !isService(c) {
		return cli.Usage(errors.New("without --results, nothing that the command writes at {result} is published; add --results DIRECTORY"))
	}
	if err := asService.prepareCommand(c, cfg, cfg.Out != ""); err != nil {
		return cli.Usage(err)
	}
	switch {
	case asService.start:
		return asService.run(ctx, c, eachJob(ctx, cfg, to))
	case asService.check:
		return asService.finishCheck(c, each.Check(ctx, *cfg))
	}
	cfg.Service = ownService()
	if err := instance.FillHome(); err != nil { // most commands need none of these files
		errorPrinter(c.Stderr, "each")(err)
	}
	return runEach(ctx, c, *cfg)
}

// runEach processes files until a signal arrives. A second signal terminates the running commands.
func runEach(ctx context.Context, c *cli.Call, cfg each.Config) error {
	ctx, kill, release := notifySignals(ctx)
	defer release()
	t := &eachReporter{Call: c, line: console.NewLine(c.Stderr), started: time.Now(), counts: map[each.Outcome]int{}, describe: resultText}
	_, terminal := console.Width(c.Stderr)
	t.progress = terminal && (cfg.Out != "" || cfg.To != nil) // otherwise commands write to the terminal
	cfg.Report = t.report
	t.connect(&cfg, "each")
	cfg.OnStart = func() { fmt.Fprintf(c.Stderr, "processing files in %s\n", console.Printable(cfg.Inbox)) }
	if err := each.Run(ctx, kill, cfg); err != nil {
		return err
	}
	t.line.Erase()
	fmt.Fprintf(c.Stderr, "%s in %s\n", t.summary(), console.Age(time.Since(t.started)))
	return nil
}

// notifySignals returns a context that the first SIGTERM or SIGINT ends, and one that the second ends.
// SIGHUP counts only as a first signal, because the kernel and the shell may both send it for one closed terminal.
func notifySignals(parent context.Context) (ctx, kill context.Context, release func()) {
	kill, killNow := context.WithCancel(context.WithoutCancel(parent))
	ctx, stop := context.WithCancel(parent)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	hangUps := make(chan os.Signal, 1)
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signal.Notify(hangUps, syscall.SIGHUP)
	}
	// A write to a closed pipe now fails instead of ending the process, up to the last message. The commands would inherit
	// signal.Ignore.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	go func() {
		select {
		case <-signals:
		case <-hangUps:
		case <-kill.Done():
		}
		stop()
		select {
		case <-signals:
			killNow()
		case <-kill.Done():
		}
	}()
	return ctx, kill, func() {
		signal.Stop(signals)
		signal.Stop(hangUps)
		stop()
		killNow()
	}
}

// syncIfFile returns the Sync method of w if w is a regular file, and otherwise nil.
func syncIfFile(w io.Writer) func() error {
	if f, ok := console.Raw(w).(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return f.Sync
		}
	}
	return nil
}

// eachReporter prints a line for each new failure and, with --json, a record for every attempt.
type eachReporter struct {
	*cli.Call
	line     *console.Line
	progress bool
	started  time.Time
	counts   map[each.Outcome]int
	dropped  int                      // of the files that are done
	describe func(each.Result) string // returns the line for an attempt, or ""
}

// connect passes the errors and the commands' output to the reporter's streams.
func (t *eachReporter) connect(cfg *each.Config, command string) {
	cfg.OnError = errorPrinter(t.Stderr, command)
	cfg.Stdout = &passthroughWriter{w: console.Raw(t.Stdout)}
	cfg.Stderr = &passthroughWriter{w: console.Raw(t.Stderr), line: t.line}
	cfg.SyncStdout = syncIfFile(t.Stdout)
	if t.JSON {
		cfg.Stdout = cfg.Stderr
		cfg.SyncStdout = syncIfFile(t.Stderr)
	}
}

func (t *eachReporter) report(r each.Result) {
	t.counts[r.Outcome]++
	if r.IsDropped {
		t.dropped++
	}
	if t.JSON {
		_ = json.NewEncoder(t.Stdout).Encode(r) // keep processing files even if the reader has gone
	}
	if text := t.describe(r); text != "" {
		t.line.Above(t.Stderr, text)
	}
	if r.Leftovers != "" {
		t.line.Above(t.Stderr, console.Printable(r.Name+": the command left files beside its input; they were moved to "+r.Leftovers+"; to publish files, use --results and {result}"))
	}
	if t.progress {
		t.line.Show(-1, t.summary)
	}
}

func (t *eachReporter) summary() string {
	text := console.Count(t.counts[each.Done], "file", "files") + " done"
	if t.dropped > 0 {
		text += fmt.Sprintf(" (%d dropped without output)", t.dropped)
	}
	if n := t.counts[each.DeadLettered]; n > 0 {
		text += ", " + console.Count(n, "dead letter", "dead letters")
	}
	if n := t.counts[each.Retry]; n > 0 {
		text += fmt.Sprintf(", %s failed", console.Count(n, "attempt", "attempts"))
	}
	return text
}

// resultText describes an unusual result. It returns "" for an ordinary one.
func resultText(r each.Result) string {
	text := console.Printable(r.Name) + ": "
	switch r.Outcome {
	case each.Retry:
		if r.IsRepeat {
			return ""
		}
		return text + fmt.Sprintf("%s; retrying in %s", console.Printable(r.Why), console.Age(console.Seconds(r.NextS)))
	case each.DeadLettered:
		text += console.Printable(r.Why) + "; the file is now a dead letter, see " + cli.Suggest("dead", "ls")
		if r.IsTracked {
			text += ", here or on its sender"
		}
		return text
	case each.Abandoned:
		return text + "its sender has cancelled the job"
	case each.Gone:
		return text + console.Printable(r.Why) + "; the file no longer exists and cannot be retried"
	}
	if r.Results > 0 && r.PublishedAs != "" {
		return text + "a result was published as " + console.Printable(r.PublishedAs) + " because its name was in use"
	}
	if _, bare, _ := spool.SplitNumberedName(r.Name); r.PublishedAs != "" && r.PublishedAs != r.Name && r.PublishedAs != bare {
		return text + "published as " + console.Printable(r.PublishedAs) + " because the name was in use"
	}
	return ""
}

// passthroughWriter forwards the output of commands unchanged, one write at a time. It erases the progress
// line first.
type passthroughWriter struct {
	mu   sync.Mutex
	w    io.Writer
	line *console.Line // may be nil
}

func (p *passthroughWriter) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.line != nil {
		p.line.Erase()
	}
	return p.w.Write(b)
}

const eachToHelp = `With --to, each file is uploaded whole, and removed when the server has it:
  s3://BUCKET/PREFIX         uses the standard AWS variables and files
  sftp://USER@HOST:PORT/DIR  needs --identity or --password-file, and the
                             server's host key in --known-hosts`

// destinationFlags are the flags of `each` that select and configure a destination.
type destinationFlags struct {
	url       string
	overwrite bool
	probeName string
	serverFlags
}

// destination is a remote.Destination that holds connections.
type destination interface {
	remote.Destination
	io.Closer
}

func (d *destinationFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&d.url, "to", "", "upload each file to this s3:// or sftp:// `URL` instead of running a command")
	f.BoolVar(&d.overwrite, "overwrite", false, "with --to: replace a file or object of the same name")
	f.StringVar(&d.probeName, "probe-name", "", "with --to: `NAME` of the test file, if the server allows only certain names or with --in-place")
	cli.NoCompletion(cmd, "to", "probe-name")
	cli.GroupFlags(cmd, "Flags for uploads", "to", "overwrite", "probe-name")
	d.serverFlags.register(cmd, true)
}

// open returns the destination, or nil without --to. It does not contact the server.
func (d *destinationFlags) open() (destination, error) {
	scheme, _, _ := strings.Cut(d.url, "://")
	d.s3.cfg.ProbeName = d.probeName
	d.sftp.cfg.ProbeName = d.probeName
	d.s3.cfg.Overwrite = d.overwrite
	d.sftp.cfg.Overwrite = d.overwrite
	if err := d.checkScheme(scheme, "--to "); err != nil {
		return nil, err
	}
	switch {
	case d.url == "" && d.overwrite:
		return nil, errors.New("--overwrite needs --to")
	case d.url == "" && d.probeName != "":
		return nil, errors.New("--probe-name needs --to")
	case d.url == "":
		return nil, nil
	case scheme == "s3":
		cfg, err := d.s3.config(d.url)
		if err != nil {
			return nil, err
		}
		return s3.New(cfg)
	case scheme == "sftp":
		cfg, err := d.sftp.config(d.url)
		if err != nil {
			return nil, err
		}
		return sftp.New(cfg)
	}
	return nil, errors.New("--to must begin with s3:// or sftp://; to publish a command's output in a directory, use --out")
}
