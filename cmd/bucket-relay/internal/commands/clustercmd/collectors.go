package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// NewCollectors returns the command collectors.
func NewCollectors() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "collectors",
		Short: "List the inboxes of all clusters, or remove one",
		Long: `List the network's inboxes, which the configuration calls collectors. An inbox
is named by its cluster and its node, as in 'prices on shop-4'. The states are:

  active            The inbox accepts files.
  draining          It receives no new files; see 'bucket-relay drain'.
  unreachable       The members have lost contact with its node.
  absent            It has missed three heartbeats. Its files wait.
  separate program  It is not part of a node, as with bucket-relay for Node.js.`,
		Example: `  sudo bucket-relay collectors
  sudo bucket-relay collectors --wide`,
		Args:        cobra.NoArgs,
		Annotations: map[string]string{cli.HasOwnAction: "yes"},
	}
	wide := cli.WideFlag(cmd)
	cmd.AddCommand(newCollectorsRemove())
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		table, err := c.Node.Clusters(ctx, 0, 0)
		if err != nil {
			return err
		}
		members, _ := c.Node.Members(ctx) // see NodeNames
		if c.JSON {
			return c.PrintJSON(newCollectorsReport(table, members))
		}
		printCollectors(c.Stdout, table, members, *wide)
		printSendingSites(c.Stderr, members.Sites) // standard output has one line per collector
		return nil
	})
}

// collectorsReport is the response of GET /v1/clusters plus the names of the nodes and the reports of
// the sites.
type collectorsReport struct {
	httpapi.Clusters
	Named map[string]namedCluster `json:"clusters"` // hides the embedded field
	Sites []httpapi.Site          `json:"sites,omitempty"`
}

type namedCluster struct {
	httpapi.Cluster
	Collectors []namedCollector `json:"collectors"`
}

type namedCollector struct {
	httpapi.ClusterCollector
	NodeName string `json:"node_name,omitempty"`
}

func newCollectorsReport(table httpapi.Clusters, members httpapi.Members) collectorsReport {
	report := collectorsReport{Clusters: table, Named: map[string]namedCluster{}, Sites: members.Sites}
	names := lookup.NamesOfMembers(members)
	for name, cluster := range table.Clusters {
		collectors := make([]namedCollector, len(cluster.Collectors))
		for i, m := range cluster.Collectors {
			collectors[i] = namedCollector{m, cmp.Or(names[m.Node], m.NodeName)}
		}
		report.Named[name] = namedCluster{cluster, collectors}
	}
	return report
}

// maxSendingSites limits the sites without a collector that the command collectors prints.
const maxSendingSites = 10

// printSendingSites prints the sites that have outboxes and no collector.
func printSendingSites(w io.Writer, sites []httpapi.Site) {
	isInbox := func(s httpapi.Spool) bool { return s.Kind == httpapi.KindInbox }
	sites = slices.DeleteFunc(slices.Clone(sites), func(s httpapi.Site) bool {
		return len(s.Collectors) > 0 || len(s.Spools) == 0 || slices.ContainsFunc(s.Spools, isInbox)
	})
	if len(sites) == 0 {
		return
	}
	slices.SortFunc(sites, httpapi.WorstSiteFirst)
	shown := min(len(sites), maxSendingSites)
	fmt.Fprintln(w, "\nsites that only send:")
	view.PrintSomeSites(w, sites[:shown], len(sites)-shown)
}

func printCollectors(w io.Writer, table httpapi.Clusters, members httpapi.Members, wide bool) {
	names := table.NodeNames()
	sites := map[string]httpapi.Site{}
	maps.Copy(names, lookup.NamesOfMembers(members))
	for _, s := range members.Sites {
		sites[s.NodeID] = s
	}
	collectorNames := table.CollectorNames(names)
	label := func(m httpapi.ClusterCollector) string { return cmp.Or(collectorNames.Name(m.ID), m.ID) }
	out := console.NewTable("INBOX", "CLUSTER", "ADDRESS", "NODE", "STATE")
	for _, name := range slices.SortedFunc(maps.Keys(table.Clusters), httpapi.CompareNames) {
		collectors := slices.Clone(table.Clusters[name].Collectors)
		slices.SortFunc(collectors, func(a, b httpapi.ClusterCollector) int { return httpapi.CompareNames(label(a), label(b)) })
		for _, m := range collectors {
			state := string(m.State)
			switch {
			case m.IsReservation():
				state = "invited"
			case !m.AbsentSince.IsZero():
				state += ", absent for " + console.Age(time.Since(m.AbsentSince))
			case !m.Alive:
				state += ", unreachable"
			}
			if s, isSite := sites[m.Node]; isSite {
				state += "; " + view.DescribeSite(s)
			} else if m.External {
				state += view.Host(m.Node)
			}
			out.Add(view.WithID(collectorNames.Name(m.ID), m.ID, wide), name, m.Where(), nameOr(names, m.Node), state)
		}
	}
	cli.PrintOr(w, out, "there are no inboxes")
}

func nameOr(names map[string]string, id string) string {
	if name := names[id]; name != "" {
		return name
	}
	return id
}

// NewDrain returns the command drain.
func NewDrain() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain INBOX [--undo]",
		Short: "Stop routing new files to an inbox",
		Long: `Stop routing new files to an inbox, until you run the command with --undo. Queued
files are still delivered. A worker's unread files move to the other workers.

Close the inbox when 'bucket-relay spools --all' shows no queued or unprocessed
files for it. For a worker, check only 'bucket-relay spools' on its node.

` + cli.CollectorHelp,
		Example: `  sudo bucket-relay drain files@b
  sudo bucket-relay drain files@b --undo`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.FirstArgOnly(cli.CompleteFromNode(lookup.CompleteCollectors)),
	}
	undo := cmd.Flags().Bool("undo", false, "route new files to the inbox again")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		change := c.Node.Drain
		key := "drained"
		sentence := "inbox %s is draining and receives no new files"
		if *undo {
			change = c.Node.Undrain
			key = "active"
			sentence = "inbox %s is active again"
		}
		found, err := lookup.FindCollector(ctx, c.Node, c.Args[0])
		if err != nil {
			return err
		}
		if err := change(httpapi.WithResolvedIDs(ctx), found.ID); err != nil {
			return lookup.WithCollectorHint(c, err)
		}
		return c.DoneWith(key, found.ID, found.Label(), sentence)
	})
}
