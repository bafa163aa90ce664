package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/user"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newReload() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "reload",
		Short: "Have a node take over its changed configuration",
		Long: `Have a node read its configuration again, from the file that it was started with, and
take over what can change while it runs. It says what has changed, and what waits for
a restart, which 'bucket-relay status' repeats until then.

If an outbox or inbox cannot be opened, the command names it and exits with 1. The other
changes still apply. Correct the cause; 'bucket-relay spools' shows when it runs. A
configuration with a mistake changes nothing: every mistake is listed, and the exit code is 2.

SIGHUP does the same, and only the log tells what came of it.`,
		Example: `  bucket-relay reload
  bucket-relay reload --json | jq .restart`,
	}, func(ctx context.Context, c *call) error {
		done, err := c.node.Reload(ctx)
		if p, ok := errors.AsType[*httpapi.Problem](err); ok && len(p.Mistakes) > 0 {
			for _, m := range p.Mistakes {
				fmt.Fprintln(c.stderr, console.Printable(m))
			}
			fmt.Fprintf(c.stderr, "%s: %s; nothing was changed\n", c.cmd.CommandPath(), console.Count(len(p.Mistakes), "mistake", "mistakes"))
			return usageError{errShown}
		}
		return failUnless(len(done.Failed) == 0, show(c, done, err, printReloaded))
	})
}

func printReloaded(w io.Writer, done httpapi.Reloaded) {
	for _, what := range done.Changed {
		fmt.Fprintf(w, "changed: %s\n", console.Printable(what))
	}
	for _, what := range done.Restart {
		fmt.Fprintf(w, "needs a restart: %s\n", console.Printable(what))
	}
	for _, what := range done.Failed {
		fmt.Fprintf(w, "does not run: %s\n", console.Printable(what))
	}
	if len(done.Failed) > 0 {
		fmt.Fprintln(w, "correct the cause and reload again; no restart is needed")
	}
	if len(done.Changed)+len(done.Restart)+len(done.Failed) == 0 {
		fmt.Fprintln(w, "nothing has changed")
	}
}

func newPause() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause outbox|queue|collector NAME",
		Short: "Keep files in their queues for a while",
		Long: `Have a node send nothing from an outbox, from a queue, or to a collector. New files are
still taken from the outboxes into the queues, and go when the pause ends: after --for,
or with 'bucket-relay resume'. It outlasts a restart of the node. What is being sent ends.

Only this node pauses; to keep all nodes from sending to a collector, drain it. Files
grow older meanwhile: max_age may set them aside when they are to go on.

'bucket-relay spools' shows the names of outboxes and collectors, 'queue ls' those of
queues; a queue is paused in all outboxes that have it.`,
		Example: `  bucket-relay pause collector json_consumer_1 --for 2h --why "new disk"
  bucket-relay pause outbox gateway
  bucket-relay pause queue cluster1@json_consumer_1 --for 30m`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: firstOf(words(httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector)),
	}
	span := cmd.Flags().Duration("for", 0, "how long, such as 2h; without it until somebody resumes")
	why := cmd.Flags().String("why", "", "what for, as others are told")
	noCompletion(cmd, "for", "why")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		change := httpapi.PauseChange{Kind: c.args[0], Name: c.args[1], Why: *why, By: whoAmI()}
		if cmd.Flags().Changed("for") {
			if *span <= 0 {
				return usageError{fmt.Errorf("--for %s is no time to wait", *span)}
			}
			change.For = span.String()
		}
		p, err := c.node.Pause(ctx, change)
		return show(c, p, err, func(w io.Writer, p httpapi.Pause) {
			fmt.Fprintln(w, console.Printable(fmt.Sprintf("%s %s is %s", p.Kind, p.Name, p)))
			fmt.Fprintln(w, "new files are still taken into the queues")
		})
	})
}

func newResume() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "resume outbox|queue|collector NAME",
		Short: "End a pause",
		Long: `End a pause that 'bucket-relay pause' began: what waits in the queues goes on at once.
'bucket-relay status' lists what is paused.`,
		Example:           `  bucket-relay resume collector json_consumer_1`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: firstOf(words(httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector)),
	}, func(ctx context.Context, c *call) error {
		if err := c.node.Resume(ctx, c.args[0], c.args[1]); err != nil {
			return err
		}
		return c.done("resumed", c.args[1], c.args[0]+" %s goes on")
	})
}

// whoAmI returns the current user's name, or "" if it is unknown.
func whoAmI() string {
	u, err := user.Current()
	if err != nil {
		return ""
	}
	return u.Username
}
