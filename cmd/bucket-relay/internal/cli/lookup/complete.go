package lookup

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// CompleteClusters returns the cluster names in the node's table, for shell completion.
func CompleteClusters(ctx context.Context, c *httpapi.Client) ([]string, error) {
	table, err := c.Clusters(ctx, 0, 0)
	var found []string
	for name, cluster := range table.Clusters {
		found = append(found, cobra.CompletionWithDesc(name,
			"mode "+string(cluster.Mode)+", "+console.Count(len(cluster.Collectors), "inbox", "inboxes")))
	}
	return found, err
}

// CompleteCollectors completes collectors by name and by id.
func CompleteCollectors(ctx context.Context, c *httpapi.Client) ([]string, error) {
	table, err := c.Clusters(ctx, 0, 0)
	names := table.CollectorNames(NodeNames(ctx, c))
	var found []string
	for name, cluster := range table.Clusters {
		for _, m := range cluster.Collectors {
			found = append(found, cobra.CompletionWithDesc(m.ID, "cluster "+name))
			if arg := names.Argument(m.ID); arg != m.ID {
				found = append(found, cobra.CompletionWithDesc(arg, "inbox "+m.ID))
			}
		}
	}
	return found, err
}

// CompleteMembers completes the names of members.
func CompleteMembers(ctx context.Context, c *httpapi.Client) ([]string, error) {
	members, err := c.Members(ctx)
	var found []string
	for _, m := range members.Members {
		found = append(found, cobra.CompletionWithDesc(m.Name, m.State))
	}
	return found, err
}

// CompleteSites completes the names of sites.
func CompleteSites(ctx context.Context, c *httpapi.Client) ([]string, error) {
	list, err := c.Sites(ctx)
	var found []string
	for _, s := range list.Sites {
		found = append(found, cobra.CompletionWithDesc(s.Name, s.Status))
	}
	return found, err
}
