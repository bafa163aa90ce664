package clustercmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// returnTime is how long the command waits for a collector to register again. The table does not say whether a
// running node still has the inbox open.
const returnTime = 2 * time.Second

func newCollectorsRemove() *cobra.Command {
	return cli.NodeCommand(&cobra.Command{
		Use:     "rm INBOX",
		Aliases: []string{"remove"},
		Short:   "Remove an inbox permanently",
		Long: `Remove an inbox that will not return. First stop its node, or close it there
with 'bucket-relay close', because an open inbox registers again at once.

Its queued and retained files are not lost. In the modes one and key, they go to
other inboxes. In mode all, they stay at their senders until you run
'bucket-relay queue move' or 'bucket-relay queue drop'.

` + cli.CollectorHelp,
		Example:           `  sudo bucket-relay collectors rm replies@a`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.FirstArgOnly(cli.CompleteFromNode(lookup.CompleteCollectors)),
	}, runCollectorsRemove)
}

func runCollectorsRemove(ctx context.Context, c *cli.Call) error {
	found, err := lookup.FindCollector(ctx, c.Node, c.Args[0])
	if err != nil {
		return err
	}
	table, err := c.Node.Clusters(ctx, 0, 0)
	if err != nil {
		return err
	}
	ctx = httpapi.WithResolvedIDs(ctx)
	id := found.ID
	label := found.Label()
	cluster, before, _ := table.FindCollector(id) // the removal reports an unknown collector
	if err := c.Node.DeleteCollector(ctx, cluster, id); err != nil {
		return lookup.WithCollectorHint(c, err)
	}
	after, err := awaitReturn(ctx, c.Node, before)
	switch {
	case err != nil:
		fmt.Fprintf(c.Stderr, "cannot determine whether inbox %s passed to another node or registered again (%v); check %s before you repeat this command\n",
			label, err, c.Suggest("collectors"))
	case after.ID != "" && after.Node != before.Node:
		return showHandover(ctx, c, label, after)
	case after.ID != "":
		return showRunning(ctx, c, label, before)
	case mayBeRunning(before):
		fmt.Fprintf(c.Stderr, "note: inbox %s will register again unless it is closed or its node is stopped\n", label)
	}
	return c.DoneWith("removed", id, label, "inbox %s is removed")
}

// awaitReturn returns the entry that has the id of a removed collector, or the zero value. It waits for an entry only
// if the collector may be running.
func awaitReturn(ctx context.Context, node *httpapi.Client, removed httpapi.ClusterCollector) (httpapi.ClusterCollector, error) {
	deadline := time.Now().Add(returnTime)
	table, err := node.ClustersConsistent(ctx)
	for err == nil {
		_, entry, isListed := table.FindCollector(removed.ID)
		left := time.Until(deadline).Truncate(time.Millisecond)
		if isListed || !mayBeRunning(removed) || left <= 0 {
			return entry, nil
		}
		table, err = node.Clusters(ctx, table.Index, left)
	}
	return httpapi.ClusterCollector{}, err
}

func mayBeRunning(c httpapi.ClusterCollector) bool { return c.Alive && c.AbsentSince.IsZero() }

// showHandover reports that another node was waiting to register the same id, and now has it.
func showHandover(ctx context.Context, c *cli.Call, label string, successor httpapi.ClusterCollector) error {
	if c.JSON {
		return c.PrintJSON(map[string]string{"removed": successor.ID, "handed_over_to": successor.Node})
	}
	return c.Done("removed", label, "inbox %s passed to node "+nameOr(lookup.NodeNames(ctx, c.Node), successor.Node)+
		", which was waiting for it; do not repeat this command")
}

// showRunning reports that a collector has registered again. It restores a drain, which the removal has ended.
func showRunning(ctx context.Context, c *cli.Call, label string, before httpapi.ClusterCollector) error {
	meanwhile := "To only stop new files, run " + c.Suggest("drain", c.Args[0])
	if before.State == "draining" {
		if err := c.Node.Drain(ctx, before.ID); err != nil {
			meanwhile = fmt.Sprintf("It is no longer draining (%v). %s", err, meanwhile)
		} else {
			meanwhile = "It is still draining"
		}
	}
	fmt.Fprintf(c.Stderr, "warning: inbox %s is running, and will register again after every removal; "+
		"first run %s on its node, or stop that node\n%s\n", label, cli.Suggest("close", "DIRECTORY"), meanwhile)
	if c.JSON {
		return c.PrintJSON(struct {
			Removed         string `json:"removed"`
			RegisteredAgain bool   `json:"registered_again"`
		}{before.ID, true})
	}
	return c.Done("removed", label, "inbox %s was removed, and has registered again")
}
