package membercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
)

const dataDirVar = "BUCKET_RELAY_DATA_DIR"

// NewRecover returns the command recover.
func NewRecover() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover [--data-dir DIR] [--yes]",
		Short: "Recover a network that has permanently lost its quorum",
		Long: `Make a stopped member the only voter of its network. Use this command only if a
majority of the voters is permanently lost. If they may return, wait for them,
because files are still delivered without a quorum.

  1. Stop the remaining members, and run this command without --yes on each.
     Choose the member with the highest generation, then term, then index.
  2. Run the command with --yes on that member, and start it.
  3. Start the other members, and run 'bucket-relay rejoin' on each.

Outboxes and inboxes keep their files. If the network has sites, files of mode
all wait for about a minute, and then until every site that has reported is
adopted. 'bucket-relay status' names such sites.`,
		Example: `  sudo bucket-relay recover
  sudo bucket-relay recover --yes`,
	}
	var cfg offline.RecoverConfig
	cmd.Flags().StringVar(&cfg.DataDir, "data-dir", os.Getenv(dataDirVar), "the node's data directory ($"+dataDirVar+"; default: data_dir in the configuration)")
	cmd.Flags().BoolVar(&cfg.Force, "force", false, "recover even if other members respond")
	yes := cmd.Flags().Bool("yes", false, "perform the recovery instead of a dry run")
	cli.CompleteFlag(cmd, "data-dir", cli.Directories)
	return cli.LocalCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		if cfg.DataDir == "" {
			local := credentials.FindLocalNode()
			if !config.Exists(local.ConfigFile) {
				return cli.Usage(fmt.Errorf("--data-dir DIR is required, because %s does not exist", local.ConfigFile))
			}
			cfg.DataDir = local.DataDir
		}
		var err error
		cfg.DataDir, err = config.ExpandPath(cfg.DataDir, os.Getenv)
		if err != nil {
			return cli.Usage(fmt.Errorf("--data-dir: %w", err))
		}
		cfg.DryRun = !*yes
		found, err := offline.Recover(ctx, cfg)
		if found.NodeID == "" { // no raft state was read
			return err
		}
		err = errors.Join(err, cli.Show(c, found, nil, printRecovery))
		switch {
		case errors.Is(err, offline.ErrOthersAnswer):
			return fmt.Errorf("%w\nIf they and this node are a majority of the voters, no recovery is needed: start this node. Otherwise stop them first, or add --force", err)
		case err != nil:
			return err
		case !found.Done:
			return cli.Usage(fmt.Errorf("this would make %s the only voter of its network; add --yes to confirm", found.Name))
		}
		return nil
	})
}

func printRecovery(w io.Writer, r offline.Recovery) {
	fmt.Fprintf(w, "node %s (%s) of network %s\n", console.Printable(r.Name), console.Printable(r.NodeID), console.Printable(r.NetworkID))
	fmt.Fprintf(w, "last index %d, term %d, generation %d\n", r.LastIndex, r.LastTerm, r.Generation)
	var names []string
	t := console.NewTable("OTHER", "VOTER", "HTTP", "ANSWERS", "NODE ID")
	for _, s := range r.Servers {
		t.Add(s.Name, yesOrDash(s.Voter), s.HTTP, yesOrDash(s.Answers), s.NodeID)
		names = append(names, console.Printable(cmp.Or(s.Name, s.NodeID)))
	}
	if len(names) > 0 {
		t.Print(w)
	}
	if !r.Done {
		return
	}
	fmt.Fprintln(w, "this node is now the only voter; start it")
	fmt.Fprintln(w, "if the network has sites, files of mode all then wait about a minute for them, and until all are adopted")
	if len(names) > 0 {
		fmt.Fprintf(w, "then, for each of the other members (%s, and any further one that 'bucket-relay health' lists):\n", strings.Join(names, ", "))
		fmt.Fprintln(w, "  if it has its data directory, start it and run 'bucket-relay rejoin' there")
		fmt.Fprintln(w, "  if it is lost, run 'bucket-relay backup restore FILE --rejoin --start' at its address, or 'bucket-relay remove NAME' here")
	}
}
