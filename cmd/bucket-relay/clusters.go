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
		Short: "List the clusters and how each shares its files",
		Long: `List the clusters as the node knows them. The mode says how the collectors of a
cluster share its files: all (each gets every file), one (each file goes to one
of them), key (files with the same key go to the same one). If a cluster has
failover_after: never, the column FAILOVER shows that setting for every cluster
of mode one or key. With --json it is always shown.`,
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
		Short: "Make, change or remove a cluster",
		Long: `Make, change or remove a cluster, the target of routing. The network also makes a
cluster by itself, with mode all, when the first collector registers for it.`,
	}, newClusterSet(), newClusterRemove())
}

func newClusterSet() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set NAME --mode all|one|key",
		Short: "Make a cluster, or say how its collectors share the files",
		Long: `Make a cluster, or change how its collectors share the files:

  all   each collector gets every file
  one   each file goes to one collector, the least busy first
  key   files with the same key go to the same collector; --key finds it in the name

A file is in doubt when its collector may have published it but sent no receipt. After
--failover-after another collector gets it, flagged as a possible duplicate. With
'--failover-after never' it waits for its collector. Older nodes read never as 7 days.

What you do not give stays as it is. Any node takes the change, and every node
follows it. Files that are on their way already keep the collector they have.`,
		Example: `  bucket-relay cluster set images --mode one --failover-after 1m
  bucket-relay cluster set orders --mode key --key '^customer-(\d+)'`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: firstOf(knownBy(clusterNames)),
	}
	mode := cmd.Flags().String("mode", "", "all, one or key")
	key := cmd.Flags().String("key", "", "with --mode key: a regexp on the name; its first group is the key")
	failover := cmd.Flags().String("failover-after", "",
		"modes one and key: the `duration` after which another collector gets a file in doubt, or never (default 30s)")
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
		return "", fmt.Errorf("--failover-after %q: want a time span such as 30s, or never", text)
	}
	if d < time.Millisecond {
		return "", fmt.Errorf("--failover-after %s is too short: at least 1ms", d)
	}
	return d.String(), nil
}

// setMode assigns text to an fsm.Mode without importing package fsm.
func setMode[M ~string](to *M, text string) { *to = M(text) }

func newClusterRemove() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:     "rm NAME",
		Aliases: []string{"remove"},
		Short:   "Remove a cluster without collectors",
		Long: `Remove a cluster. It must have no collectors any more: 'bucket-relay collectors'
lists them, 'bucket-relay collectors rm' removes one that does not come back.
Files that rules still send to it wait in their outboxes, with that as the reason.`,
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
		Short: "List the collectors with their addresses and states",
		Long: `List the collectors as the node knows them: the cluster each takes files for,
the address that uploaders call, the node that runs it, and its state:

  active         takes files
  draining       gets no new files ('bucket-relay drain')
  not in sight   its node does not answer; its files wait, or go to other collectors
  external       runs outside of the network and sends heartbeats to it
  absent         three heartbeats did not come, the last one came so long ago; its files
                 wait until it is back or removed ('bucket-relay collectors rm')`,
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
		Short:   "Remove a collector that does not come back",
		Long: `Remove a collector that does not come back. The files that wait for it are not lost.
In a cluster of mode one or key, other collectors take them. In one of mode all they
stay in its queue in each outbox, and 'bucket-relay queue ls' shows that queue as stuck:
if the collector returns under its id it gets them. Until then 'bucket-relay queue move'
hands them to another one, or 'queue drop' gives them up.

If another node is waiting for the id, as a wiped client node does, the collector passes
to that node with its queued files. The command says so, and --json adds handed_over_to.

A collector that still runs registers again at once: stop it first, or use
'bucket-relay drain', which gives it no new files and loses none.`,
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
		fmt.Fprintf(c.stderr, "cannot tell whether collector %s passed to another node (%v); check 'bucket-relay collectors' before you repeat this command\n", id, err)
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
		Short: "Give a collector no new files",
		Long: `Give a collector no new files. Those that wait for it already are still delivered;
when 'bucket-relay spools' shows nothing queued for it at any node, you can stop it.

It stays so, also over restarts of its node, until --undo.`,
		Example: `  bucket-relay drain json_consumer_1
  bucket-relay drain json_consumer_1 --undo`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: firstOf(knownBy(collectorIDs)),
	}
	undo := cmd.Flags().Bool("undo", false, "let it take files again")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		change, key, sentence := c.node.Drain, "drained", "collector %s gets nothing new"
		if *undo {
			change, key, sentence = c.node.Undrain, "active", "collector %s takes files again"
		}
		if err := change(ctx, c.args[0]); err != nil {
			return err
		}
		return c.done(key, c.args[0], sentence)
	})
}
