package queuecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/assess"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// NewPause returns the command pause.
func NewPause() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause outbox|queue|collector NAME",
		Short: "Pause delivery from an outbox or queue, or to a collector",
		Long: `Stop a node from sending files from an outbox, from a queue, or to a collector.
Transfers in flight finish. New files are still queued, and are sent when the
pause ends: after the time given with --for, or on 'bucket-relay resume'. A
pause survives a restart of the node.

A pause affects only one node. To stop all nodes from routing new files to a
collector, use 'bucket-relay drain'.

Files continue to age during a pause. Files that exceed max_age may become dead
letters when the pause ends.

'bucket-relay spools' shows the names of outboxes and collectors, and
'bucket-relay queue ls' shows the names of queues. A queue is paused in every
outbox that has a queue of that name. The collector or cluster alone is enough
if it matches only one queue.

` + cli.CollectorHelp,
		Example: `  sudo bucket-relay pause collector b --for 2h --why "new disk"
  sudo bucket-relay pause outbox /srv/A
  sudo bucket-relay pause queue files@b --for 30m`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: cli.FirstArgOnly(cli.OneOf(httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector)),
	}
	span := cli.DurationFlag(cmd, "for", 0, "length of the pause, such as 2h (default: until resumed)")
	why := cmd.Flags().String("why", "", "reason for the pause, shown in the node's status")
	cli.NoCompletion(cmd, "for", "why")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		change := httpapi.PauseChange{Kind: c.Args[0], Name: c.Args[1], Why: *why, By: userdb.LoginName()}
		if cmd.Flags().Changed("for") {
			if *span <= 0 {
				return cli.Usage(fmt.Errorf("--for %s: want a positive duration", *span))
			}
			change.For = span.String()
		}
		known := lookup.LoadCollectors(ctx, c.Node)
		var err error
		if change.Name, err = pauseName(ctx, c, known, existingQueues, targetQueues); err != nil {
			return err
		}
		p, err := c.Node.Pause(ctx, change)
		if err != nil {
			return err
		}
		label := pauseLabel(known, p.Kind, p.Name)
		noEffect := assess.WhyPauseHasNoEffect(ctx, c.Node, p, label)
		err = cli.Show(c, p, nil, func(w io.Writer, p httpapi.Pause) {
			fmt.Fprintln(w, console.Printable(fmt.Sprintf("%s %s is %s", p.Kind, label, p)))
			if noEffect == "" {
				fmt.Fprintln(w, "new files are still queued")
			}
		})
		if noEffect != "" {
			fmt.Fprintf(c.Stderr, "warning: the pause stops no files, because %s; run the command on each sending node\n", console.Printable(noEffect))
		}
		return err
	})
}

// queueSource lists the full names of some queues.
type queueSource func(context.Context, *httpapi.Client) ([]string, error)

// pauseName checks the arguments of pause or resume and returns the name for the request. A queue
// may be given by its cluster, collector or node alone. pauseName expands such a name to the full name,
// using the first of the sources that lists a matching queue. Any other name stays as it is, for
// the node to check.
func pauseName(ctx context.Context, c *cli.Call, known lookup.Collectors, sources ...queueSource) (string, error) {
	kind, name := c.Args[0], c.Args[1]
	switch {
	case !slices.Contains([]string{httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector}, kind):
		return "", fmt.Errorf("the first argument must be outbox, queue or collector, not %q", kind)
	case name == "":
		return "", fmt.Errorf("the name of the %s is empty", kind)
	case kind == httpapi.PauseOutbox:
		return name, nil
	case kind == httpapi.PauseCollector:
		_, id, err := known.Find(name)
		return id, err
	}
	for _, source := range sources {
		if strings.Contains(name, "@") { // the table is enough to resolve it
			break
		}
		queues, err := source(ctx, c.Node)
		if err != nil {
			return "", err
		}
		if full, err := lookup.ExpandQueueName(known, name, queues); err != nil || full != name {
			return full, err
		}
	}
	queue, err := known.FindQueue(name, known.Queues)
	return cmp.Or(queue, name), err
}

// pauseLabel returns the name under which messages show a pause.
func pauseLabel(known lookup.Collectors, kind, name string) string {
	switch kind {
	case httpapi.PauseCollector:
		return known.Label(name)
	case httpapi.PauseQueue:
		return known.QueueLabel(name)
	}
	return name
}

// existingQueues lists the queues that 'queue ls' shows.
func existingQueues(ctx context.Context, node *httpapi.Client) (names []string, err error) {
	list, err := lookup.Queues(ctx, node, "", "")
	return lookup.NamesOfQueues(list), err
}

// targetQueues lists the queues of the collectors that the rules can select, even if they have had no files.
func targetQueues(ctx context.Context, node *httpapi.Client) (names []string, err error) {
	all, err := node.Spools(ctx)
	for _, s := range all.Spools {
		for _, t := range s.Targets {
			names = append(names, httpapi.QueueName(t.Cluster, t.Collector))
		}
	}
	return names, err
}

// pausedQueues lists the queues that have a pause of their own.
func pausedQueues(ctx context.Context, node *httpapi.Client) (names []string, err error) {
	status, err := node.Status(ctx)
	for _, p := range status.Pauses {
		if p.Kind == httpapi.PauseQueue {
			names = append(names, p.Name)
		}
	}
	return names, err
}

// withPausedCollectors adds the removed collectors whose pauses the node lists by name.
func withPausedCollectors(ctx context.Context, c *cli.Call, known lookup.Collectors) lookup.Collectors {
	if _, id, err := known.Resolve(c.Args[1], known.Queues); id != "" || err != nil || c.Args[0] == httpapi.PauseOutbox {
		return known // a registered collector takes precedence
	}
	status, _ := c.Node.Status(ctx) // the command's own request reports a failure
	var paused []httpapi.Queue
	for _, p := range status.Pauses {
		if cluster, _, named := strings.Cut(p.CollectorName, " on "); named {
			queue := httpapi.QueueName(cluster, strings.TrimPrefix(p.Name, cluster+"@"))
			paused, known.Queues = append(paused, httpapi.Queue{Queue: queue, CollectorName: p.CollectorName}), append(known.Queues, queue)
		}
	}
	known.CollectorNames = known.WithNamesOf(paused)
	return known
}

// NewResume returns the command resume.
func NewResume() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resume outbox|queue|collector NAME",
		Short: "Resume paused delivery",
		Long: `End a pause that was started with 'bucket-relay pause'. The node immediately
resumes sending the queued files. 'bucket-relay status' lists the active pauses.

After 'bucket-relay backup restore', 'resume outbox' also ends the wait for
sites. An inbox that is not listed yet then misses the outbox's files.`,
		Example: `  sudo bucket-relay resume collector b
  sudo bucket-relay resume outbox /srv/A
  sudo bucket-relay resume queue files@b`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: cli.FirstArgOnly(cli.OneOf(httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector)),
	}
	node := nodeFlag(cmd)
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		known, name, err := resumeName(ctx, c, *node)
		if err != nil {
			return err
		}
		if err := c.Node.At(*node).Resume(ctx, c.Args[0], name); err != nil {
			return err
		}
		return c.DoneWith("resumed", name, pauseLabel(known, c.Args[0], name), c.Args[0]+" %s resumed")
	})
}

// resumeName is pauseName for the command resume. A member does not forward a request for the pauses of
// another node, so the queues of that node resolve the name.
func resumeName(ctx context.Context, c *cli.Call, node string) (known lookup.Collectors, name string, err error) {
	known = lookup.LoadCollectors(ctx, c.Node)
	if node == "" {
		known = withPausedCollectors(ctx, c, known)
		name, err = pauseName(ctx, c, known, pausedQueues)
		return known, name, err
	}
	list, err := lookup.Queues(ctx, c.Node, node, "")
	if err != nil {
		return known, "", err
	}
	queues := lookup.NamesOfQueues(list)
	known.CollectorNames, known.Queues = known.WithNamesOf(list.Queues), append(known.Queues, queues...)
	name, err = pauseName(ctx, c, known, func(context.Context, *httpapi.Client) ([]string, error) { return queues, nil })
	return known, name, err
}
