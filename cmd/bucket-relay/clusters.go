package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newClusters() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "clusters",
		Short: "List clusters",
		Long: `List the clusters in the node's table. The mode defines how files are
distributed among a cluster's collectors:

  all   every collector receives every file
  one   each file goes to one collector
  key   files with the same routing key go to the same collector

If any cluster has failover_after: never, a FAILOVER column shows that setting
for every cluster of mode one or key. The JSON output always includes it.`,
		Example: `  bucket-relay clusters
  bucket-relay clusters --json | jq '.clusters | keys'`,
	}, func(ctx context.Context, c *call) error {
		table, err := c.node.Clusters(ctx, 0, 0)
		return show(c, table, err, printClusters)
	})
}

func printClusters(w io.Writer, table httpapi.Clusters) {
	columns := []string{"CLUSTER", "MODE", "KEY", "COLLECTORS"}
	for _, cluster := range table.Clusters {
		if cluster.Failover() == "never" { // only then, because scripts may expect COLLECTORS to come last
			columns = append(columns, "FAILOVER")
			break
		}
	}
	out := console.NewTable(columns...)
	for _, name := range slices.SortedFunc(maps.Keys(table.Clusters), httpapi.CompareNames) {
		cluster := table.Clusters[name]
		var ids []string
		for _, m := range cluster.Collectors {
			ids = append(ids, m.ID)
		}
		slices.SortFunc(ids, httpapi.CompareNames)
		row := []string{name, string(cluster.Mode), cluster.Key, strings.Join(ids, ", "), cluster.Failover()}
		out.Add(row[:len(columns)]...)
	}
	printOr(w, out, "there are no clusters")
}

func newCluster() *cobra.Command {
	return parentCommand(&cobra.Command{
		Use:   "cluster",
		Short: "Create, change or remove a cluster",
		Long: `Create, change or remove a cluster. A cluster is a named group of collectors to
which rules route files. When a collector registers for a cluster that does not
exist, the cluster is created automatically with mode all.`,
	}, newClusterSet(), newClusterRemove())
}

func newClusterSet() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set NAME --mode all|one|key",
		Short: "Create a cluster or change its settings",
		Long: `Create a cluster or change its settings. The mode defines how files are
distributed among the cluster's collectors:

  all   every collector receives every file
  one   each file goes to one collector, preferably the least busy
  key   files with the same routing key go to the same collector; --key
        extracts the routing key from the file name

A file is in doubt if its collector may have published it but sent no receipt.
After --failover-after, the file goes to another collector, flagged as a
possible duplicate. With '--failover-after never', it waits for its collector.
Nodes of older versions treat never as 7 days.

Settings that you omit keep their values. You can run the command against any
node, and the change applies to the whole network. Files that are already queued
for a collector stay with that collector.`,
		Example: `  bucket-relay cluster set images --mode one --failover-after 1m
  bucket-relay cluster set orders --mode key --key '^customer-(\d+)'`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: firstOf(knownBy(clusterNames)),
	}
	mode := cmd.Flags().String("mode", "", "how files are distributed: all, one or key")
	key := cmd.Flags().String("key", "", "for mode key: a regular expression whose first group extracts the routing key from the file name")
	failover := cmd.Flags().String("failover-after", "",
		"for modes one and key: `duration` after which a file in doubt goes to another collector, or never (default 30s)")
	completeFlag(cmd, "mode", words("all", "one", "key"))
	completeFlag(cmd, "failover-after", words("never"))
	noCompletion(cmd, "key")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		spec := httpapi.ClusterSpec{Key: *key}
		if !slices.Contains([]string{"all", "one", "key", ""}, *mode) {
			return usageError{fmt.Errorf("--mode %q: want all, one or key", *mode)}
		}
		setMode(&spec.Mode, *mode)
		if cmd.Flags().Changed("failover-after") {
			after, err := parseFailover(*failover)
			if err != nil {
				return usageError{err}
			}
			spec.FailoverAfter = after
		}
		if spec == (httpapi.ClusterSpec{}) {
			return usageError{errors.New("nothing to set: give --mode, --key or --failover-after")}
		}
		if err := c.node.SetCluster(ctx, c.args[0], spec); err != nil {
			return err
		}
		return c.done("cluster", c.args[0], "cluster %s is set")
	})
}

// parseFailover validates the value of --failover-after and returns its canonical form.
func parseFailover(text string) (string, error) {
	if text == "never" {
		return text, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return "", fmt.Errorf("--failover-after %q: want a duration such as 30s, or never", text)
	}
	if d < time.Millisecond {
		return "", fmt.Errorf("--failover-after %s is too short: want at least 1ms", d)
	}
	return d.String(), nil
}

// setMode assigns text to an fsm.Mode without importing package fsm.
func setMode[M ~string](to *M, text string) { *to = M(text) }

func newClusterRemove() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:     "rm NAME",
		Aliases: []string{"remove"},
		Short:   "Remove a cluster that has no collectors",
		Long: `Remove a cluster. The cluster must have no collectors. List them with
'bucket-relay collectors' and remove them with 'bucket-relay collectors rm'.

Files that rules still route to the cluster wait in their outboxes.`,
		Example:           `  bucket-relay cluster rm images`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: firstOf(knownBy(clusterNames)),
	}, func(ctx context.Context, c *call) error {
		if err := c.node.DeleteCluster(ctx, c.args[0]); err != nil {
			return err
		}
		return c.done("removed", c.args[0], "cluster %s is removed")
	})
}

// clusterNames returns the cluster names in the node's table, for shell completion.
func clusterNames(ctx context.Context, c *httpapi.Client) ([]string, error) {
	table, err := c.Clusters(ctx, 0, 0)
	var found []string
	for name, cluster := range table.Clusters {
		found = append(found, cobra.CompletionWithDesc(name,
			"mode "+string(cluster.Mode)+", "+console.Count(len(cluster.Collectors), "collector", "collectors")))
	}
	return found, err
}

func collectorIDs(ctx context.Context, c *httpapi.Client) ([]string, error) {
	table, err := c.Clusters(ctx, 0, 0)
	var found []string
	for name, cluster := range table.Clusters {
		for _, m := range cluster.Collectors {
			found = append(found, cobra.CompletionWithDesc(m.ID, "cluster "+name))
		}
	}
	return found, err
}

func newCollectors() *cobra.Command {
	cmd := nodeCommand(&cobra.Command{
		Use:   "collectors",
		Short: "List collectors, or remove one",
		Long: `List the collectors in the node's table, each with its cluster, the address at
which uploaders reach it, the node that runs it, and its state:

  active         The collector accepts files.
  draining       It receives no new files; see 'bucket-relay drain'.
  not in sight   Its node is unreachable. Its files wait or go to other
                 collectors.
  external       It runs outside the network's members and sends heartbeats.
  absent         It has missed three heartbeats; the time since the last one is
                 shown. Its files wait until it returns or is removed.`,
		Example: `  bucket-relay collectors
  bucket-relay collectors rm json_consumer_1`,
		Args:        cobra.NoArgs,
		Annotations: map[string]string{runsItself: "yes"},
	}, func(ctx context.Context, c *call) error {
		table, err := c.node.Clusters(ctx, 0, 0)
		return show(c, table, err, func(w io.Writer, table httpapi.Clusters) { printCollectors(w, table, nodeNames(ctx, c.node)) })
	})
	cmd.AddCommand(newCollectorsRemove())
	return cmd
}

// nodeNames maps node ids to names. The map is empty if the node cannot list members, as in a static
// network. Callers then show the ids.
func nodeNames(ctx context.Context, c *httpapi.Client) map[string]string {
	names := map[string]string{}
	members, _ := c.Members(ctx)
	for _, m := range members.Members {
		names[m.NodeID] = m.Name
	}
	return names
}

func printCollectors(w io.Writer, table httpapi.Clusters, names map[string]string) {
	out := console.NewTable("COLLECTOR", "CLUSTER", "ADDRESS", "NODE", "STATE")
	for _, name := range slices.SortedFunc(maps.Keys(table.Clusters), httpapi.CompareNames) {
		collectors := slices.Clone(table.Clusters[name].Collectors)
		slices.SortFunc(collectors, func(a, b httpapi.ClusterCollector) int { return httpapi.CompareNames(a.ID, b.ID) })
		for _, m := range collectors {
			state := string(m.State)
			switch {
			case !m.AbsentSince.IsZero():
				state += ", absent for " + console.Age(time.Since(m.AbsentSince))
			case !m.Alive:
				state += ", not in sight"
			}
			if m.External {
				state += ", external"
			}
			out.Add(m.ID, name, net.JoinHostPort(m.Address, strconv.Itoa(m.Port)), nameOr(names, m.Node), state)
		}
	}
	printOr(w, out, "there are no collectors")
}

func nameOr(names map[string]string, id string) string {
	if name := names[id]; name != "" {
		return name
	}
	return id
}

func newCollectorsRemove() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:     "rm ID",
		Aliases: []string{"remove"},
		Short:   "Remove a collector permanently",
		Long: `Remove a collector that will not return. Stop the collector first, because a
running collector registers again immediately. To take a running collector out
of service, use 'bucket-relay drain'.

The files that are queued for the collector are not lost. In a cluster of mode
one or key, they go to other collectors. In a cluster of mode all, they stay in
the collector's queue in each outbox, which 'bucket-relay queue ls' shows as
stuck. They are delivered if a collector with the same id returns. Otherwise,
redirect them with 'queue move' or discard them with 'queue drop'.

If another node is waiting to register the same id, such as a client node whose
data directory was wiped, that node gets the collector and its queued files. The
output reports this, and the JSON output has the field handed_over_to.`,
		Example:           `  bucket-relay collectors rm json_consumer_1`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: firstOf(knownBy(collectorIDs)),
	}, func(ctx context.Context, c *call) error {
		id := c.args[0]
		successor, err := removeCollector(ctx, c, id)
		switch {
		case err != nil:
			return err
		case successor == "":
			return c.done("removed", id, "collector %s is removed")
		case c.json:
			return c.printJSON(map[string]string{"removed": id, "handed_over_to": successor})
		}
		return c.done("removed", id, "collector %s passed to node "+nameOr(nodeNames(ctx, c.node), successor)+
			", which was waiting for it; do not repeat this command")
	})
}

// removeCollector removes a collector from its node. If another node has the collector
// afterwards, it returns the id of that node.
func removeCollector(ctx context.Context, c *call, id string) (successor string, err error) {
	before, err := c.node.Clusters(ctx, 0, 0)
	if err != nil {
		return "", err
	}
	cluster, owner := findCollector(before, id)
	if err := c.node.DeleteCollector(ctx, cluster, id); err != nil {
		return "", err
	}
	after, err := c.node.ClustersConsistent(ctx)
	if err != nil {
		fmt.Fprintf(c.stderr, "cannot determine whether collector %s passed to another node (%v); check 'bucket-relay collectors' before you repeat this command\n", id, err)
		return "", nil
	}
	if _, now := findCollector(after, id); now != owner {
		return now, nil
	}
	return "", nil
}

// findCollector returns the cluster and the node of a collector, or empty strings.
func findCollector(table httpapi.Clusters, id string) (cluster, node string) {
	for name, one := range table.Clusters {
		for _, m := range one.Collectors {
			if m.ID == id {
				return name, m.Node
			}
		}
	}
	return "", ""
}

func newDrain() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain COLLECTOR [--undo]",
		Short: "Stop routing new files to a collector",
		Long: `Stop routing new files to a collector. Files that are already queued for it are
still delivered. You can stop the collector when 'bucket-relay spools --all'
shows no files queued for it.

The collector stays in the state draining, even if its node restarts, until you
run the command with --undo.`,
		Example: `  bucket-relay drain json_consumer_1
  bucket-relay drain json_consumer_1 --undo`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: firstOf(knownBy(collectorIDs)),
	}
	undo := cmd.Flags().Bool("undo", false, "route new files to the collector again")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		change, key, sentence := c.node.Drain, "drained", "collector %s is draining and receives no new files"
		if *undo {
			change, key, sentence = c.node.Undrain, "active", "collector %s is active again"
		}
		if err := change(ctx, c.args[0]); err != nil {
			return err
		}
		return c.done(key, c.args[0], sentence)
	})
}
