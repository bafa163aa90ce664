package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/assess"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// NewPause returns the command pause.
func NewPause() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause outbox|queue|collector NAME",
		Short: "Pause delivery from an outbox or queue, or to an inbox",
		Long: `Stop files from leaving an outbox or a queue, or from reaching an inbox.
Transfers in flight finish. New files are still queued, and are sent when the
pause ends: after the time given with --for, or on 'bucket-relay resume' on the
same node. A pause survives a restart of the node.

'pause collector' pauses an inbox. On the node that has the inbox, it stops all
senders. They show the pause with its reason. On any other node, a pause holds
back only that node's files, and the command warns if the node sends none there.
In modes one and key, the other inboxes of the cluster take the files meanwhile.

A paused inbox still accepts files from bucket-relay for Node.js, which would
lose a rejected file. Files continue to age during a pause, and become dead
letters if they exceed max_age.

'bucket-relay spools' shows the names of outboxes and inboxes, and
'bucket-relay queue ls' shows the names of queues. A queue is paused in every
outbox that has a queue of that name. The cluster alone is enough if it has only
one queue.

An inbox is given as prices@shop-4, or by its id. The name of a node alone,
such as shop-4, selects all its inboxes.`,
		Example: `  sudo bucket-relay pause collector b --for 2h --why "new disk"
  sudo bucket-relay pause outbox /srv/A
  sudo bucket-relay pause queue files@b --for 30m`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: cli.FirstArgOnly(cli.OneOf(httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector)),
	}
	span := cli.DurationFlag(cmd, "for", 0, "length of the pause, such as 2h (default: until resumed)")
	why := cmd.Flags().String("why", "", "reason for the pause, shown in the status of the node and of waiting senders")
	cli.NoCompletion(cmd, "for", "why")
	node := nodeFlag(cmd)
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		change := httpapi.PauseChange{Kind: c.Args[0], Name: c.Args[1], Why: *why, By: userdb.LoginName()}
		if cmd.Flags().Changed("for") {
			if *span <= 0 {
				return cli.Usage(fmt.Errorf("--for %s: want a positive duration", *span))
			}
			change.For = span.String()
		}
		if err := checkPauseArgs(change.Kind, change.Name); err != nil {
			return err
		}
		known := lookup.LoadCatalog(ctx, c.Node)
		paused, err := c.Node.At(*node).PauseAll(ctx, change)
		if errors.Is(err, httpapi.ErrNotFound) {
			paused, err = pauseByID(ctx, c, *node, known, change)
		}
		if err != nil {
			return err
		}
		return showPauses(ctx, c, *node, known, paused)
	})
}

func checkPauseArgs(kind, name string) error {
	if !slices.Contains([]string{httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector}, kind) {
		return fmt.Errorf("the first argument must be outbox, queue or collector, not %q", kind)
	}
	if name == "" {
		return fmt.Errorf("the name of the %s is empty", kind)
	}
	return nil
}

// pauseByID resolves the name for a node of version 0.8.0 or older, which accepts only ids.
func pauseByID(ctx context.Context, c *cli.Call, node string, known httpapi.Catalog, change httpapi.PauseChange) (httpapi.Paused, error) {
	list, _ := lookup.Queues(ctx, c.Node, node, "") // the request for the pause reports a failure
	known.CollectorNames = known.WithNamesOf(list.Queues)
	names, err := known.PauseNames(change.Kind, change.Name, lookup.NamesOfQueues(list), targetQueues(ctx, c, node))
	if err != nil {
		return httpapi.Paused{}, err
	}
	var all []httpapi.Pause
	for _, name := range names {
		change.Name = name
		p, err := c.Node.At(node).Pause(httpapi.WithResolvedIDs(ctx), change)
		if err != nil {
			return httpapi.Paused{}, err
		}
		all = append(all, p)
	}
	return httpapi.Paused{Pause: all[0], Others: all[1:]}, nil
}

// targetQueues lists the queues of the collectors that the rules can select, even if they have had no files. It returns
// nil for another node.
func targetQueues(ctx context.Context, c *cli.Call, node string) (names []string) {
	if node != "" {
		return nil
	}
	all, _ := c.Node.Spools(ctx) // the request for the pause reports a failure
	for _, s := range all.Spools {
		for _, t := range s.Targets {
			names = append(names, httpapi.QueueName(t.Cluster, t.Collector))
		}
	}
	return names
}

// showPauses prints the new pauses and their effect.
func showPauses(ctx context.Context, c *cli.Call, node string, known httpapi.Catalog, paused httpapi.Paused) error {
	warning := cmp.Or(paused.Warning, olderNodeWarning(ctx, c, node, known, paused.Pause))
	err := cli.Show(c, paused, nil, func(w io.Writer, paused httpapi.Paused) {
		for _, p := range paused.All() {
			fmt.Fprintln(w, console.Printable(fmt.Sprintf("%s %s is %s", view.PauseKind(p.Kind), pauseLabel(known, p), p)))
		}
		switch {
		case warning != "":
		case paused.Inbox:
			fmt.Fprintln(w, "all senders keep their files or use other inboxes")
		case paused.Kind == httpapi.PauseOutbox:
			fmt.Fprintln(w, "new files are still queued")
		default:
			fmt.Fprintln(w, "new files are still queued; other nodes are not affected")
		}
	})
	if warning != "" {
		fmt.Fprintf(c.Stderr, "warning: %s\n", console.Printable(warning))
	}
	return err
}

// olderNodeWarning returns the warning that a node of version 0.8.0 or older omits, or "".
func olderNodeWarning(ctx context.Context, c *cli.Call, node string, known httpapi.Catalog, p httpapi.Pause) string {
	if node == "" {
		return assess.PauseWarning(ctx, c.Node, p, pauseLabel(known, p))
	}
	hasInbox := p.Kind == httpapi.PauseCollector && strings.EqualFold(known.Node(p.Name), node)
	if hasInbox && !p.Inbox {
		return "the inbox still accepts the files of other nodes, because " + node + " runs an older version; run the command on each sending node"
	}
	return ""
}

// pauseLabel returns the name under which messages show a pause.
func pauseLabel(known httpapi.Catalog, p httpapi.Pause) string {
	return cmp.Or(httpapi.ShortName(p.CollectorName), httpapi.ShortName(p.CollectorNameIn(known.CollectorNames)), p.Name)
}

// NewResume returns the command resume.
func NewResume() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resume outbox|queue|collector NAME",
		Short: "Resume paused delivery",
		Long: `End a pause that was started with 'bucket-relay pause'. Run the command on the
node that has the pause; 'bucket-relay status' lists its pauses. The node
immediately sends its queued files. Other senders notice the end of an inbox's
pause within seconds, or within 30 seconds from outside its LAN. The name of a
node selects all its inboxes.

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
		kind, name := c.Args[0], c.Args[1]
		if err := checkPauseArgs(kind, name); err != nil {
			return err
		}
		known := lookup.LoadCatalog(ctx, c.Node)
		pauses := possiblePauses(ctx, c, *node, &known)
		ids, err := known.ResumeNames(kind, name, pauses) // for the output, because the response has no body
		if err != nil {
			return err
		}
		err = c.Node.At(*node).Resume(ctx, kind, name)
		if errors.Is(err, httpapi.ErrNotFound) && ids[0] != name {
			ids, err = resumeByID(ctx, c.Node.At(*node), kind, ids)
		}
		if errors.Is(err, httpapi.ErrNotFound) && *node == "" && kind == httpapi.PauseCollector {
			return fmt.Errorf("%w; to end a pause of another node, run the command there or add --node", err)
		}
		if err != nil {
			return err
		}
		err = showResumed(c, known, kind, ids)
		warnIfStillPaused(ctx, c, *node, kind, ids)
		return err
	})
}

// warnIfStillPaused names the first resumed queue that another pause of the node still holds.
func warnIfStillPaused(ctx context.Context, c *cli.Call, node, kind string, ids []string) {
	list, _ := lookup.Queues(ctx, c.Node, node, "") // only the warning needs them
	for _, q := range list.Queues {
		names := map[string]string{httpapi.PauseOutbox: q.Spool, httpapi.PauseQueue: q.Queue, httpapi.PauseCollector: q.Collector}
		if why := q.Condition(); why.Code == spool.CodePaused && slices.Contains(ids, names[kind]) {
			fmt.Fprintln(c.Stderr,
				console.Printable(fmt.Sprintf("warning: queue %s is still %s; %s", httpapi.ShortName(q.Label()), why.Reason, why.Remedy)))
			return
		}
	}
}

// possiblePauses returns the pauses of the node, and adds the names of their removed collectors to known. An older member
// cannot get the pauses of another node, so each queue of that node then counts as paused.
func possiblePauses(ctx context.Context, c *cli.Call, node string, known *httpapi.Catalog) (pauses []httpapi.Pause) {
	var queues []httpapi.Queue
	if status, err := c.Node.NodeStatus(ctx, node); err == nil {
		pauses = status.Pauses
		for _, p := range pauses {
			cluster, _ := httpapi.CutCollectorArgument(p.CollectorName)
			queues = append(queues, httpapi.Queue{Queue: httpapi.InCluster(cluster, p.Name), CollectorName: p.CollectorName})
		}
	} else {
		list, _ := lookup.Queues(ctx, c.Node, node, "") // the command's own request reports a failure
		queues = list.Queues
		for _, q := range queues {
			pauses = append(pauses, httpapi.Pause{Kind: httpapi.PauseQueue, Name: q.Queue},
				httpapi.Pause{Kind: httpapi.PauseCollector, Name: q.Collector})
		}
	}
	known.CollectorNames = known.WithNamesOf(queues)
	return pauses
}

// resumeByID ends pauses on a node of version 0.8.0 or older, which accepts only ids. It returns the ids that were
// paused, and ErrNotFound only if none was.
func resumeByID(ctx context.Context, node *httpapi.Client, kind string, ids []string) (resumed []string, err error) {
	for _, id := range ids {
		err = node.Resume(httpapi.WithResolvedIDs(ctx), kind, id)
		if err == nil {
			resumed = append(resumed, id)
		} else if !errors.Is(err, httpapi.ErrNotFound) {
			return nil, err
		}
	}
	if len(resumed) == 0 {
		return nil, err
	}
	return resumed, nil
}

// showResumed prints the ended pauses. The JSON output has the first id in resumed, and any further ids in others.
func showResumed(c *cli.Call, known httpapi.Catalog, kind string, ids []string) error {
	if c.JSON {
		return c.PrintJSON(struct {
			Resumed string   `json:"resumed"`
			Others  []string `json:"others,omitempty"`
		}{ids[0], ids[1:]})
	}
	for _, id := range ids {
		fmt.Fprintln(c.Stdout, console.Printable(view.PauseKind(kind)+" "+pauseLabel(known, httpapi.Pause{Kind: kind, Name: id})+" resumed"))
	}
	return nil
}
