package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

const cancelHelp = `With --cancel, give a CLUSTER. The command then cancels this node's jobs for
it: the unsent files, the files of a copied directory that are not staged yet,
and the files that wait at workers or other inboxes with 'processed'. Running
jobs finish, and failed jobs stay. It needs no worker. A copied file is sent
again only after a 'resend' or a change of its content. An inbox that is off
drops its files when it returns. A consumer other than 'work' may begin some
before that. The exit code is 1 if waiting files remain.

With --running, the workers also terminate the running attempts, and publish
none of their results. A job whose command has already succeeded still finishes.
The exit code is 1 if an attempt cannot be ended, as at version 0.11.0.`

// cancelFlags are the flags with which queue drop cancels the jobs for a cluster.
type cancelFlags struct {
	isSet   bool
	name    string
	running bool
}

func (f *cancelFlags) register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.isSet, "cancel", false, "cancel the jobs for a whole cluster, also at the workers")
	cmd.Flags().BoolVar(&f.isSet, "withdraw", false, "the same as --cancel")
	_ = cmd.Flags().MarkHidden("withdraw") // accepted for scripts written for version 0.11.0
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
	if req.Running && errors.Is(err, httpapi.ErrBadBody) {
		return fmt.Errorf("%w; --running needs a node of version 0.12.0 or later", err)
	}
	if err != nil {
		return explainMissingRoute(err, "--cancel")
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
			console.Count(done.Failed, "failed file", "failed files"), c.SuggestForNode("dead", "ls", "--workers"))
	}
}
