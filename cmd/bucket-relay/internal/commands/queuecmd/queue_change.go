package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// queueNameHelp explains the argument QUEUE.
const queueNameHelp = "QUEUE is a name from 'bucket-relay queue ls', or CLUSTER@NODE."

// siteQueueHelp ends the help of the commands that can change a site's queue.
const siteQueueHelp = `With --site, the site permits the change if the queue's inbox has left the table.`

func newQueueMove() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "move QUEUE [--to INBOX]",
		Short: "Move a queue's files to another inbox",
		Long: `Move the files of a queue to another inbox. Without --to, they are routed again
like new files. For an ordered queue, drain the inbox and omit --to. --to accepts
these forms, where INBOX is a node or an id:

  INBOX           an inbox of the same cluster
  CLUSTER@INBOX   an inbox of another cluster
  CLUSTER@        any inbox of that cluster

A file is duplicated if the old or the new inbox already has it. Files that are
in flight stay in the queue, so run the command again to move them.

` + queueNameHelp + `
` + siteQueueHelp,
		Example: `  sudo bucket-relay queue move files@b --dry-run
  sudo bucket-relay queue move files@b --site a --to c
  sudo bucket-relay queue move files@b --to archive@`,
	}
	q := queueChange{
		verb:        "move",
		past:        "moved",
		act:         (*httpapi.Client).MoveQueue,
		confirmed:   true,
		ifDelivered: "the destination gets such files too, flagged as possible duplicates",
	}
	cmd.Flags().StringVar(&q.to, "to", "", "destination inbox or cluster (default: route the files again)")
	cli.CompleteFlag(cmd, "to", cli.CompleteFromNode(queueTargets))
	return q.command(cmd)
}

func newQueueDrop() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drop QUEUE [--yes] | CLUSTER --cancel [--running] [--yes]",
		Short: "Discard a queue's files permanently",
		Long: `Discard the files of a queue, including the retained files, so that its inbox
never receives them. A file that no other inbox waits for is DELETED, unless it
was delivered and the outbox has an archive. 'fetch --delete' then deletes the
original on the server too. Without a terminal, the command needs --yes.

` + cancelHelp + `

` + queueNameHelp + `
` + siteQueueHelp,
		Example: `  sudo bucket-relay queue drop files@b --dry-run
  sudo bucket-relay queue drop files@b --yes
  sudo bucket-relay queue drop videos --cancel --name '*.avi' --dry-run`,
	}
	q := queueChange{
		verb:        "drop",
		past:        "dropped permanently",
		act:         (*httpapi.Client).DropQueue,
		ifDelivered: "if its inbox is lost, this outbox has the last copy of such files, and `queue move` saves them",
	}
	cmd.Flags().BoolVar(&q.confirmed, "yes", false, "do not ask for confirmation")
	q.cancelling.register(cmd)
	return q.command(cmd)
}

// queueChange is a command that applies one action to all files of a queue.
type queueChange struct {
	verb, past  string
	ifDelivered string // what the action means for retained files
	act         func(*httpapi.Client, context.Context, httpapi.QueueChange) (httpapi.QueueChanged, error)
	to          string // the value of --to
	node        string // the value of --node or --site
	confirmed   bool   // no confirmation is needed
	cancelling  cancelFlags
}

func (q *queueChange) command(cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	cmd.ValidArgsFunction = cli.FirstArgOnly(cli.CompleteFromNode(queueNames))
	outbox := outboxFlag(cmd, "outbox of the queue; required if several outboxes have this queue")
	node := nodeFlag(cmd)
	dryRun := cmd.Flags().Bool("dry-run", false, "show how many files would be affected, and change nothing")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		q.node = *node
		if q.cancelling.isSet {
			req := httpapi.Withdrawal{Cluster: c.Args[0], Spool: *outbox, Name: q.cancelling.name, DryRun: *dryRun}
			req.Running = q.cancelling.running
			return q.cancel(ctx, c, req)
		}
		if q.cancelling.running {
			return cli.Usage(errors.New("--running requires --cancel"))
		}
		if cmd.Flags().Changed("name") {
			return cli.Usage(errors.New("--name requires --cancel"))
		}
		queue, err := lookup.FindQueue(ctx, c, q.node, *outbox, c.Args[0])
		if err != nil {
			return err
		}
		return q.run(ctx, c, queue, *dryRun)
	})
}

// run counts the files and then changes them. Files that arrive after the count are not affected.
func (q *queueChange) run(ctx context.Context, c *cli.Call, queue httpapi.Queue, dryRun bool) (err error) {
	change := httpapi.QueueChange{Spool: queue.Spool, Queue: queue.Queue, DryRun: true}
	var destination string
	if c.Cmd.Flags().Changed("to") {
		change.To, destination, err = lookup.MoveTarget(ctx, c.Node, queue, q.to)
		if err != nil {
			return err
		}
	}
	ctx = httpapi.WithResolvedIDs(ctx)
	found, err := q.act(c.Node.QueuesAt(q.node), ctx, change)
	if err != nil {
		return err
	}
	what := q.describe(ctx, c, queue, found, destination)
	q.warn(c, queue, found)
	if dryRun {
		return cli.Show(c, found, nil, func(w io.Writer, found httpapi.QueueChanged) {
			fmt.Fprintf(w, "this would %s\n", what)
			if found.Left > 0 { // in a dry run, only files also queued for other collectors
				fmt.Fprintf(w, "%s would stay, because files that other inboxes also receive cannot be routed again; use --to\n", console.Count(found.Left, "file", "files"))
			}
		})
	}
	shared := found.Left
	switch {
	case found.Files == 0 && found.Left+found.AtStandIns > 0: // another message explains why no file moves
	case q.confirmed || found.Files == 0:
		fmt.Fprintf(c.Stderr, "about to %s\n", what)
	default:
		if err := confirm(ctx, c, found.Files, what); err != nil {
			return err
		}
	}
	// The user is not asked to confirm if the queue was empty. Without a confirmation, do not touch
	// files that may have arrived since.
	if q.confirmed || found.Files > 0 {
		change.DryRun = false
		change.Before = found.Time
		if found, err = q.act(c.Node.QueuesAt(q.node), ctx, change); err != nil {
			return err
		}
	}
	return q.report(c, queue, found, shared)
}

// describe completes the sentence "This will". The argument "to" names the destination, if there is one.
func (q *queueChange) describe(ctx context.Context, c *cli.Call, queue httpapi.Queue, found httpapi.QueueChanged, to string) string {
	what := fmt.Sprintf("%s %s of queue %s in outbox %s", q.verb, console.Count(found.Files, "file", "files"),
		console.Printable(httpapi.ShortName(queue.Label())), console.Printable(queue.Spool))
	if c.Cmd.Flags().Changed("site") {
		what += " of site " + console.Printable(q.node)
	} else if q.verb == "drop" || q.node != "" { // other nodes have queues of the same name
		what += " on " + lookup.QueueOwner(ctx, c.Node, q.node)
	}
	if to != "" {
		what += " to " + console.Printable(to)
	}
	if found.Files > 0 && queue.OldestS > 0 {
		what += ", the oldest " + console.Age(console.Seconds(queue.OldestS)) + " old"
	}
	return what
}

// warn prints the consequences that the dry run has found.
func (q *queueChange) warn(c *cli.Call, queue httpapi.Queue, found httpapi.QueueChanged) {
	w := c.Stderr
	if found.Delivered > 0 {
		fmt.Fprintf(w, "warning: this includes %s that the inbox has received and is not known to have processed; %s\n",
			console.Count(found.Delivered, "file", "files"), q.ifDelivered)
	}
	if found.Delivered > 0 && q.verb == "drop" {
		fmt.Fprintf(w, "warning: workers and other consumers still run the files that they have; to cancel those too, use %s instead\n",
			c.SuggestForNode("queue", "drop", queue.Cluster, "--cancel"))
	}
	if found.AtStandIns > 0 {
		fmt.Fprintf(w, "no move is needed for %s %s to %s; the queue retains such files until they are processed\n",
			console.Count(found.AtStandIns, "file that has", "files that have"), view.StandInVerb(queue.Retained),
			console.Printable(cmp.Or(queue.Retained.StandIns, "another inbox")))
	}
	if queue.Ordered && q.verb == "move" && found.Files > 0 {
		fmt.Fprintln(w, "warning: the queue is ordered; the moved files may be processed before earlier files that are still unread in the old inbox")
		if q.to != "" {
			fmt.Fprintln(w, "warning: the moved files arrive after any later files that the destination already has")
		}
	}
	if !q.confirmed && found.Files > 0 {
		fmt.Fprintf(w, "if another inbox needs these files, use %s with --to instead\n", c.SuggestForNode("queue", "move", c.Args[0]))
	}
}

// report prints the result. shared counts the files that the dry run expected to stay.
func (q *queueChange) report(c *cli.Call, queue httpapi.Queue, found httpapi.QueueChanged, shared int) error {
	err := cli.Show(c, found, nil, func(w io.Writer, done httpapi.QueueChanged) {
		fmt.Fprintf(w, "%s %s", console.Count(done.Files, "file", "files"), q.past)
		if done.Delivered > 0 {
			fmt.Fprintf(w, ", %d of them already delivered", done.Delivered)
		}
		fmt.Fprintln(w)
	})
	if found.Left > 0 {
		fmt.Fprintf(c.Stderr, "%s stayed: %s\n", console.Count(found.Left, "file", "files"), q.whyUnchanged(queue, found.Left <= shared))
	}
	return cli.FailUnless(found.Left == 0, err)
}

// whyUnchanged explains why files stayed in their queue and what to do. allShared means that the dry
// run already counted them as files that other collectors also receive.
func (q *queueChange) whyUnchanged(queue httpapi.Queue, allShared bool) string {
	switch {
	case allShared:
		return "files that other inboxes also receive cannot be routed again; use --to"
	case q.verb == "move" && q.to == "" && queue.Ordered:
		return "drain the inbox, check that the rules lead to an active inbox, and run the command again; " +
			"if the files still stay, the rules cannot route the first of them, so use --to"
	case q.verb == "move" && q.to == "":
		return "run the command again, and if they still stay, the rules cannot route them, so use --to"
	}
	return "they are in flight, or a disk operation failed; run the command again"
}

// confirm asks the user to type the number of files that will be lost. Without a terminal it returns
// an error that asks for --yes.
func confirm(ctx context.Context, c *cli.Call, files int, what string) error {
	answer, err := cli.Ask(ctx, c, "This will permanently "+what+".\nType the number of files to confirm: ")
	switch {
	case errors.Is(err, cli.ErrNoAnswer):
		return cli.Usage(fmt.Errorf("this would permanently %s; add --yes to confirm", what))
	case err == nil && answer != strconv.Itoa(files):
		return fmt.Errorf("%.20q is not %d; nothing was changed", answer, files)
	}
	return err
}

const cancelHelp = `With --cancel, the command discards this node's waiting jobs for a CLUSTER, also
at the workers. Running jobs finish, unless you add --running. A copied file is
sent again only after a 'resend' or a change. The exit code is 1 if a job that
should end remains.`

// cancelFlags are the flags with which queue drop cancels the jobs for a cluster.
type cancelFlags struct {
	isSet   bool
	name    string
	running bool
}

func (f *cancelFlags) register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.isSet, "cancel", false, "cancel the jobs for a whole cluster, also at the workers")
	cmd.Flags().StringVar(&f.name, "name", "", "with --cancel, select files whose names match this pattern, such as '*.avi', or '*/*.avi' in subdirectories")
	cmd.Flags().BoolVar(&f.running, "running", false, "with --cancel, also end the running attempts")
	cli.NoCompletion(cmd, "name")
}

// cancel runs queue drop --cancel. Unless the command is confirmed already, it first counts the files.
func (q *queueChange) cancel(ctx context.Context, c *cli.Call, req httpapi.Withdrawal) error {
	if strings.Contains(req.Cluster, "@") {
		return cli.Usage(errors.New("--cancel needs a cluster, and not a queue, because jobs move between the workers"))
	}
	if err := req.Check(); err != nil {
		return cli.Usage(err)
	}
	isDryRun := req.DryRun
	req.DryRun = isDryRun || !q.confirmed
	node := c.Node.QueuesAt(q.node)
	done, err := node.Withdraw(ctx, req)
	if err != nil {
		return err
	}
	if req.DryRun && !isDryRun && done.Files() > 0 {
		what := fmt.Sprintf("drop %s for cluster %s on %s",
			console.Count(done.Files(), "file", "files"), console.Printable(req.Cluster), lookup.QueueOwner(ctx, c.Node, q.node))
		if err := confirm(ctx, c, done.Files(), what); err != nil {
			return err
		}
		req.DryRun = false
		req.Before = done.Time
		unclaimed := done.Unclaimed
		done, err = node.Withdraw(ctx, req)
		if err != nil {
			return err
		}
		done.Unclaimed = unclaimed
	}
	err = cli.Show(c, done, nil, func(w io.Writer, done httpapi.Withdrawn) { printCancelled(w, req, done, isDryRun) })
	warnOfRemaining(c, done)
	return cli.FailUnless(done.Left == 0 || isDryRun, err)
}

func printCancelled(w io.Writer, req httpapi.Withdrawal, done httpapi.Withdrawn, isDryRun bool) {
	text := console.Count(done.Files(), "file", "files") + " dropped permanently"
	if isDryRun {
		text = "this would drop " + console.Count(done.Files(), "file", "files")
	}
	text += fmt.Sprintf(": %d unsent, %d at workers", done.Unsent, done.Waiting)
	if done.Stopped > 0 {
		text += fmt.Sprintf(", %d running", done.Stopped)
	}
	if done.Deferred > 0 {
		text += fmt.Sprintf(", %d at workers that do not respond", done.Deferred)
	}
	switch {
	case !req.Running:
		text += fmt.Sprintf("; %s running and will finish", console.Count(done.Running, "is", "are"))
	case done.Running > 0:
		text += fmt.Sprintf("; %s succeeded and will finish", console.Count(done.Running, "has", "have"))
	}
	fmt.Fprintln(w, text)
}

// warnOfRemaining names the files that stay.
func warnOfRemaining(c *cli.Call, done httpapi.Withdrawn) {
	if done.Left > 0 {
		fmt.Fprintf(c.Stderr, "warning: %s cannot be cancelled, and will be processed\n", console.Count(done.Left, "file", "files"))
	}
	for _, note := range done.Notes {
		fmt.Fprintf(c.Stderr, "warning: %s\n", console.Printable(note))
	}
	if done.Unclaimed > 0 {
		fmt.Fprintf(c.Stderr, "warning: this omits %s that the node has not accepted yet; repeat the command when %s shows no such files\n",
			console.Count(done.Unclaimed, "file", "files"), c.Suggest("spools"))
	}
	if done.Failed > 0 {
		fmt.Fprintf(c.Stderr, "this omits %s; see %s\n",
			console.Count(done.Failed, "failed file", "failed files"), c.SuggestForNode("dead", "ls"))
	}
}
