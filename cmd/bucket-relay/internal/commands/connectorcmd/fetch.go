package connectorcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/fetch"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

const fetchHelp = `Fetch each new or changed file from an SFTP server or an S3 bucket into an outbox,
once and whole, until a signal stops it. No running node is required.

  s3://BUCKET/PREFIX         uses the standard AWS variables and files
  sftp://USER@HOST:PORT/DIR  needs --identity or --password-file, and the
                             server's host key in --known-hosts

A file is fetched when two listings, --settle apart, show it unchanged. An upload
that stalls for longer looks complete. If the partner writes NAME.done after each
file, use --done-file .done instead. Hidden and temporary names are not fetched.

The server is changed only with --delete or --move-to, and only after the file
has left the outbox. If a server removes each file that is read, an interrupted
download becomes a dead letter; see 'bucket-relay dead ls'.

` + serviceHelp + `

Exit codes, of which 3 occurs only with --once, --dry-run and --skip-existing:
  0  Success, even if there was no new file.
  1  The server or the outbox has failed, or a signal has cut the run short.
  2  The command line is invalid.
  3  Some files have failed or become dead letters. The others were fetched.
  4  Another process is fetching this source into this outbox.`

// The exit codes of fetch beyond the common ones.
const (
	exitFilesFailed    = 3
	exitAlreadyRunning = 4
)

// fetchFlags is the command line of fetch.
type fetchFlags struct {
	cfg                                fetch.Config
	server                             serverFlags
	asService                          serviceFlags
	every                              string
	match, exclude                     []string
	once, dryRun, skipExisting, retire bool
}

// NewFetch returns the command fetch.
func NewFetch() *cobra.Command {
	var o fetchFlags
	cmd := &cobra.Command{
		Use:   "fetch URL --out OUTBOX",
		Short: "Fetch files from an SFTP server or S3 bucket into an outbox",
		Long:  fetchHelp,
		Example: `  bucket-relay fetch s3://orders/incoming/ --out /srv/out --match '*.json' --dry-run
  bucket-relay fetch sftp://acme@partner.example.com/out --out /srv/out --identity id_ed25519 --known-hosts hosts --delete
  sudo bucket-relay fetch sftp://acme@partner.example.com/out --out /srv/out --identity id_ed25519 --start`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	f := cmd.Flags()
	f.StringVar(&o.cfg.Out, "out", "", "publish the files in this existing `OUTBOX`")
	f.StringVar(&o.every, "every", "1m", "`SCHEDULE` of the rounds: a duration, or a cron expression in UTC unless a time zone follows")
	f.BoolVar(&o.once, "once", false, "run one round and exit")
	f.DurationVar(&o.cfg.Settle, "settle", 0, "time for which a file must be unchanged (default 5s for SFTP, or 45s with --delete or --move-to; 0s for S3)")
	f.StringVar(&o.cfg.DoneSuffix, "done-file", "", "fetch NAME when NAME plus this `SUFFIX` exists and is not older, instead of --settle")
	f.BoolVar(&o.cfg.AcceptOlderDoneFile, "accept-older-done-file", false, "also accept a done file that is older than its file, once that file is unchanged for --settle")
	f.StringArrayVar(&o.match, "match", nil, "fetch only the files that match this `PATTERN`, such as '*.csv' or '*.{csv,txt}'; may be repeated")
	f.StringArrayVar(&o.exclude, "exclude", nil, "leave out the files and directories that match this `PATTERN`; may be repeated")
	f.BoolVar(&o.cfg.Subdirectories, "subdirectories", false, "also fetch the files in subdirectories, under their paths")
	f.BoolVar(&o.cfg.Ordered, "ordered", false, "hold back later files while an older one is not ready or cannot be downloaded")
	f.IntVar(&o.cfg.Parallel, "parallel", fetch.DefaultParallel, "maximum number of downloads at a time")
	f.BoolVar(&o.cfg.Delete, "delete", false, "delete a remote file after its copy has left the outbox")
	f.StringVar(&o.cfg.MoveTo, "move-to", "", "like --delete, but move it to this `DIRECTORY`, relative to the URL or absolute")
	cli.DurationVar(cmd, &o.cfg.RemoveAfter, "remove-after", fetch.DefaultRemoveAfter, "time for which a fetched SFTP file without a done file must be unchanged before it is deleted or moved")
	f.BoolVar(&o.dryRun, "dry-run", false, "list what would be fetched and removed, change nothing, and exit")
	f.BoolVar(&o.skipExisting, "skip-existing", false, "record the files that exist now as fetched, without fetching or ever removing them, and exit")
	f.BoolVar(&o.retire, "retire", false, "tell the node that this source is no longer fetched, and exit; keeps the record of versions")
	cli.GroupFlags(cmd, "Flags that select files", "match", "exclude", "subdirectories", "skip-existing")
	cli.GroupFlags(cmd, "Flags that say when a file is complete", "settle", "done-file", "accept-older-done-file")
	cli.GroupFlags(cmd, "Flags that change the server", "delete", "move-to", "remove-after")
	o.asService.register(cmd)
	o.server.register(cmd, false)
	cli.CompleteFlag(cmd, "out", cli.Directories)
	cli.NoCompletion(cmd, "every", "settle", "done-file", "match", "exclude", "parallel", "move-to", "remove-after")
	return cli.LocalCommand(cmd, o.run)
}

func (o *fetchFlags) run(ctx context.Context, c *cli.Call) error {
	if errNoFetch != nil {
		return cli.Usage(errNoFetch)
	}
	if err := errors.Join(o.asService.validate(c.Cmd.Flags(), c.Args[0]), o.parse(c.Cmd.Flags(), c.Args[0])); err != nil {
		return cli.Usage(err)
	}
	if o.asService.start || o.asService.stop {
		return o.asService.run(ctx, c, o.job(ctx, c))
	}
	if o.retire {
		return fetchExit(o.retireSource(ctx, c))
	}
	source, err := o.server.openSource(c.Args[0])
	if err != nil {
		return cli.Usage(err)
	}
	defer func() { _ = source.Close() }() // all requests have ended
	o.cfg.Source = source
	o.cfg.CredentialFiles = o.server.sftp.cfg.CredentialFiles()
	if err := errors.Join(rejectWildcards(c.Args[0]), o.cfg.Validate()); err != nil {
		return cli.Usage(err)
	}
	if o.asService.check {
		return o.asService.finishCheck(c, fetch.Check(ctx, o.cfg))
	}
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	t := newFetchReporter(c, &o.cfg, o.dryRun)
	run, isService := fetch.Run, false
	switch {
	case o.dryRun:
		run = fetch.DryRun
	case o.skipExisting:
		run = fetch.SkipExisting
	case o.once:
		run = fetch.Once
	default:
		isService = true
		o.cfg.OnStart = func() { fmt.Fprintf(c.Stderr, "fetching %s into %s\n", source.Location(), o.cfg.Out) }
	}
	summary, err := run(ctx, o.cfg)
	t.finish(summary, err)
	switch {
	case errors.Is(err, context.Canceled):
		return errors.New("interrupted; the next run continues where this one has stopped")
	case err == nil && summary.Failed+summary.Dead > 0 && !isService:
		return cli.WithExitCode(cli.ErrShown, exitFilesFailed)
	}
	return fetchExit(err)
}

func fetchExit(err error) error {
	if errors.Is(err, spool.ErrLocked) {
		return cli.WithExitCode(err, exitAlreadyRunning)
	}
	return err
}

// parse completes the configuration, except for its source.
func (o *fetchFlags) parse(flags *pflag.FlagSet, url string) error {
	var errs []error
	if o.cfg.Out == "" && (o.retire || o.asService.start || o.asService.stop) {
		errs = append(errs, errors.New("--out is missing: specify the fetcher's outbox"))
	}
	for _, pair := range [][2]string{{"dry-run", "skip-existing"}, {"retire", "dry-run"}, {"retire", "skip-existing"}} {
		if flags.Changed(pair[0]) && flags.Changed(pair[1]) {
			errs = append(errs, fmt.Errorf("--%s cannot be combined with --%s", pair[0], pair[1]))
		}
	}
	if flags.Changed("settle") && flags.Changed("done-file") && !o.cfg.AcceptOlderDoneFile {
		errs = append(errs, errors.New("--settle cannot be combined with --done-file, except with --accept-older-done-file"))
	}
	removesOverSFTP := (o.cfg.Delete || o.cfg.MoveTo != "") && !strings.HasPrefix(url, "s3://")
	if flags.Changed("remove-after") && !removesOverSFTP {
		errs = append(errs, errors.New("--remove-after applies only to SFTP with --delete or --move-to"))
	}
	for _, name := range []string{"move-to", "done-file"} { // an unset variable in a script
		if flags.Changed(name) && flags.Lookup(name).Value.String() == "" {
			errs = append(errs, fmt.Errorf("--%s is empty", name))
		}
	}
	switch {
	case flags.Changed("settle"), strings.HasPrefix(url, "s3://"): // an object appears only when it is complete
	case o.cfg.Delete, o.cfg.MoveTo != "":
		o.cfg.Settle = fetch.DefaultRemovingSettle
	default:
		o.cfg.Settle = fetch.DefaultSettle
	}
	next, err := parseFetchSchedule(o.every)
	if !o.once || flags.Changed("every") {
		o.cfg.Next = next
	}
	var matchErr, excludeErr error
	o.cfg.Match, matchErr = parsePatterns("match", o.match, o.cfg.Subdirectories)
	o.cfg.Exclude, excludeErr = parsePatterns("exclude", o.exclude, o.cfg.Subdirectories)
	return errors.Join(append(errs, err, matchErr, excludeErr)...)
}

// parseFetchSchedule returns the function that computes the start of the next round.
func parseFetchSchedule(text string) (func(time.Time) time.Time, error) {
	if d, err := httpapi.ParseDuration(text); err == nil {
		if d < time.Second {
			return nil, fmt.Errorf("--every %s is too short: must be at least 1s", text)
		}
		return func(t time.Time) time.Time { return t.Add(d) }, nil
	}
	schedule, err := config.ParseCron(text)
	if err != nil {
		return nil, fmt.Errorf("--every %q is neither a duration such as 5m nor a usable cron expression such as '*/5 * * * *': %w", text, err)
	}
	return schedule.Next, nil
}

// retireSource retires a fetcher. The URL that `spools` prints needs no credentials, which may be gone by now.
func (o *fetchFlags) retireSource(ctx context.Context, c *cli.Call) error {
	location := o.location(c.Args[0])
	err := fetch.Retire(o.cfg.Out, location)
	if errors.Is(err, fs.ErrNotExist) { // the argument is not repeated, because it may contain a password
		known, _ := fetch.Fetchers(o.cfg.Out)
		text := o.cfg.Out + " has no fetcher with this URL"
		for _, f := range known {
			text += "\nIt has " + console.Printable(f.Source)
		}
		return errors.New(text)
	}
	if err != nil {
		return err
	}
	_ = reportDeadLetters(ctx, c, o.cfg.Out, location) // the node reports them too
	return c.Done("retired", location, "retired the fetcher of %s; its record of versions remains")
}

// parsePatterns parses the values of --match or --exclude. It rejects a pattern that cannot do what it seems to say.
func parsePatterns(flag string, texts []string, subdirectories bool) (patterns []spool.Pattern, _ error) {
	for _, text := range texts {
		trimmed := strings.TrimSuffix(text, "/")
		if trimmed == "" { // it would match every name
			return nil, fmt.Errorf("--%s needs a pattern, such as '*.csv'", flag)
		}
		p, err := spool.ParsePattern(trimmed)
		if err = cmp.Or(err, spool.CheckNoList(trimmed)); err != nil {
			return nil, fmt.Errorf("--%s: %w", flag, err)
		}
		switch word := config.ShellWord(text); {
		// an S3 key may begin with a slash, and need --exclude
		case strings.HasPrefix(text, "./"), flag == "match" && strings.HasPrefix(text, "/"):
			return nil, fmt.Errorf("--%s %s matches nothing: give the path below the URL's directory, such as '*.csv' or 'eu/*.csv'", flag, word)
		case flag != "match":
		case text != trimmed:
			return nil, fmt.Errorf("--match %s names a directory, but selects only files: use --subdirectories --match %s", word, config.ShellWord(text+"*"))
		case strings.Contains(text, "/") && !subdirectories:
			return nil, fmt.Errorf("--match %s has a directory: add --subdirectories, or move the directory into the URL", word)
		}
		patterns = append(patterns, p)
	}
	return patterns, nil
}

// rejectWildcards returns an error with the correct arguments if the path of a valid URL is a pattern. Brackets
// and braces alone do not count, because names of directories contain them.
func rejectWildcards(url string) error {
	scheme, rest, _ := strings.Cut(url, "://")
	host, dir, _ := strings.Cut(rest, "/")
	at := strings.IndexAny(dir, "*?")
	if at < 0 {
		return nil
	}
	at = strings.LastIndexByte(dir[:at], '/') + 1
	pattern := dir[at:]
	flags := "--match"
	if strings.HasSuffix(pattern, "/") {
		pattern += "*"
	}
	if strings.Contains(pattern, "/") {
		flags = "--subdirectories --match"
	}
	return fmt.Errorf("the URL must name a directory, without wildcards: use %s %s %s; if the directory has a * in its name, write it as %%2A",
		config.ShellWord(scheme+"://"+host+"/"+dir[:at]), flags, config.ShellWord(strings.TrimPrefix(pattern, "**/")))
}

// fetchReporter prints a line or a JSON record for each event of a file, the progress of large files, and a summary.
type fetchReporter struct {
	*cli.Call
	line    *console.Line
	dryRun  bool
	moveTo  string
	started time.Time

	mu      sync.Mutex
	shown   string // the file whose progress the line shows; guarded by mu, like shownAt
	shownAt time.Time
}

// newFetchReporter returns a reporter, and sets the callbacks of cfg.
func newFetchReporter(c *cli.Call, cfg *fetch.Config, dryRun bool) *fetchReporter {
	t := &fetchReporter{Call: c, line: console.NewLine(c.Stderr), dryRun: dryRun, moveTo: cfg.MoveTo, started: time.Now()}
	cfg.Report = t.report
	cfg.OnError = func(err error) { t.line.Above(c.Stderr, "bucket-relay fetch: "+console.Printable(err.Error())) }
	cfg.OnResume = func() { t.line.Above(c.Stderr, "bucket-relay fetch: no longer blocked") }
	if _, isTerminal := console.Width(c.Stderr); isTerminal {
		cfg.Progress = t.progress
	}
	return t
}

func (t *fetchReporter) report(r fetch.Result) {
	if t.JSON {
		t.line.Erase()
		_ = json.NewEncoder(t.Stdout).Encode(r) // keep fetching even if the reader has gone
	}
	name := console.Printable(r.Name)
	if r.Outcome == fetch.Failed || r.Outcome == fetch.Dead {
		t.line.Above(t.Stderr, name+": "+console.Printable(r.Why))
	} else if r.Outcome == fetch.Partial {
		t.line.Above(t.Stderr, name+": "+r.Why+"; "+r.Remedy)
	} else if !t.JSON {
		t.line.Above(t.Stdout, t.describe(r, name))
	}
}

func (t *fetchReporter) describe(r fetch.Result, name string) string {
	sized := name + " (" + console.Bytes(r.Size) + ")"
	switch r.Outcome {
	case fetch.Fetched:
		if r.PublishedAs != r.Name {
			return "fetched " + sized + " as " + console.Printable(r.PublishedAs) + ", because the name was in use"
		}
		return "fetched " + sized
	case fetch.Replaced:
		return "discarded the interrupted download of " + sized + ", because the server now has another version"
	case fetch.Deleted:
		return "deleted " + name + " on the server"
	case fetch.Moved:
		return "moved " + name + " to " + t.moveTo + " on the server"
	case fetch.WouldFetch:
		return "would fetch " + sized
	case fetch.WouldRemove:
		return "would remove " + name + " from the server"
	case fetch.NotReady:
		if t.dryRun {
			return "would wait for " + sized + ": " + r.Why + "; " + r.Remedy
		}
		return "waiting for " + sized + ": " + r.Why + "; " + r.Remedy
	}
	return string(r.Outcome) + " " + name
}

// progress follows one download until it has ended or is silent for a second.
func (t *fetchReporter) progress(v remote.Version, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.shown != v.Name && time.Since(t.shownAt) < time.Second {
		return
	}
	t.shown = v.Name
	t.shownAt = time.Now()
	if bytes >= v.Size {
		t.shownAt = time.Time{}
		t.line.Erase()
		return
	}
	t.line.Show(float64(bytes)/float64(v.Size), func() string {
		return fmt.Sprintf("%s of %s  %s", console.Bytes(bytes), console.Bytes(v.Size), console.Printable(v.Name))
	})
}

// finish prints the summary. It omits it if an error has ended the run before anything happened.
func (t *fetchReporter) finish(s fetch.Summary, err error) {
	t.line.Erase()
	if err != nil && s == (fetch.Summary{}) {
		return
	}
	fetched, removed := "fetched", "removed from the server"
	if t.dryRun {
		fetched = "to fetch"
		removed = "to remove from the server"
	}
	parts := []string{fmt.Sprintf("%s %s (%s)", console.Count(s.Fetched, "file", "files"), fetched, console.Bytes(s.Bytes))}
	for _, count := range []struct {
		n    int
		text string
	}{
		{s.Skipped, "skipped"},
		{s.Removed, removed},
		{s.Kept, "kept on the server until delivery"},
		{s.Recent, "kept on the server for --remove-after"},
		{s.NotReady, "not ready"},
		{s.Failed, "failed"},
	} {
		if count.n > 0 {
			parts = append(parts, fmt.Sprint(count.n, " ", count.text))
		}
	}
	if s.DeadLetters > 0 {
		parts = append(parts, console.Count(s.DeadLetters, "dead letter", "dead letters"))
	}
	fmt.Fprintf(t.Stderr, "%s in %s\n", strings.Join(parts, ", "), console.Took(time.Since(t.started)))
}

// reportDeadLetters prints the dead letters that the fetcher of a source has left in an outbox, and the dead letters of an unknown source.
func reportDeadLetters(ctx context.Context, c *cli.Call, outbox, source string) error {
	return fetch.DeadLetters{Outbox: outbox}.Each(ctx, func(d fetch.DeadLetter) error {
		if d.Source == source || d.Source == "" {
			fmt.Fprintln(c.Stderr, console.Printable(d.Name+" is a dead letter: "+d.Reason+"; "+d.Remedy.String()))
		}
		return nil
	})
}
