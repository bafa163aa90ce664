package membercmd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup/restore"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
)

// NewSnapshot returns the command snapshot.
func NewSnapshot() *cobra.Command {
	return cli.ParentCommand(&cobra.Command{
		Use:   "snapshot",
		Short: "Save, restore or inspect the network's state",
		Long: `Save, restore or inspect a snapshot of the network's clusters, inboxes, nodes and
token records. A snapshot contains no files, and gives no access.`,
	}, newSnapshotSave(), newSnapshotRestore(), newSnapshotInspect())
}

func newSnapshotSave() *cobra.Command {
	return cli.NodeCommand(&cobra.Command{
		Use:   "save FILE|-",
		Short: "Save the network's state to a file",
		Long: `Save a snapshot of the network's current state to FILE, or to standard output if
FILE is -. To prepare for the loss of a member, use 'bucket-relay backup save'.`,
		Example: `  sudo bucket-relay snapshot save network.snap
  sudo bucket-relay snapshot save - | gzip > network.snap.gz`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.AnyFiles,
	}, func(ctx context.Context, c *cli.Call) error {
		var snap bytes.Buffer
		if err := c.Node.SaveSnapshot(ctx, &snap); err != nil {
			return err
		}
		info, err := offline.InspectSnapshot(bytes.NewReader(snap.Bytes()))
		if err != nil {
			return fmt.Errorf("%s returned an incomplete or invalid snapshot, so nothing was written: %w", c.Node.Addr(), err)
		}
		if c.Args[0] == restore.StandardStream {
			_, err := snap.WriteTo(console.Raw(c.Stdout))
			return err
		}
		size := int64(snap.Len())
		err = datadir.SaveFile(c.Args[0], func(w io.Writer) error {
			_, err := snap.WriteTo(w)
			return err
		})
		if err != nil {
			return fmt.Errorf("save snapshot: %w", err)
		}
		return c.Done("saved", c.Args[0], "%s saved, "+console.Bytes(size)+": "+contents(info))
	})
}

func newSnapshotRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE|-",
		Short: "Restore the network's state from a snapshot",
		Long: `Replace the network's clusters, inboxes and nodes from a snapshot. The
inboxes that are registered now are kept, because files may be queued for them.

To replace the only member of a network, use
'bucket-relay sites adopt --snapshot FILE' instead.`,
		Example: `  sudo bucket-relay snapshot inspect network.snap
  sudo bucket-relay snapshot restore network.snap`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.AnyFiles,
	}
	force := cmd.Flags().Bool("force", false, "accept a snapshot of another network")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		snap, info, err := readSnapshot(c)
		if err != nil {
			return err
		}
		if err := restore.Snapshot(ctx, c.Node, snap, *force); err != nil {
			return err
		}
		return c.Done("restored", c.Args[0], "%s restored: "+contents(info))
	})
}

func newSnapshotInspect() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inspect FILE|-",
		Short: "Show the contents of a snapshot",
		Long:  `Verify a snapshot's checksum and show its contents. No running node is required.`,
		Example: `  sudo bucket-relay snapshot inspect network.snap
  gunzip -c network.snap.gz | bucket-relay snapshot inspect - --json`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.AnyFiles,
	}
	wide := cli.WideFlag(cmd)
	return cli.LocalCommand(cmd, func(_ context.Context, c *cli.Call) error {
		_, info, err := readSnapshot(c)
		return cli.Show(c, info, err, func(w io.Writer, info offline.SnapshotInfo) { printSnapshot(w, info, *wide) })
	})
}

// readSnapshot reads and verifies the snapshot named by the command's argument.
func readSnapshot(c *cli.Call) ([]byte, offline.SnapshotInfo, error) {
	return restore.ReadSnapshot(c, c.Args[0])
}

// contents summarizes a snapshot in one line.
func contents(s offline.SnapshotInfo) string {
	collectors := 0
	for _, c := range s.Clusters {
		collectors += len(c.Collectors)
	}
	return fmt.Sprintf("network %s at revision %d, %s, %s, %s, %s", console.Printable(s.NetworkID), s.Index,
		console.Count(len(s.Clusters), "cluster", "clusters"), console.Count(collectors, "inbox", "inboxes"),
		console.Count(len(s.Nodes), "node", "nodes"), console.Count(len(s.Tokens), "token", "tokens"))
}

func printSnapshot(w io.Writer, s offline.SnapshotInfo, wide bool) {
	fmt.Fprintln(w, contents(s))
	nodes := console.NewTable("NODE", "HTTP", "NODE ID")
	slices.SortFunc(s.Nodes, func(a, b offline.SnapshotNode) int { return httpapi.CompareNames(a.Name, b.Name) })
	for _, n := range s.Nodes {
		nodes.Add(n.Name, n.HTTP, n.NodeID)
	}
	clusters := console.NewTable("CLUSTER", "MODE", "KEY", "FAILOVER")
	collectors := console.NewTable("INBOX", "CLUSTER", "ADDRESS", "NODE", "STATE")
	for _, c := range s.Clusters {
		clusters.Add(c.Name, c.Mode, c.Key, view.Failover(c.FailoverAfter))
		slices.SortFunc(c.Collectors, func(a, b offline.SnapshotCollector) int {
			return httpapi.CompareNames(cmp.Or(a.Name, a.ID), cmp.Or(b.Name, b.ID))
		})
		for _, m := range c.Collectors {
			state := m.State
			if m.External {
				state += view.Host(m.Node)
			}
			if m.Tunnel {
				m.Address = "tunnel"
			}
			collectors.Add(view.WithID(m.Name, m.ID, wide), c.Name, m.Address, cmp.Or(m.NodeName, m.Node), state)
		}
	}
	tokens := console.NewTable("TOKEN", "SCOPES", "ENDS", "STATE")
	for _, t := range s.Tokens {
		tokens.Add(t.ID, strings.Join(t.Scopes, " "), t.Expires.Local().Format(view.ExpiryLayout), view.TokenState(t.Expires, t.Revoked))
	}
	for _, t := range []*console.Table{nodes, clusters, collectors, tokens} {
		if !t.Empty() {
			fmt.Fprintln(w)
			t.Print(w)
		}
	}
}
