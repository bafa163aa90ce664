package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// NewPause returns the command pause.
func NewPause() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause outbox|queue|collector NAME",
		Short: "Pause delivery from an outbox or queue, or to an inbox",
		Long: `Stop files from leaving an outbox or a queue, or from reaching an inbox. The pause
survives a restart, and ends after --for or with 'bucket-relay resume'. New files
are still queued, and become dead letters if they exceed max_age.

'pause collector' pauses an inbox, such as prices@shop-4, or all inboxes of a
node. On the inbox's node, it stops all senders except bucket-relay for Node.js.
On any other node, it holds back only that node's files.

'bucket-relay spools' and 'bucket-relay queue ls' show the names.`,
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
		if err != nil {
			return err
		}
		return showPauses(c, known, paused)
	})
}

func checkPauseArgs(kind, name string) error {
	if !slices.Contains([]string{httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector}, kind) {
		return fmt.Errorf("the first argument must be outbox, queue or collector, not %q", kind)
	}
	if name == "" {
		return fmt.Errorf("the name of the %s is empty", httpapi.PauseNoun(kind))
	}
	return nil
}

// showPauses prints the new pauses and their effect.
func showPauses(c *cli.Call, known httpapi.Catalog, paused httpapi.Paused) error {
	err := cli.Show(c, paused, nil, func(w io.Writer, paused httpapi.Paused) {
		for _, p := range paused.All() {
			fmt.Fprintln(w, console.Printable(fmt.Sprintf("%s %s is %s", httpapi.PauseNoun(p.Kind), pauseLabel(known, p), p)))
		}
		switch {
		case paused.Warning != "":
		case paused.Inbox:
			fmt.Fprintln(w, "all senders keep their files or use other inboxes")
		case paused.Kind == httpapi.PauseOutbox:
			fmt.Fprintln(w, "new files are still queued")
		default:
			fmt.Fprintln(w, "new files are still queued; other nodes are not affected")
		}
	})
	if paused.Warning != "" {
		fmt.Fprintf(c.Stderr, "warning: %s\n", console.Printable(paused.Warning))
	}
	return err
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
		Long: `End a pause. Run the command on the node that has the pause, where
'bucket-relay status' lists it. 'resume collector' resumes an inbox.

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
		pauses := activePauses(ctx, c, *node, &known)
		ids, err := known.ResumeNames(kind, name, pauses) // for the output, because the response has no body
		if err != nil {
			return err
		}
		err = c.Node.At(*node).Resume(ctx, kind, name)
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

// activePauses returns the pauses of the node, and adds the names of their removed collectors to known.
func activePauses(ctx context.Context, c *cli.Call, node string, known *httpapi.Catalog) []httpapi.Pause {
	status, _ := c.Node.NodeStatus(ctx, node) // the command's own request reports a failure
	var queues []httpapi.Queue
	for _, p := range status.Pauses {
		cluster, _ := httpapi.CutCollectorArgument(p.CollectorName)
		queues = append(queues, httpapi.Queue{Queue: httpapi.InCluster(cluster, p.Name), CollectorName: p.CollectorName})
	}
	known.CollectorNames = known.WithNamesOf(queues)
	return status.Pauses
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
		fmt.Fprintln(c.Stdout, console.Printable(httpapi.PauseNoun(kind)+" "+pauseLabel(known, httpapi.Pause{Kind: kind, Name: id})+" resumed"))
	}
	return nil
}
