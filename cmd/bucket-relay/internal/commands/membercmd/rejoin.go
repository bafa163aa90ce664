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
		Long: `Bring a running member back into a network that was restored or recovered without
it. Until then, the member sends no files, because its table is outdated.

The member takes the newer table, and keeps its files and its revocations. The
command lists the other changes that only this member had, so that you can
repeat them.`,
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
