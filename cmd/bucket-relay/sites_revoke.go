package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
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
that is disconnected from the network does so when it reconnects.

A token that was created while a member ran a version before 0.5.0 is found only
if the site used it last. 'bucket-relay token ls' shows any other such token
without a site, and 'bucket-relay token revoke' revokes it.

The site keeps its name, its rights and its collectors. The files for it wait in
the outboxes of their senders, except that the other collectors of a cluster of
mode one or key take them over. A revocation cannot be undone. To put the site
back in service, run 'bucket-relay invite SITE --replace'. To retire it, run
'bucket-relay sites rm SITE'.`,
		Example: `  bucket-relay sites revoke shop-4
  bucket-relay sites revoke 'kiosk-*' --dry-run`,
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: completeFromNode(siteNames),
	}
	change := addSiteChangeFlags(cmd)
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		result, err := c.node.RevokeSites(ctx, httpapi.SiteRevocation{Sites: c.args, DryRun: true})
		if errors.Is(err, httpapi.ErrMethod) { // it takes "revoke" for the name of a site
			return fmt.Errorf("the member at %s runs an older version that cannot revoke a site by its name; run 'bucket-relay token revoke' with the id from 'bucket-relay token ls'", c.node.Addr())
		}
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
			if result, err = c.node.RevokeSites(ctx, httpapi.SiteRevocation{Sites: names}); err != nil {
				return err
			}
		}
		return show(c, result, nil, func(w io.Writer, result httpapi.RevokedSites) {
			printRevokedSites(w, result, func() waitingFiles { return countWaiting(ctx, c.node, result.Sites) })
		})
	})
}

func printRevokedSites(w io.Writer, result httpapi.RevokedSites, count func() waitingFiles) {
	var waiting waitingFiles
	for i, s := range result.Sites {
		switch tokens := describeTokens(s.Tokens); {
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
		printFateOfFiles(w, s, waiting)
	}
	name := "SITE"
	if len(result.Sites) == 1 {
		name = result.Sites[0].Name
	}
	if !result.DryRun {
		fmt.Fprintf(w, "to put a device in its place, run 'bucket-relay invite %s --replace'\n", name)
	}
}

func describeTokens(ids []string) string {
	if len(ids) == 1 {
		return "token " + ids[0]
	}
	return "tokens " + strings.Join(ids, ", ")
}

// printFateOfFiles says what happens to the files for and from a revoked device.
func printFateOfFiles(w io.Writer, s httpapi.RevokedSite, waiting waitingFiles) {
	for _, inbox := range s.Inboxes {
		fate := "new files wait at their senders until a new device takes over"
		if inbox.FailsOver {
			fate = "the cluster's other collectors take over its files, except those of ordered outboxes"
		}
		fmt.Fprintf(w, "  %s on %s: %s%s\n", inbox.Cluster, s.Name, waiting.describe(inbox.Collector), fate)
	}
	if len(s.Inboxes) == 0 {
		fmt.Fprintf(w, "  %s has no inbox, so no new files wait for it; 'bucket-relay queue ls' lists any files for a former inbox\n", s.Name)
	}
	if s.Backlog > 0 {
		fmt.Fprintf(w, "  the device cannot send the %s that its last report listed in its outboxes\n", console.Count(s.Backlog, "file", "files"))
	}
	if s.Retained > 0 {
		fmt.Fprintf(w, "  the device had the second copy of %s delivered and not processed\n", console.Count(s.Retained, "file that is", "files that are"))
	}
}

// waitingFiles has the files that members have queued or retain, by collector id. It is nil if they are unknown.
type waitingFiles map[string]struct{ queued, retained int }

// countTimeout limits the count, which only illustrates a change that is already made.
const countTimeout = 5 * time.Second

func countWaiting(ctx context.Context, node *httpapi.Client, sites []httpapi.RevokedSite) waitingFiles {
	if !slices.ContainsFunc(sites, func(s httpapi.RevokedSite) bool { return len(s.Inboxes) > 0 }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	all, err := node.SpoolsOfAll(ctx)
	if err != nil {
		return nil
	}
	waiting := waitingFiles{}
	for _, n := range all.Nodes {
		for _, s := range n.Spools {
			for _, target := range s.Targets {
				sum := waiting[target.Collector]
				sum.queued, sum.retained = sum.queued+target.Queued, sum.retained+target.Retained.Files
				waiting[target.Collector] = sum
			}
		}
	}
	return waiting
}

// describe returns the start of a sentence about a collector's files. It omits a count of zero, because sites
// and unreachable members may have files that are not counted.
func (w waitingFiles) describe(collector string) (text string) {
	if n := w[collector].queued; n > 0 {
		text = console.Count(n, "file is", "files are") + " queued on members and kept; "
	}
	if n := w[collector].retained; n > 0 {
		text += "members retain " + console.Count(n, "file that is", "files that are") + " delivered and not processed; "
	}
	return text
}
