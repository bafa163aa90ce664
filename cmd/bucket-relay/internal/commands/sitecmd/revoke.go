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
		Long: `Lock a site out of the network. SITE is a name, a node id, or a quoted pattern
such as 'shop-*'. The command asks before it revokes several sites.

It revokes all tokens of the site, including renewed tokens and unused
invitations. All nodes then close the site's tunnels and connections. A node
that is disconnected from the network does so when it reconnects. The command
names such members. A restore of an earlier backup loses the revocation, so save
a new backup.

A token that was created while a member ran a version before 0.5.0 is found only
if the site used it last. 'bucket-relay token ls' shows any other such token
without a site, and 'bucket-relay token revoke' revokes it.

The site keeps its name, its rights and its inboxes. The files for it wait in
the outboxes of their senders, except that the other inboxes of a cluster of
mode one or key take them over. A revocation cannot be undone. To put the site
back in service, run 'bucket-relay invite SITE --replace'. To retire it, run
'bucket-relay sites rm SITE'.

If the site has not joined yet, senders release its queues. They keep a file
that no other inbox of the cluster gets, and 'bucket-relay queue ls' shows it.`,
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
