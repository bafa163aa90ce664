package membercmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// rejoinWait limits how long rejoin waits for the member to get the newer table.
const rejoinWait = time.Minute

// NewRejoin returns the command rejoin.
func NewRejoin() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rejoin",
		Short: "Make a member join the newer generation of its network",
		Long: `Each 'backup restore', 'recover' and 'sites adopt' that discards the raft log
starts a new generation of the network. A member that returns afterwards is
stuck: it serves no sites and sends no files, because its table is outdated.

Run this command on that member while it runs. The member discards its raft log
and takes the newer table. It keeps its outboxes, its inboxes and their files.
Its revocations stay in force. The command lists everything else that only the
member's table has, so that you can repeat those changes.

To continue from this member's table instead, stop all members and run
'bucket-relay recover' on this one. The other members must then rejoin.`,
		Example: `  sudo bucket-relay rejoin
  sudo bucket-relay rejoin --dry-run`,
	}
	var req httpapi.RejoinRequest
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "compare the tables, and change nothing")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		out, err := c.Node.Rejoin(ctx, req)
		if err != nil {
			return err
		}
		// The list is printed first, because the member no longer has it.
		if err := cli.Show(c, out, nil, printRejoined); err != nil || out.DryRun {
			return err
		}
		if err := awaitRejoin(ctx, c.Node); err != nil {
			return fmt.Errorf("%s does not have the newer table yet, and keeps trying; %s shows the cause", console.Printable(out.Name), c.Suggest("status"))
		}
		fmt.Fprintf(c.Stderr, "%s has rejoined the network\n", console.Printable(out.Name))
		return nil
	})
}

// awaitRejoin waits until the member has the table of its new generation.
func awaitRejoin(ctx context.Context, c *httpapi.Client) error {
	ctx, cancel := context.WithTimeout(ctx, rejoinWait)
	defer cancel()
	return cli.PollUntil(ctx, func() (bool, error) {
		status, err := c.Status(ctx)
		return err == nil && status.Ready && status.Code != spool.CodeSuperseded, nil
	})
}

func printRejoined(w io.Writer, r httpapi.Rejoined) {
	joins, drops := "joins", "now applies"
	if r.DryRun {
		joins = "would join"
		drops = "would apply"
	}
	fmt.Fprintf(w, "%s %s the generation of %s.\n", console.Printable(r.Name), joins, console.Printable(r.Member))
	list := func(heading string, lines []string) {
		if len(lines) > 0 {
			fmt.Fprintln(w, heading)
		}
		for _, line := range lines {
			fmt.Fprintf(w, "  %s\n", console.Printable(line))
		}
	}
	list("These revocations stay in force:", r.Revoked)
	list("Its own table differs in these points from the newer table, which "+drops+":", r.Dropped)
	if len(r.Dropped) == 0 {
		fmt.Fprintln(w, "No change is dropped.")
	}
}
