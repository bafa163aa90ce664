package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newClusters() *cobra.Command {
	cmd := &cobra.Command{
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
	}
	wide := wideFlag(cmd)
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		table, err := c.node.Clusters(ctx, 0, 0)
		return show(c, table, err, func(w io.Writer, table httpapi.Clusters) {
			printClusters(w, table, table.CollectorNames(nodeNames(ctx, c.node)), *wide)
		})
	})
}

func printClusters(w io.Writer, table httpapi.Clusters, names httpapi.CollectorNames, wide bool) {
	columns := []string{"CLUSTER", "MODE", "KEY", "COLLECTORS"}
	for _, cluster := range table.Clusters {
		// Add the column only if it is needed, because scripts may expect COLLECTORS to come last.
		if cluster.Failover() == "never" {
			columns = append(columns, "FAILOVER")
			break
		}
	}
	out := console.NewTable(columns...)
	for _, name := range slices.SortedFunc(maps.Keys(table.Clusters), httpapi.CompareNames) {
		cluster := table.Clusters[name]
		var labels []string
		for _, m := range cluster.Collectors {
			labels = append(labels, withID(names.Name(m.ID), m.ID, wide))
		}
		slices.SortFunc(labels, httpapi.CompareNames)
		row := []string{name, string(cluster.Mode), cluster.Key, strings.Join(labels, ", "), cluster.Failover()}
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
		ValidArgsFunction: firstArgOnly(completeFromNode(clusterNames)),
	}
	mode := cmd.Flags().String("mode", "", "how files are distributed: all, one or key")
	key := cmd.Flags().String("key", "", "for mode key: a regular expression whose first group extracts the routing key from the file name")
	failover := cmd.Flags().String("failover-after", "",
		"for modes one and key: `duration` after which a file in doubt goes to another collector, or never (default 30s)")
	completeFlag(cmd, "mode", oneOf("all", "one", "key"))
	completeFlag(cmd, "failover-after", oneOf("never"))
	noCompletion(cmd, "key")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		spec := httpapi.ClusterSpec{Key: *key}
		if !slices.Contains([]string{"all", "one", "key", ""}, *mode) {
			return badUsage(fmt.Errorf("--mode %q: want all, one or key", *mode))
		}
		setMode(&spec.Mode, *mode)
		if cmd.Flags().Changed("failover-after") {
			after, err := parseFailover(*failover)
			if err != nil {
				return badUsage(err)
			}
			spec.FailoverAfter = after
		}
		if spec == (httpapi.ClusterSpec{}) {
			return badUsage(errors.New("nothing to set: give --mode, --key or --failover-after"))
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
		ValidArgsFunction: firstArgOnly(completeFromNode(clusterNames)),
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
