package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// NewClose returns the command close.
func NewClose() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "close DIRECTORY... | --notify URL | --expect NAME",
		Short: "Stop using an outbox, inbox or alarm, and keep all files",
		Long: `Remove outboxes, inboxes or alarms from this machine's configuration. The command
deletes no file, and prints the settings that it removes.

An outbox keeps its undelivered files in its .relay directory, and sends them
when it is added again. Senders keep queueing files for a closed inbox, and the
command prints how to end that.`,
		Example: `  sudo bucket-relay close /srv/A
  sudo bucket-relay close ~/to-a --dry-run`,
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: cli.Directories,
	}
	f := addChangeFlags(cmd)
	var alarms alarmFlags
	cmd.Flags().StringArrayVar(&alarms.notify, "notify", nil, "remove the webhook with this `url` or position, as in notify[0]; - reads the URL; can be repeated")
	cmd.Flags().StringArrayVar(&alarms.expect, "expect", nil, "remove the expectation with this `name`; can be repeated")
	cli.NoCompletion(cmd, "notify", "expect")
	return setupCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		if len(c.Args) == 0 && alarms.isEmpty() {
			return cli.Usage(errors.New("name a directory, or give --notify or --expect"))
		}
		node, err := f.inspect(ctx)
		if err != nil {
			return err
		}
		dirs := make([]string, len(c.Args))
		for i, arg := range c.Args {
			dirs[i], err = setup.AbsolutePath(arg)
			if err != nil {
				return cli.Usage(err)
			}
			if resolved, err := setup.ResolveDir(dirs[i]); err == nil { // an unusable directory can be closed too
				dirs[i] = resolved
			}
		}
		change, err := node.Close(dirs...)
		if err != nil {
			return explainRejected(err)
		}
		if err := alarms.close(ctx, c, change); err != nil {
			return err
		}
		update, err := launch.PlanUpdate(ctx, change)
		if err != nil {
			return err
		}
		defer update.Close()
		var running httpapi.Spools
		if update.Node != nil {
			running, _ = update.Node.Spools(ctx) // without them, the command asks
		}
		out, err := f.apply(ctx, c, change, update, consequencesOfClose(change, running.Spools), nil)
		if err != nil {
			return err
		}
		out.Closed = true
		out.Next = append(out.Next, closingSteps(change, running.Spools)...)
		out.Next = append(out.Next, alarms.stepsForMembers(ctx, update.Node, change, "close")...)
		return showChanged(c, out)
	})
}

// consequencesOfClose describes the files that would stay in closed outboxes.
func consequencesOfClose(change *setup.Change, running []httpapi.Spool) (all []string) {
	for _, o := range change.Outboxes {
		kept := " They stay in the directory or in its .relay, and the node reports them until you add the outbox again or remove them."
		if !change.CanWatch(o.Path) {
			kept = " They stay in the directory or in its .relay. The service loses its access to this disk or share, so check for them yourself."
		}
		if o.IsCopied {
			kept = " They are sent when you add the directory again."
		}
		if text := describeUndelivered(o.Path, running); text != "" {
			all = append(all, text+kept)
		}
	}
	return all
}

// describeUndelivered returns a sentence about the files that wait in an outbox, or "" if there are none.
func describeUndelivered(dir string, running []httpapi.Spool) string {
	i := slices.IndexFunc(running, func(s httpapi.Spool) bool {
		if s.Copy != nil {
			s.Path = s.Copy.Path
		}
		return s.Path == dir && s.State == ""
	})
	if i < 0 {
		return dir + " is not running, and may have undelivered files."
	}
	if n := max(running[i].Queued, running[i].InFlight) + running[i].Dead + running[i].Retained.Files; n > 0 {
		return fmt.Sprintf("%s has files that are not delivered or not processed yet (%s).", dir, console.Count(n, "file", "files"))
	}
	return ""
}
