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

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/config"
)

const dataDirVar = "BUCKET_RELAY_DATA_DIR"

// NewRecover returns the command recover.
func NewRecover() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover --data-dir DIR [--yes]",
		Short: "Recover a network that has permanently lost its quorum",
		Long: `Make a stopped node the only voter of its network. Use this command only if a
majority of the voters is permanently lost. If they may return, wait for them:
files are still delivered without a quorum, and only changes to the table of
collectors are blocked.

  1. Stop all remaining voters. If the only voter is lost, stop the nonvoter.
  2. Run this command on each of them without --yes. It changes nothing and
     prints the last term and index of the node's raft log.
  3. Choose the node with the highest term, and among those the highest index.
     Run the command there with --yes, and start that node. It becomes the
     leader of a one-node network.
  4. Put that node's gossip address in network.join of the other nodes, or they
     form new networks. Wipe their data directories, and start them. They join
     as new nodes. Use 'bucket-relay remove' for nodes that get no successor.

Changes to the table that the chosen node has not received are lost. Outboxes
and inboxes are not affected.

The command fails if the node is running. It also fails if other voters respond,
unless you give --force.`,
		Example: `  bucket-relay recover --data-dir /var/lib/bucket-relay
  bucket-relay recover --data-dir /var/lib/bucket-relay --yes
  bucket-relay recover --data-dir ~/.local/state/bucket-relay   # without root`,
	}
	var cfg node.RecoverConfig
	cmd.Flags().StringVar(&cfg.DataDir, "data-dir", os.Getenv(dataDirVar), "the node's data directory ($"+dataDirVar+")")
	cmd.Flags().BoolVar(&cfg.Force, "force", false, "recover even if other voters respond")
	yes := cmd.Flags().Bool("yes", false, "perform the recovery instead of a dry run")
	cli.CompleteFlag(cmd, "data-dir", cli.Directories)
	return cli.LocalCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		if cfg.DataDir == "" {
			return cli.Usage(errors.New("--data-dir DIR is required"))
		}
		var err error
		if cfg.DataDir, err = config.ExpandPath(cfg.DataDir, os.Getenv); err != nil {
			return cli.Usage(fmt.Errorf("--data-dir: %w", err))
		}
		cfg.DryRun = !*yes
		found, err := node.Recover(ctx, cfg)
		if found.NodeID == "" { // no raft state was read
			return err
		}
		err = errors.Join(err, cli.Show(c, found, nil, printRecovery))
		switch {
		case errors.Is(err, node.ErrOthersAnswer):
			return fmt.Errorf("%w\nIf these voters are a majority, no recovery is needed: start this node. Otherwise stop them first, or add --force", err)
		case err != nil:
			return err
		case !found.Done:
			return cli.Usage(fmt.Errorf("this would make %s the only voter of its network; add --yes to confirm", found.Name))
		}
		return nil
	})
}

func printRecovery(w io.Writer, r node.Recovery) {
	fmt.Fprintf(w, "node %s (%s) of network %s\n", console.Printable(r.Name), console.Printable(r.NodeID), console.Printable(r.NetworkID))
	fmt.Fprintf(w, "last index %d, term %d\n", r.LastIndex, r.LastTerm)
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
	if len(names) > 0 {
		fmt.Fprintln(w, "for a lost member with a backup, run 'bucket-relay backup restore FILE --rejoin --start' at its old address; otherwise:")
		fmt.Fprintln(w, "  put this node's gossip address in network.join of the other nodes; a wiped node without network.join forms a new network")
		fmt.Fprintf(w, "  wipe the data directories of these nodes before they start again: %s\n", strings.Join(names, ", "))
	}
}
