package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// NodeNames maps node ids to names. The map is empty if the node cannot list members, as in a static
// network. Callers then show the ids.
func NodeNames(ctx context.Context, c *httpapi.Client) map[string]string {
	members, _ := c.Members(ctx)
	return NamesOfMembers(members)
}

// NamesOfMembers maps the node ids of members and sites to their names.
func NamesOfMembers(members httpapi.Members) map[string]string {
	names := map[string]string{}
	for _, s := range members.Sites {
		names[s.NodeID] = s.Name
	}
	for _, m := range members.Members {
		names[m.NodeID] = m.Name
	}
	return names
}

// CollectorsOfNode returns the sorted labels, "inbox NAME", of the collectors on the node with a name or id. The labels
// are for the warning of a command that removes the node. It returns nil if there are none, or if the request fails.
func CollectorsOfNode(ctx context.Context, c *httpapi.Client, node string) (found []string) {
	nodes := NodeNames(ctx, c)
	table, _ := c.Clusters(ctx, 0, 0) // the command's own request reports a failure
	for name, cluster := range table.Clusters {
		for _, m := range cluster.Collectors {
			if m.Node != "" && (m.Node == node || strings.EqualFold(nodes[m.Node], node)) {
				found = append(found, "inbox "+httpapi.ShortName(httpapi.CollectorName(name, cmp.Or(nodes[m.Node], node))))
			}
		}
	}
	slices.SortFunc(found, httpapi.CompareNames)
	return slices.Compact(found)
}

// WithSiteHint appends the suggestion "sites SUBCOMMAND NAME" to an ErrNotFound or ErrInvalid, if the first argument
// of the command is the name of a site. Otherwise it returns err unchanged.
func WithSiteHint(ctx context.Context, c *cli.Call, err error, subcommand string) error {
	if !errors.Is(err, httpapi.ErrNotFound) && !errors.Is(err, httpapi.ErrInvalid) {
		return err
	}
	list, _ := c.Node.Sites(ctx) // after a failure, err is returned without a hint
	for _, s := range list.Sites {
		if strings.EqualFold(s.Name, c.Args[0]) {
			return fmt.Errorf("%w; for the site of that name, run %s", err, c.Suggest("sites", subcommand, s.Name))
		}
	}
	return err
}
