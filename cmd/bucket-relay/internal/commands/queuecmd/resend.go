package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

const resendHelp = `Send files again from a node's archives and copied directories. Run the command
on the node that has sent them, or on a member with --site or --node. It asks
first, and needs --yes without a terminal.

The files are routed like new files, so in mode all every inbox gets them again.
To refill one inbox, name it in --to.
` + cli.CollectorHelp + `

` + cli.TimeHelp

// resendFlags is the command line of resend.
type resendFlags struct {
	selected    httpapi.Resend
	patterns    []string
	node        *string
	period      func() (since, until time.Time, err error)
	outbox      *string
	all         bool
	dryRun, yes bool
}

// NewResend returns the command resend.
func NewResend() *cobra.Command {
	var o resendFlags
	cmd := &cobra.Command{
		Use:   "resend (--since TIME | --all | --unfinished) [--match PATTERN] [--site SITE] [--to INBOX]",
		Short: "Send archived files again",
		Long:  resendHelp,
		Example: `  sudo bucket-relay resend --since 7d --match hello.txt --dry-run
  sudo bucket-relay resend --since 30d --to b --yes
  sudo bucket-relay resend --all --match '*.txt' --dry-run`,
	}
	o.period = cli.PeriodFlags(cmd, "archived")
	cmd.Flags().BoolVar(&o.all, "all", false, "select files of any age, such as a whole copied directory")
	cmd.MarkFlagsMutuallyExclusive("all", "since")
	cmd.Flags().BoolVar(&o.selected.Unfinished, "unfinished", false, "select only the files whose last job or delivery was cancelled or removed")
	cmd.Flags().StringArrayVar(&o.patterns, "match", nil,
		"select files whose original names match this `pattern` of the option match, such as '*.csv' or 'Shows/'; can be repeated")
	o.node = nodeFlag(cmd)
	cmd.Flag("site").Usage = "resend the files of this `site`, or of all sites that match a pattern such as 'shop-*'"
	cmd.Flags().StringVar(&o.selected.To, "to", "", "send only to this `inbox` (default: follow the rules)")
	cmd.Flags().BoolVar(&o.selected.IgnoreRules, "ignore-rules", false, "with --to, also send files that the rules send to other clusters or to none")
	o.outbox = outboxFlag(cmd, "use only this outbox's archive")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "show how many files would be sent, and send nothing")
	cmd.Flags().BoolVar(&o.yes, "yes", false, "do not ask for confirmation")
	cli.CompleteFlag(cmd, "to", cli.CompleteFromNode(lookup.CompleteCollectors))
	cli.NoCompletion(cmd, "match")
	return cli.NodeCommand(cmd, o.run)
}

func (o *resendFlags) run(ctx context.Context, c *cli.Call) error {
	r, recipient, err := o.request(ctx, c)
	if err != nil {
		return err
	}
	ctx = httpapi.WithResolvedIDs(ctx)
	senders, err := o.findSenders(ctx, c, r)
	if err != nil {
		return err
	}
	found, err := senders.count(ctx, c)
	if err != nil {
		return err
	}
	printResendProblems(c.Stderr, r, found)
	what := describeResend(recipient, found, senders.describe())
	switch {
	case found.Files == 0:
		return cli.FailUnless(o.dryRun && !senders.hasFailed(), cli.Show(c, found, nil, func(w io.Writer, _ httpapi.Resent) {
			fmt.Fprintln(w, "no archived files are selected")
		}))
	case o.dryRun:
		return cli.FailUnless(!senders.hasFailed(), cli.Show(c, found, nil, func(w io.Writer, _ httpapi.Resent) {
			fmt.Fprintf(w, "this would %s\n", what)
		}))
	case o.yes:
		fmt.Fprintf(c.Stderr, "about to %s\n", what)
	default:
		if err := confirmResend(ctx, c, what); err != nil {
			return err
		}
	}
	done, err := senders.resend(ctx, c)
	if err != nil {
		return err
	}
	if done.Failed > 0 {
		fmt.Fprintf(c.Stderr, "%s could not be queued\n", console.Count(done.Failed, "file", "files"))
	}
	return cli.FailUnless(done.Failed == 0 && !senders.hasFailed(), cli.Show(c, done, nil, func(w io.Writer, done httpapi.Resent) {
		fmt.Fprintf(w, "%s queued\n", console.Count(done.Queued, "file", "files"))
	}))
}

// request checks the flags that select files. recipient is the name of the collector in --to.
func (o *resendFlags) request(ctx context.Context, c *cli.Call) (r httpapi.Resend, recipient string, err error) {
	r = o.selected
	r.Since, r.Until, err = o.period()
	if err != nil {
		return r, "", err
	}
	for _, flag := range []string{"to", "site", "node"} { // an unset variable in a script would select too much
		if f := c.Cmd.Flag(flag); f.Changed && f.Value.String() == "" {
			return r, "", cli.Usage(fmt.Errorf("--%s is empty", flag))
		}
	}
	for _, pattern := range o.patterns {
		if pattern == "" {
			return r, "", cli.Usage(errors.New("--match is empty"))
		}
		if err := spool.CheckNoList(pattern); err != nil {
			return r, "", cli.Usage(err)
		}
	}
	r.Match = strings.Join(o.patterns, "\n")
	r.Spool = *o.outbox
	if o.all || (r.Unfinished && r.Since.IsZero()) {
		r.Since = time.Unix(0, 0).UTC() // a node needs a time
	}
	if r.Since.IsZero() {
		return r, "", cli.Usage(errors.New("--since is missing; give a date such as 2026-07-01 or an age such as 7d, or use --all"))
	}
	if r.To != "" {
		to, err := lookup.FindCollector(ctx, c.Node, r.To)
		if err != nil {
			return r, "", err
		}
		recipient = cmp.Or(httpapi.ShortName(to.CollectorName), r.To)
		if to.Cluster != "" {
			r.To = to.Queue()
		}
	}
	if err := r.Check(); err != nil {
		return r, "", cli.Usage(err)
	}
	return r, recipient, nil
}

func describeResend(recipient string, found httpapi.Resent, from string) string {
	to := "to the inboxes that the rules choose"
	if recipient != "" {
		to = "to inbox " + console.Printable(recipient)
	}
	files := console.Count(found.Files-found.Unarchived, "archived file", "archived files")
	if found.Copied > 0 {
		files = console.Count(found.Files-found.Unarchived, "file", "files")
	}
	if found.Unarchived > 0 {
		files += " and " + console.Count(found.Unarchived, "file", "files") + " that other inboxes have yet to receive"
	}
	return fmt.Sprintf("resend %s (%s)%s %s, starting with %s", files,
		console.Bytes(found.Bytes), from, to, console.Printable(strings.Join(found.Sample, ", ")))
}

func printResendProblems(w io.Writer, r httpapi.Resend, found httpapi.Resent) {
	for _, problem := range found.Problems {
		fmt.Fprintln(w, console.Printable(problem))
	}
	if found.Skipped > 0 {
		remedy := "use --to and --ignore-rules to include them"
		if r.To != "" {
			remedy = "add --ignore-rules to include them"
		}
		fmt.Fprintf(w, "the rules exclude %s; %s\n", console.Count(found.Skipped, "matching file", "matching files"), remedy)
	}
	if found.Approximate > 0 {
		fmt.Fprintf(w, "warning: the order is approximate for %s without a recorded position; version 0.4.0 and earlier recorded none\n",
			console.Count(found.Approximate, "file", "files"))
	}
	if found.Ordered {
		fmt.Fprintln(w, "note: the outbox is ordered, and the resent files arrive after any newer files that are already queued or delivered")
	}
	if found.Shortened > 0 {
		fmt.Fprintf(w, "the archive may have shortened the names of %s, and the full names are unknown\n", console.Count(found.Shortened, "file", "files"))
	}
}

func confirmResend(ctx context.Context, c *cli.Call, what string) error {
	answer, err := cli.Ask(ctx, c, "This will "+what+".\nContinue? [y/N] ")
	switch {
	case errors.Is(err, cli.ErrNoAnswer):
		return cli.Usage(fmt.Errorf("this would %s; add --yes to confirm", what))
	case err == nil && !strings.EqualFold(answer, "y") && !strings.EqualFold(answer, "yes"):
		return errors.New("not confirmed; nothing was sent")
	}
	return err
}
