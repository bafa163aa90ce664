package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
	"github.com/bucket-relay/bucket-relay/spool"
)

// NewQueue returns the command queue.
func NewQueue() *cobra.Command {
	return cli.ParentCommand(&cobra.Command{
		Use:   "queue",
		Short: "List, move, drop or skip queued files, or cancel jobs",
		Long: `An outbox has one queue for each inbox with undelivered files. A queue has the
name of its inbox. Give it as CLUSTER@NODE, or by its node or cluster alone if
only one queue matches. On a member, --site selects a site's queues.

A queue is kept when its inbox is removed. If the inbox will not return, use
'bucket-relay queue move' or 'bucket-relay queue drop'.`,
	}, newQueueList(), newQueueMove(), newQueueDrop(), newQueueSkip(), newQueueUnpack())
}

func newQueueList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List queues and their status",
		Long: `List the queues of a node's outboxes, with their undelivered files. A waiting
queue resumes by itself. A stuck queue comes first, with a reason and a remedy.`,
		Example: `  sudo bucket-relay queue ls
  sudo bucket-relay queue ls --site a
  sudo bucket-relay queue ls --json | jq '.queues[] | select(.status == "stuck") | .queue'`,
	}
	outbox := outboxFlag(cmd, "list only the queues of this outbox")
	wide := cli.WideFlag(cmd)
	node := nodeFlag(cmd)
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		list, err := lookup.Queues(ctx, c.Node, *node, *outbox)
		return cli.Show(c, list, err, func(w io.Writer, list httpapi.QueueList) {
			switch {
			case len(list.Queues) > 0:
				printQueues(w, list, *wide)
			case *outbox != "":
				fmt.Fprintf(w, "there are no queues in an outbox named %s on %s\n", console.Printable(*outbox), lookup.QueueOwner(ctx, c.Node, *node))
			default:
				fmt.Fprintf(w, "there are no queues on %s: none of its files are waiting for an inbox\n", lookup.QueueOwner(ctx, c.Node, *node))
			}
		})
	})
}

func outboxFlag(cmd *cobra.Command, usage string) *string {
	outbox := cmd.Flags().String("outbox", "", usage)
	cli.NoCompletion(cmd, "outbox")
	return outbox
}

// nodeFlag adds --node and --site, which make a member forward the command. The result is the value of either.
func nodeFlag(cmd *cobra.Command) *string {
	node := cmd.Flags().String("node", "", "run the command for this `member`")
	cmd.Flags().StringVar(node, "site", "", "run the command for this `site`, through its tunnel")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if cmd.Flags().Changed("node") && cmd.Flags().Changed("site") {
			return cli.Usage(errors.New("give --node or --site, not both"))
		}
		return nil
	}
	cli.NoCompletion(cmd, "node")
	cli.CompleteFlag(cmd, "site", cli.CompleteFromNode(lookup.CompleteSites))
	return node
}

func printQueues(w io.Writer, list httpapi.QueueList, wide bool) {
	queues := list.Queues
	slices.SortStableFunc(queues, func(a, b httpapi.Queue) int {
		return cmp.Or(
			spool.WorstFirst(a.Condition().Status, b.Condition().Status),
			httpapi.CompareNames(a.Spool, b.Spool), httpapi.CompareNames(a.Label(), b.Label()))
	})
	t := console.NewTable("QUEUE", "OUTBOX", console.Right+"FILES", console.Right+"OLDEST", "STATE")
	for _, q := range queues {
		files := strconv.Itoa(q.Files)
		if q.AtLeast {
			files += "+"
		}
		t.Add(view.WithID(q.CollectorName, q.Queue, wide), q.Spool, files,
			view.Oldest(q.Files, q.OldestS), view.ConditionTextWithAge(q.Condition()))
		view.AddRemedy(t, q.Remedy)
		view.AddRetained(t, q.Retained)
	}
	t.Print(w)
}

// queueNames completes the names of queues.
func queueNames(ctx context.Context, c *httpapi.Client) ([]string, error) {
	list, err := c.Queues(ctx)
	var found []string
	for _, q := range list.Queues {
		found = append(found, cobra.CompletionWithDesc(q.Queue, console.Count(q.Files, "file", "files")+" of outbox "+console.Printable(q.Spool)))
	}
	return found, err
}

// queueTargets completes the destinations of 'queue move'.
func queueTargets(ctx context.Context, c *httpapi.Client) ([]string, error) {
	table, err := c.Clusters(ctx, 0, 0)
	var found []string
	for name, cluster := range table.Clusters {
		found = append(found, cobra.CompletionWithDesc(httpapi.QueueName(name, ""), "any inbox of cluster "+name))
		for _, m := range cluster.Collectors {
			found = append(found, cobra.CompletionWithDesc(httpapi.QueueName(name, m.ID), "inbox "+m.ID))
		}
	}
	return found, err
}

func newQueueUnpack() *cobra.Command {
	return cli.LocalCommand(&cobra.Command{
		Use:   "unpack DIRECTORY",
		Short: "Move queued files back into the outbox directory",
		Long: `Move the queued files of an outbox back into its directory. Stop the node first.
Do this before bucket-relay for Node.js or another tool takes over the outbox.

The next program sends the files to every inbox, even if it already has them.
The files of an ordered outbox lose their order. Dead letters stay in .relay/dead.`,
		Example:           `  sudo bucket-relay queue unpack /srv/A`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.FirstArgOnly(cli.Directories),
	}, func(ctx context.Context, c *cli.Call) error {
		done, err := offline.UnpackOutbox(ctx, c.Args[0])
		if err != nil && done == (offline.Unpacked{}) {
			return err
		}
		if err = errors.Join(err, cli.Show(c, done, nil, printUnpacked)); err != nil {
			return fmt.Errorf("%w\nThe remaining files are still queued. Run the command again", err)
		}
		return nil
	})
}

func printUnpacked(w io.Writer, u offline.Unpacked) {
	fmt.Fprintf(w, "%s back in the outbox\n", console.Count(u.Files, "file is", "files are"))
	if u.Renamed > 0 {
		fmt.Fprintf(w, "%s renamed because a newer file has the same name\n", console.Count(u.Renamed, "file was", "files were"))
	}
	if u.Again > 0 {
		fmt.Fprintf(w, "%s may be delivered to some inboxes a second time\n", console.Count(u.Again, "file", "files"))
	}
	if u.Dead > 0 {
		fmt.Fprintf(w, "%s in .relay/dead/\n", console.Count(u.Dead, "dead letter remains", "dead letters remain"))
	}
}

func newQueueSkip() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "skip QUEUE [FILE]",
		Short: "Give up on the file that blocks an ordered queue",
		Long: `Make the first file of an ordered queue a dead letter, so that the files behind
it are sent. 'bucket-relay dead retry' sends it later, out of order.

Without FILE, the first file is skipped only if it blocks the queue. With FILE,
it is skipped only if it has that name.

` + queueNameHelp,
		Example: `  sudo bucket-relay queue skip files@b --dry-run
  sudo bucket-relay queue skip files@b hello.txt`,
		Args:              cobra.RangeArgs(1, 2),
		ValidArgsFunction: cli.FirstArgOnly(cli.CompleteFromNode(queueNames)),
	}
	outbox := outboxFlag(cmd, "outbox of the queue; required if several outboxes have this queue")
	node := nodeFlag(cmd)
	dryRun := cmd.Flags().Bool("dry-run", false, "show which file would be skipped, and change nothing")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		queue, err := lookup.FindQueue(ctx, c, *node, *outbox, c.Args[0])
		if err != nil {
			return err
		}
		if !queue.Ordered {
			return fmt.Errorf("queue %s is not ordered, so no file holds back others", console.Printable(httpapi.ShortName(queue.Label())))
		}
		skip := httpapi.QueueSkip{Spool: queue.Spool, Queue: queue.Queue, DryRun: *dryRun}
		if len(c.Args) > 1 {
			skip.Name = c.Args[1]
		}
		skipped, err := c.Node.At(*node).SkipInQueue(httpapi.WithResolvedIDs(ctx), skip)
		return cli.Show(c, skipped, err, func(w io.Writer, s httpapi.QueueSkipped) { printSkipped(c, w, s, queue, *dryRun) })
	})
}

func printSkipped(c *cli.Call, w io.Writer, s httpapi.QueueSkipped, queue httpapi.Queue, dryRun bool) {
	file := fmt.Sprintf("%s in queue %s", console.Printable(s.Name), console.Printable(httpapi.ShortName(queue.Label())))
	if s.Reason != "" {
		file += "; its last error: " + console.Printable(s.Reason)
	}
	if dryRun {
		fmt.Fprintf(w, "this would skip %s\n", file)
		return
	}
	fmt.Fprintf(w, "skipped %s\nit is now a dead letter; see %s\n", file, c.SuggestForNode("dead", "ls"))
}
