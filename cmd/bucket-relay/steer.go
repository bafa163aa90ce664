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
		Short: "Reload a node's configuration",
		Long: `Make a running node read its configuration file again and apply the changes. The
command lists the settings that changed and the settings that need a restart.
'bucket-relay status' also lists the latter until the node is restarted.

If the configuration is invalid, nothing changes. All errors are listed, and the
exit code is 2.

If an outbox or inbox cannot be opened, the other changes still apply, and the
exit code is 1. Correct the cause, then check with 'bucket-relay spools'.

SIGHUP also reloads the configuration, but reports the result only in the log.`,
		Example: `  bucket-relay reload
  bucket-relay reload --json | jq .restart`,
	}, func(ctx context.Context, c *call) error {
		done, err := c.node.Reload(ctx)
		if p, ok := errors.AsType[*httpapi.Problem](err); ok && len(p.Mistakes) > 0 {
			for _, m := range p.Mistakes {
				fmt.Fprintln(c.stderr, console.Printable(m))
			}
			fmt.Fprintf(c.stderr, "%s: %s; nothing was changed\n", c.cmd.CommandPath(), console.Count(len(p.Mistakes), "error", "errors"))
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
outbox that has a queue of that name.`,
		Example: `  bucket-relay pause collector json_consumer_1 --for 2h --why "new disk"
  bucket-relay pause outbox gateway
  bucket-relay pause queue cluster1@json_consumer_1 --for 30m`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: firstOf(words(httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector)),
	}
	span := cmd.Flags().Duration("for", 0, "length of the pause, such as 2h (default: until resumed)")
	why := cmd.Flags().String("why", "", "reason for the pause, shown in the node's status")
	noCompletion(cmd, "for", "why")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		change := httpapi.PauseChange{Kind: c.args[0], Name: c.args[1], Why: *why, By: whoAmI()}
		if cmd.Flags().Changed("for") {
			if *span <= 0 {
				return usageError{fmt.Errorf("--for %s: want a positive duration", *span)}
			}
			change.For = span.String()
		}
		p, err := c.node.Pause(ctx, change)
		return show(c, p, err, func(w io.Writer, p httpapi.Pause) {
			fmt.Fprintln(w, console.Printable(fmt.Sprintf("%s %s is %s", p.Kind, p.Name, p)))
			fmt.Fprintln(w, "new files are still queued")
		})
	})
}

func newResume() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "resume outbox|queue|collector NAME",
		Short: "Resume paused delivery",
		Long: `End a pause that was started with 'bucket-relay pause'. The node immediately
resumes sending the queued files. 'bucket-relay status' lists the active pauses.`,
		Example:           `  bucket-relay resume collector json_consumer_1`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: firstOf(words(httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector)),
	}, func(ctx context.Context, c *call) error {
		if err := c.node.Resume(ctx, c.args[0], c.args[1]); err != nil {
			return err
		}
		return c.done("resumed", c.args[1], c.args[0]+" %s resumed")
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
