package setupcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/launch"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// NewClose returns the command close.
func NewClose() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "close DIRECTORY...",
		Short: "Stop using an outbox or inbox, and keep its files",
		Long: `Remove outboxes or inboxes from the configuration and from the service's sandbox,
and reload or restart the node. The command deletes no file and changes no
permissions. 'bucket-relay add' opens a directory again, with default settings.
The command therefore prints the settings that it removes.

An outbox keeps its undelivered files in its .relay directory, and sends them
when it is added again. If it may have such files, the command asks first.

Senders keep queueing files for a closed inbox. The command prints how to end
that.`,
		Example: `  sudo bucket-relay close /srv/A
  sudo bucket-relay close ~/to-a --dry-run`,
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: cli.Directories,
	}
	f := addChangeFlags(cmd)
	return cli.LocalCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		node, err := f.inspect(ctx)
		if err != nil {
			return err
		}
		dirs := make([]string, len(c.Args))
		for i, arg := range c.Args {
			if dirs[i], err = absolutePath(arg); err != nil {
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
		update, err := launch.PlanUpdate(ctx, change)
		if err != nil {
			return err
		}
		defer update.Close()
		var running httpapi.Spools
		if update.Node != nil {
			running, _ = update.Node.Spools(ctx) // without them, the command asks
		}
		out, err := f.apply(ctx, c, change, update, consequencesOfClose(change, running.Spools))
		if err != nil {
			return err
		}
		out.Closed, out.Next = true, append(out.Next, closingSteps(change, running.Spools)...)
		return showChanged(c, out)
	})
}

// consequencesOfClose describes the files that would stay in closed outboxes.
func consequencesOfClose(change *setup.Change, running []httpapi.Spool) (all []string) {
	const kept = " They stay in the directory or in its .relay, and nothing reports them until you add the outbox again."
	for _, o := range change.Outboxes {
		i := slices.IndexFunc(running, func(s httpapi.Spool) bool { return s.Path == o.Path && s.State == "" })
		if i < 0 {
			all = append(all, o.Path+" is not running, and may have undelivered files."+kept)
		} else if n := max(running[i].Queued, running[i].InFlight) + running[i].Dead + running[i].Retained.Files; n > 0 {
			all = append(all, fmt.Sprintf("%s has files that are not delivered or not processed yet (%s).%s", o.Path, console.Count(n, "file", "files"), kept))
		}
	}
	return all
}
