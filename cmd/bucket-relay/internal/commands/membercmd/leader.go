package membercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// transferWait limits how long a command waits to see the new leader.
const transferWait = 10 * time.Second

// NewLeader returns the command leader.
func NewLeader() *cobra.Command {
	return cli.ParentCommand(&cobra.Command{
		Use:   "leader",
		Short: "Manage the network's leader",
		Long: `Manage the network's leader, which coordinates changes to the table of inboxes.
File delivery does not depend on which node leads.`,
	}, newLeaderTransfer())
}

func newLeaderTransfer() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "transfer [--to NODE]",
		Short: "Transfer the leadership to another voter",
		Long: `Transfer the leadership to another voter, and print the new leader. You do not
need this before you stop the leader, which transfers the leadership by itself.`,
		Example: `  sudo bucket-relay leader transfer
  sudo bucket-relay leader transfer --to n2`,
	}
	to := cmd.Flags().String("to", "", "name or id of the new leader (default: any other voter)")
	cli.CompleteFlag(cmd, "to", cli.CompleteFromNode(lookup.CompleteMembers))
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		before, err := leaderOf(ctx, c.Node)
		if err != nil {
			return err
		}
		if err := c.Node.TransferLeadership(ctx, *to); err != nil {
			return err
		}
		now, err := awaitLeader(ctx, c.Node, func(m httpapi.Member) bool {
			if *to != "" {
				return strings.EqualFold(m.Name, *to) || m.NodeID == *to
			}
			return m.NodeID != before.NodeID
		})
		if err != nil {
			return err
		}
		return c.Done("leader", cmp.Or(now.Name, now.NodeID), "node %s is now the leader")
	})
}

// leaderOf returns the leader as known to the node, or the zero Member if it knows none.
func leaderOf(ctx context.Context, c *httpapi.Client) (httpapi.Member, error) {
	members, err := c.Members(ctx)
	for _, m := range members.Members {
		if m.Leader {
			return m, err
		}
	}
	return httpapi.Member{}, err
}

// awaitLeader polls the node until it reports a leader for which the function "wanted" returns
// true. The node may learn of the new leader shortly after the transfer has completed.
func awaitLeader(ctx context.Context, c *httpapi.Client, wanted func(httpapi.Member) bool) (seen httpapi.Member, err error) {
	// The timeout ends the polling. The requests use ctx, because one request on a slow link may
	// take longer than transferWait.
	limit, cancel := context.WithTimeout(ctx, transferWait)
	defer cancel()
	err = cli.PollUntil(limit, func() (bool, error) {
		now, err := leaderOf(ctx, c)
		if err == nil {
			seen = now
		}
		return err == nil && now.NodeID != "" && wanted(now), err
	})
	if errors.Is(err, context.DeadlineExceeded) {
		who := cmp.Or(seen.Name, seen.NodeID, "no node")
		return seen, fmt.Errorf("the leadership was transferred, but %s still reports %s as the leader", c.Addr(), who)
	}
	return seen, err
}
