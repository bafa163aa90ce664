package membercmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/assess"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// stopWait limits how long leave waits for the node to stop.
const stopWait = time.Minute

// NewLeave returns the command leave.
func NewLeave() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Make a node leave its network permanently",
		Long: `Make a node leave its network permanently, and stop. Disable its service too, or
it joins again as a new node with a new id.

The node's inboxes are removed from the network. First run 'bucket-relay drain'
for each, and let its consumer finish. Otherwise files can stay queued at their
senders, or be processed twice.

No file is deleted. The command fails while an outbox holds files, or a worker
has the only copy of a file. With --force, such files stay on this machine.`,
		Example: `  sudo bucket-relay leave
  sudo bucket-relay leave --addr n3 --force`,
	}
	force := cmd.Flags().Bool("force", false, "leave even if outboxes hold undelivered or retained files, or a worker has the only copy of a file")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		status, err := c.Node.Status(ctx)
		if err != nil {
			return err
		}
		// A node of a static network rejects the request anyway, with a more useful error.
		if !*force && status.Role != httpapi.RoleStatic {
			if err := assess.RequireEmptyOutboxes(ctx, c.Node, c.Suggest("spools", "--watch")); err != nil {
				return err
			}
		}
		warnings, err := c.Node.LeaveWith(ctx, *force)
		if err != nil {
			return err
		}
		for _, warning := range warnings {
			fmt.Fprintln(c.Stderr, "warning: "+console.Printable(warning))
		}
		if err := awaitStop(ctx, c.Node, status.NodeID); err != nil {
			fmt.Fprintln(c.Stderr, "the node has left its network, but its process is still running")
		}
		return c.Done("left", status.Name, "node %s has left its network")
	})
}

// awaitStop waits until the node has stopped: either nothing responds, or a supervisor has started a
// new node in its place.
func awaitStop(ctx context.Context, c *httpapi.Client, nodeID string) error {
	ctx, cancel := context.WithTimeout(ctx, stopWait)
	defer cancel()
	return cli.PollUntil(ctx, func() (bool, error) {
		status, err := c.Status(ctx)
		isReplaced := err == nil && status.NodeID != nodeID
		return errors.Is(err, httpapi.ErrNoNode) || isReplaced, nil
	})
}
