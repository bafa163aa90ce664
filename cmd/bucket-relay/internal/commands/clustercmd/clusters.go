package clustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// NewClusters returns the command clusters.
func NewClusters() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clusters",
		Short: "List the clusters, or change them",
		Long: `List the clusters with their modes and inboxes. A cluster is a named
destination. 'bucket-relay clusters set --help' explains the modes.`,
		Example: `  sudo bucket-relay clusters
  sudo bucket-relay clusters --json | jq '.clusters | keys'`,
		Args:        cobra.NoArgs,
		Annotations: map[string]string{cli.HasOwnAction: "yes"},
	}
	cmd.AddCommand(newClusterSet(), newClusterRemove())
	wide := cli.WideFlag(cmd)
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		table, err := c.Node.Clusters(ctx, 0, 0)
		return cli.Show(c, table, err, func(w io.Writer, table httpapi.Clusters) {
			members, _ := c.Node.Members(ctx) // without them, the table has ids
			var pools []view.WorkerPool
			if !*wide {
				_, pools = view.FoldWorkers(members.Sites)
			}
			printClusters(w, table, collectorLabels{table.CollectorNames(lookup.NamesOfMembers(members)), pools, *wide})
		})
	})
}

// collectorLabels names the collectors of a cluster.
type collectorLabels struct {
	names  httpapi.CollectorNames
	pools  []view.WorkerPool // each has one label
	isWide bool
}

func (l collectorLabels) of(name string, cluster httpapi.Cluster) (labels []string) {
	poolOf := map[string]string{} // by node id
	for _, p := range l.pools {
		for _, s := range p.Workers {
			poolOf[s.NodeID] = p.Name()
		}
	}
	workers := map[string]int{} // by pool
	for _, m := range cluster.Collectors {
		if pool, isFolded := poolOf[m.Node]; isFolded {
			workers[pool]++
			continue
		}
		labels = append(labels, view.WithID(l.names.Name(m.ID), m.ID, l.isWide))
	}
	for pool, count := range workers {
		labels = append(labels, fmt.Sprintf("%s (%d workers)", httpapi.CollectorName(name, pool), count))
	}
	slices.SortFunc(labels, httpapi.CompareNames)
	return labels
}

func printClusters(w io.Writer, table httpapi.Clusters, labels collectorLabels) {
	columns := []string{"CLUSTER", "MODE", "KEY", "INBOXES"}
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
		row := []string{name, string(cluster.Mode), cluster.Key, strings.Join(labels.of(name, cluster), ", "), view.Failover(cluster.Failover())}
		out.Add(row[:len(columns)]...)
	}
	cli.PrintOr(w, out, "there are no clusters")
}

func newClusterSet() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Create a cluster or change its settings",
		Long: `Create a cluster or change its settings. Run the command on any member. The mode
decides which inboxes receive a file:

  all   every inbox; the default for a new cluster
  one   the first inbox that can receive it; workers even out their backlogs
  key   the same inbox for all files with the same routing key; --key extracts
        the routing key from the file name

Settings that you omit keep their values. Files that are already queued for an
inbox stay with that inbox.`,
		Example: `  sudo bucket-relay clusters set images --mode one
  sudo bucket-relay clusters set orders --mode key --key '^customer-(\d+)'`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.FirstArgOnly(cli.CompleteFromNode(lookup.CompleteClusters)),
	}
	mode := cmd.Flags().String("mode", "", "how files are distributed: all, one or key")
	key := cmd.Flags().String("key", "", "for mode key: a regular expression whose first group extracts the routing key from the file name")
	failover := cmd.Flags().String("failover-after", "",
		"for modes one and key: `duration` after which a file in doubt goes to another inbox, never, or default")
	cli.CompleteFlag(cmd, "mode", cli.OneOf("all", "one", "key"))
	cli.CompleteFlag(cmd, "failover-after", cli.OneOf("never", "default"))
	cli.NoCompletion(cmd, "key")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		spec := httpapi.ClusterSpec{Key: *key}
		if !slices.Contains([]string{"all", "one", "key", ""}, *mode) {
			return cli.Usage(fmt.Errorf("--mode %q: want all, one or key", *mode))
		}
		setMode(&spec.Mode, *mode)
		if cmd.Flags().Changed("failover-after") {
			after, err := parseFailover(*failover)
			if err != nil {
				return cli.Usage(err)
			}
			spec.FailoverAfter = after
		}
		if spec == (httpapi.ClusterSpec{}) {
			return cli.Usage(errors.New("nothing to set: give --mode, --key or --failover-after"))
		}
		return setCluster(ctx, c, c.Args[0], spec)
	})
}

// setCluster applies the settings. It warns about a cluster without inboxes, because its name may be mistyped.
func setCluster(ctx context.Context, c *cli.Call, name string, spec httpapi.ClusterSpec) error {
	table, tableErr := c.Node.Clusters(ctx, 0, 0) // only the messages need the table
	if err := c.Node.SetCluster(ctx, name, spec); err != nil {
		return err
	}
	before, existed := table.Clusters[name]
	if tableErr == nil && !existed {
		before.Mode = "all"
		fmt.Fprintf(c.Stderr, "warning: cluster %s is new and has no inboxes; if the name is wrong, run %s\n", console.Printable(name), c.Suggest("clusters", "rm", name))
	} else if existed && len(before.Collectors) == 0 {
		fmt.Fprintf(c.Stderr, "warning: cluster %s has no inboxes; files for it wait in their outboxes\n", console.Printable(name))
	}
	return c.Done("cluster", name, "cluster %s: "+describeSpec(spec, cmp.Or(spec.Mode, before.Mode) == "all"))
}

// describeSpec says what the given settings of a cluster do. isModeAll refers to the cluster after the change.
func describeSpec(spec httpapi.ClusterSpec, isModeAll bool) string {
	var effects []string
	switch spec.Mode {
	case "all":
		effects = append(effects, "each file now goes to all of its inboxes")
	case "one":
		effects = append(effects, "each file now goes to one of its inboxes")
	case "key":
		effects = append(effects, "files with the same routing key now go to the same inbox")
	}
	if spec.Key != "" {
		effects = append(effects, "the pattern "+console.Printable(spec.Key)+" finds the routing key")
	}
	switch {
	case spec.FailoverAfter == "":
	case isModeAll:
		effects = append(effects, "--failover-after is saved, but has no effect in mode all")
	case spec.FailoverAfter == "never":
		effects = append(effects, "a file without a receipt waits for its inbox")
	case spec.FailoverAfter == httpapi.DefaultFailover:
		effects = append(effects, "a file without a receipt waits for its inbox, unless that inbox has the option processed or worker")
	default:
		effects = append(effects, "a file without a receipt may go to another inbox after "+view.Failover(spec.FailoverAfter))
	}
	return strings.Join(effects, "; ")
}

// parseFailover validates the value of --failover-after and returns its canonical form.
func parseFailover(text string) (string, error) {
	switch text {
	case "never":
		return text, nil
	case "default":
		return httpapi.DefaultFailover, nil
	}
	d, err := httpapi.ParseDuration(text)
	if err != nil {
		return "", fmt.Errorf("--failover-after %q: want a duration such as 30s, or never", text)
	}
	if d < time.Millisecond {
		return "", fmt.Errorf("--failover-after %s is too short: want at least 1ms", d)
	}
	return httpapi.ChosenFailover(d), nil
}

// setMode assigns text to an fsm.Mode without importing package fsm.
func setMode[M ~string](to *M, text string) { *to = M(text) }

func newClusterRemove() *cobra.Command {
	return cli.NodeCommand(&cobra.Command{
		Use:     "rm NAME",
		Aliases: []string{"remove"},
		Short:   "Remove a cluster that has no inboxes",
		Long: `Remove a cluster that has no inboxes. First close each inbox on its machine with
'bucket-relay close'. Files for the cluster then wait in their outboxes.`,
		Example:           `  sudo bucket-relay clusters rm images`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.FirstArgOnly(cli.CompleteFromNode(lookup.CompleteClusters)),
	}, func(ctx context.Context, c *cli.Call) error {
		if err := c.Node.DeleteCluster(ctx, c.Args[0]); err != nil {
			return explainInUse(ctx, c, c.Args[0], err)
		}
		return c.Done("removed", c.Args[0], "cluster %s is removed")
	})
}

// explainInUse names the inboxes that prevent the removal of a cluster, and the remedy. It leaves other errors unchanged.
func explainInUse(ctx context.Context, c *cli.Call, name string, err error) error {
	const shown = 5
	problem, ok := errors.AsType[*httpapi.Problem](err)
	if !ok || !errors.Is(err, httpapi.ErrConflict) {
		return err
	}
	known := lookup.LoadCatalog(ctx, c.Node)
	var ids []string
	for _, queue := range known.Registered {
		if cluster, id, _ := httpapi.CutQueueName(queue); cluster == name && id != "" {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return err
	}
	list := lookup.JoinCollectors(known, ids[:min(len(ids), shown)])
	if len(ids) > shown {
		list += fmt.Sprintf(" and %d more", len(ids)-shown)
	}
	problem.Detail = fmt.Sprintf("cluster %s still has %s: %s", name, console.Count(len(ids), "inbox", "inboxes"), list)
	return fmt.Errorf("%w; close each inbox on its machine with %s\nIf an inbox remains listed, remove it, as in %s",
		err, cli.Suggest("close", "DIRECTORY"), c.Suggest("collectors", "rm", known.Argument(ids[0])))
}
