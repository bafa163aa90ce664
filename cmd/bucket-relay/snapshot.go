package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/datadir"
)

// standardStream is the file name that stands for standard input or output.
const standardStream = "-"

func newSnapshot() *cobra.Command {
	return parentCommand(&cobra.Command{
		Use:   "snapshot",
		Short: "Save, restore or inspect the network's state",
		Long: `Save, restore or inspect a snapshot of the network's replicated state: the
network id, clusters, collectors, nodes and token records. The token records
cannot be used to gain access. A snapshot does not contain the files in outboxes
and inboxes.`,
	}, newSnapshotSave(), newSnapshotRestore(), newSnapshotInspect())
}

func newSnapshotSave() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "save FILE|-",
		Short: "Save the network's state to a file",
		Long: `Save a snapshot of the network's current state to FILE, or to standard output if
FILE is -. You can query any node. The snapshot includes every change that was
acknowledged before the command started.

The snapshot is verified before it is written. FILE is replaced atomically and
synced to disk, so it never holds a partial snapshot.`,
		Example: `  bucket-relay snapshot save /backup/network.snap
  bucket-relay snapshot save - | gzip > network.snap.gz`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: anyFiles,
	}, func(ctx context.Context, c *call) error {
		var snap bytes.Buffer
		if err := c.node.SaveSnapshot(ctx, &snap); err != nil {
			return err
		}
		info, err := node.InspectSnapshot(bytes.NewReader(snap.Bytes()))
		if err != nil {
			return fmt.Errorf("%s returned an incomplete or invalid snapshot, so nothing was written: %w", c.node.Addr(), err)
		}
		if c.args[0] == standardStream {
			_, err := snap.WriteTo(console.Raw(c.stdout))
			return err
		}
		size := int64(snap.Len())
		err = datadir.SaveFile(c.args[0], func(w io.Writer) error {
			_, err := snap.WriteTo(w)
			return err
		})
		if err != nil {
			return fmt.Errorf("save snapshot: %w", err)
		}
		return c.done("saved", c.args[0], "%s saved, "+console.Bytes(size)+": "+contents(info))
	})
}

func newSnapshotRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE|-",
		Short: "Restore the network's state from a snapshot",
		Long: `Replace the network's clusters, collectors and nodes with the contents of a
snapshot. If FILE is -, the snapshot is read from standard input.

Collectors that are currently registered are kept, because files may be queued
for them. Use 'bucket-relay collectors rm' for collectors that will not return.

The snapshot is verified before it is sent to the node. A snapshot of another
network is rejected unless you give --force, in which case this network
continues with the other network's state. It keeps its own id, so the sites of
the other network still reject it. To replace the only member of a network, use
'bucket-relay sites adopt --snapshot FILE' instead.

The command waits up to 10 seconds for a leader, for example after a restart.`,
		Example: `  bucket-relay snapshot inspect /backup/network.snap
  bucket-relay snapshot restore /backup/network.snap`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: anyFiles,
	}
	force := cmd.Flags().Bool("force", false, "accept a snapshot of another network")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		snap, info, err := readSnapshot(c)
		if err != nil {
			return err
		}
		if err := restoreSnapshot(ctx, c.node, snap, *force); err != nil {
			return err
		}
		return c.done("restored", c.args[0], "%s restored: "+contents(info))
	})
}

// leaderWait is how long a restore waits for a network that has just been started.
const leaderWait = 10 * time.Second

// restoreSnapshot restores a snapshot, and retries while the network has no working leader. Restoring
// it twice has the same result as restoring it once.
func restoreSnapshot(ctx context.Context, to *httpapi.Client, snap []byte, force bool) error {
	deadline := time.Now().Add(leaderWait)
	return pollUntil(ctx, func() (bool, error) {
		err := to.RestoreSnapshot(ctx, bytes.NewReader(snap), force)
		transient := errors.Is(err, httpapi.ErrNoLeader) || errors.Is(err, httpapi.ErrNoQuorum) || errors.Is(err, httpapi.ErrNotInNetwork)
		if transient && time.Now().Before(deadline) {
			return false, nil
		}
		return err == nil, err
	})
}

func newSnapshotInspect() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inspect FILE|-",
		Short: "Show the contents of a snapshot",
		Long: `Verify a snapshot's checksum and show its contents: the network id, the index of
the last change, and the clusters, collectors, nodes and tokens. If FILE is -,
the snapshot is read from standard input. No running node is required.`,
		Example: `  bucket-relay snapshot inspect network.snap
  gunzip -c network.snap.gz | bucket-relay snapshot inspect - --json`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: anyFiles,
	}
	wide := wideFlag(cmd)
	return localCommand(cmd, func(_ context.Context, c *call) error {
		_, info, err := readSnapshot(c)
		return show(c, info, err, func(w io.Writer, info node.SnapshotInfo) { printSnapshot(w, info, *wide) })
	})
}

// readSnapshot reads and verifies the snapshot named by the command's argument.
func readSnapshot(c *call) ([]byte, node.SnapshotInfo, error) { return readSnapshotFile(c, c.args[0]) }

func readSnapshotFile(c *call, name string) (snap []byte, info node.SnapshotInfo, err error) {
	if name == standardStream {
		snap, err = io.ReadAll(c.stdin)
	} else {
		snap, err = os.ReadFile(name)
	}
	if err != nil {
		return nil, info, err
	}
	info, err = node.InspectSnapshot(bytes.NewReader(snap))
	if err != nil {
		return nil, info, fmt.Errorf("%s: %w", name, err)
	}
	return snap, info, nil
}

// contents summarizes a snapshot in one line.
func contents(s node.SnapshotInfo) string {
	collectors := 0
	for _, c := range s.Clusters {
		collectors += len(c.Collectors)
	}
	return fmt.Sprintf("network %s at index %d, %s, %s, %s, %s", console.Printable(s.NetworkID), s.Index,
		console.Count(len(s.Clusters), "cluster", "clusters"), console.Count(collectors, "collector", "collectors"),
		console.Count(len(s.Nodes), "node", "nodes"), console.Count(len(s.Tokens), "token", "tokens"))
}

func printSnapshot(w io.Writer, s node.SnapshotInfo, wide bool) {
	fmt.Fprintln(w, contents(s))
	nodes := console.NewTable("NODE", "HTTP", "NODE ID")
	slices.SortFunc(s.Nodes, func(a, b node.SnapshotNode) int { return httpapi.CompareNames(a.Name, b.Name) })
	for _, n := range s.Nodes {
		nodes.Add(n.Name, n.HTTP, n.NodeID)
	}
	clusters := console.NewTable("CLUSTER", "MODE", "KEY", "FAILOVER")
	collectors := console.NewTable("COLLECTOR", "CLUSTER", "ADDRESS", "NODE", "STATE")
	for _, c := range s.Clusters {
		clusters.Add(c.Name, c.Mode, c.Key, c.FailoverAfter)
		slices.SortFunc(c.Collectors, func(a, b node.SnapshotCollector) int {
			return httpapi.CompareNames(cmp.Or(a.Name, a.ID), cmp.Or(b.Name, b.ID))
		})
		for _, m := range c.Collectors {
			state := m.State
			if m.External {
				state += ", external"
			}
			if m.Tunnel {
				m.Address = "tunnel"
			}
			collectors.Add(withID(m.Name, m.ID, wide), c.Name, m.Address, cmp.Or(m.NodeName, m.Node), state)
		}
	}
	tokens := console.NewTable("TOKEN", "SCOPES", "ENDS", "STATE")
	for _, t := range s.Tokens {
		tokens.Add(t.ID, strings.Join(t.Scopes, " "), t.Expires.Local().Format(expiryLayout), tokenState(t.Expires, t.Revoked))
	}
	for _, t := range []*console.Table{nodes, clusters, collectors, tokens} {
		if !t.Empty() {
			fmt.Fprintln(w)
			t.Print(w)
		}
	}
}
