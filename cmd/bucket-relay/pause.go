package main

import (
	"context"
	"fmt"
	"io"
	"os/user"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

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
		ValidArgsFunction: firstArgOnly(oneOf(httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector)),
	}
	span := cmd.Flags().Duration("for", 0, "length of the pause, such as 2h (default: until resumed)")
	why := cmd.Flags().String("why", "", "reason for the pause, shown in the node's status")
	noCompletion(cmd, "for", "why")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		change := httpapi.PauseChange{Kind: c.args[0], Name: c.args[1], Why: *why, By: currentUser()}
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
		ValidArgsFunction: firstArgOnly(oneOf(httpapi.PauseOutbox, httpapi.PauseQueue, httpapi.PauseCollector)),
	}, func(ctx context.Context, c *call) error {
		if err := c.node.Resume(ctx, c.args[0], c.args[1]); err != nil {
			return err
		}
		return c.done("resumed", c.args[1], c.args[0]+" %s resumed")
	})
}

// currentUser returns the current user's name, or "" if it is unknown.
func currentUser() string {
	u, err := user.Current()
	if err != nil {
		return ""
	}
	return u.Username
}
