package sitecmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newSitesRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke SITE...",
		Short: "Lock out a stolen or lost site",
		Long: `Lock a site out of the network, by revoking all its tokens and invitations. SITE
is a name, a node id, or a quoted pattern such as 'shop-*'. Save a new backup
afterwards, because an earlier backup lacks the revocation.

The site keeps its name, its rights and its inboxes. Its files wait at their
senders, or go to other inboxes in the modes one and key. To put the site back in
service, run 'bucket-relay invite SITE --replace'. To retire it, run
'bucket-relay sites rm SITE'.`,
		Example: `  sudo bucket-relay sites revoke '*' --dry-run
  sudo bucket-relay sites revoke a`,
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: cli.CompleteFromNode(lookup.CompleteSites),
	}
	change := addSiteChangeFlags(cmd)
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		result, err := c.Node.RevokeSites(ctx, httpapi.SiteRevocation{Sites: c.Args, DryRun: true})
		if err != nil {
			return err
		}
		if !change.dryRun {
			var names, changing []string
			for _, s := range result.Sites {
				if names = append(names, s.Name); len(s.Tokens) > 0 {
					changing = append(changing, s.Name)
				}
			}
			if err := change.confirm(ctx, c, "revoke", changing); err != nil {
				return err
			}
			if result, err = c.Node.RevokeSites(ctx, httpapi.SiteRevocation{Sites: names}); err != nil {
				return err
			}
		}
		err = cli.Show(c, result, nil, func(w io.Writer, result httpapi.RevokedSites) {
			printRevokedSites(c, w, result, func() view.WaitingFiles { return view.CountWaiting(ctx, c.Node, result.Sites) })
		})
		if !result.DryRun {
			view.WarnOfAbsentMembers(ctx, c)
		}
		return err
	})
}

func printRevokedSites(c *cli.Call, w io.Writer, result httpapi.RevokedSites, count func() view.WaitingFiles) {
	var waiting view.WaitingFiles
	for i, s := range result.Sites {
		switch tokens := view.DescribeTokens(s.Tokens); {
		case len(s.Tokens) == 0:
			fmt.Fprintf(w, "site %s is already revoked\n", s.Name)
		case result.DryRun:
			fmt.Fprintf(w, "this would revoke site %s: reject its %s, and close its tunnels\n", s.Name, tokens)
		default:
			fmt.Fprintf(w, "site %s is revoked: the network rejects its %s, and closes its tunnels\n", s.Name, tokens)
		}
		if i == 0 {
			waiting = count() // after the first line, because an unreachable member delays it
		}
		view.PrintFateOfFiles(c, w, s, waiting)
	}
	name := "SITE"
	if len(result.Sites) == 1 {
		name = result.Sites[0].Name
	}
	isForWorkers := len(result.Sites) == 1 && result.Sites[0].IsForWorkers
	if !result.DryRun && !isForWorkers {
		fmt.Fprintf(w, "to put a device in its place, run %s\n", c.Suggest("invite", name, "--replace"))
	}
}
