package sitecmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/assess"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// NewSites returns the command sites.
func NewSites() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sites",
		Short: "List the sites, or change them",
		Long: `List the sites with the figures of their last reports. Run this on any member.

  CONTACT   the time since the last heartbeat; after three, the site is silent
  SENT      the time since the site last sent a file to a member
  RECEIVED  the time since it last received a file from a member
  BACKLOG   the undelivered files in its outboxes; OLDEST is the greatest age
  TOKEN     the time until its token expires, or renews, or revoked
  STATUS    ok, waiting (recovers by itself), stuck (an operator must act), or
            late (an expected file is overdue)
  RIGHTS    whether it follows 'sites set': current, pending, no-base-dir (it
            needs a base directory), opted-out (it opens no directories), or
            overridden (its own configuration wins)

A name with a ~ belongs to a site that asks for the name of another node.`,
		Example: `  sudo bucket-relay sites
  sudo bucket-relay sites --problems
  sudo bucket-relay sites --json | jq -r '.sites[] | select(.silent) | .name'`,
		Args:        cobra.NoArgs,
		Annotations: map[string]string{cli.HasOwnAction: "yes"},
	}
	problems := cmd.Flags().Bool("problems", false, "list only sites that are not ok, are late, have dead letters or failed files, have not caught up, depend on one member, have a wrong clock, ask for the name of another node, or whose token expires within 14 days")
	all := cmd.Flags().Bool("all", false, "list each worker of a large pool")
	cmd.AddCommand(newSitesSet(), newSitesRevoke(), newSitesAdopt(), newSitesRemove())
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		list, err := c.Node.Sites(ctx)
		empty := "there are no sites"
		if *problems {
			list.Sites = slices.DeleteFunc(list.Sites, assess.IsUntroubled)
			empty = "no site has a problem"
		}
		return cli.Show(c, list, err, func(w io.Writer, list httpapi.SiteList) {
			table := view.AllSitesTable(list.Sites)
			listed := list.Sites
			if !*all {
				table = view.SitesTable(list.Sites)
				listed, _ = view.FoldWorkers(list.Sites)
			}
			cli.PrintOr(w, table, empty)
			printAccounts(w, listed, c.Suggest("spools", "--all"))
			printRightsNotes(w, list.Sites)
			if !*problems {
				printOptions(w, list.Sites)
				printAddresses(w, list)
			}
		})
	})
}

func newSitesRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "rm SITE",
		Aliases: []string{"remove"},
		Short:   "Remove a retired site",
		Long: `Remove a silent or revoked site and its inboxes from the network. SITE is a name
or a node id. The command does not revoke the site's token, so run
'bucket-relay sites revoke' first. A site that still runs is listed again, and
misses the files that are sent until then.

Files that are already queued are kept; see 'bucket-relay collectors rm --help'.`,
		Example:           `  sudo bucket-relay sites rm a`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.FirstArgOnly(cli.CompleteFromNode(lookup.CompleteSites)),
	}
	force := cmd.Flags().Bool("force", false, "remove the site although it is not silent yet")
	cmd.Flags().Bool("yes", false, "has no effect, because the command does not ask for confirmation")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		name := c.Args[0]
		lost := lookup.CollectorsOfNode(ctx, c.Node, name)
		before, err := c.Node.Sites(ctx)
		if err != nil {
			return err
		}
		if err := c.Node.RemoveSite(ctx, name, *force); err != nil {
			return err
		}
		view.WarnOfRemovedCollectors(c, c.Stderr, lost)
		return c.Done("removed", name, "site %s is removed"+revokeHint(c, before.Sites, name))
	})
}

// revokeHint says how to revoke the token of a removed site, unless the token is no longer valid or another
// site uses it.
func revokeHint(c *cli.Call, sites []httpapi.Site, name string) string {
	i := slices.IndexFunc(sites, func(s httpapi.Site) bool { return s.NodeID == name || strings.EqualFold(s.Name, name) })
	if i < 0 || sites[i].Revoked || sites[i].TokenExpires == nil || time.Until(*sites[i].TokenExpires) <= 0 {
		return ""
	}
	if slices.ContainsFunc(sites, func(s httpapi.Site) bool { return s.Token == sites[i].Token && s.NodeID != sites[i].NodeID }) {
		return "; other sites use its token, so the site could still connect"
	}
	if sites[i].Rights != nil && sites[i].Verified { // the network still knows the name
		return fmt.Sprintf("; to lock it out, run %s", c.Suggest("sites", "revoke", sites[i].Name))
	}
	return fmt.Sprintf("; unless you have done so, revoke its token with %s", c.Suggest("token", "revoke", sites[i].Token))
}

// printAccounts lists the copied directories of sites, and the outboxes that are not empty. Unfinished directories come
// first. all is the command that lists every directory.
func printAccounts(w io.Writer, sites []httpapi.Site, all string) {
	const maxLines = 20
	var unfinished, finished []string
	for _, site := range sites {
		for _, s := range site.Spools {
			switch a := s.Account; {
			case a == nil:
			case a.ToGo+a.Failed > 0:
				unfinished = append(unfinished, accountText(site, s))
			case s.Copy != nil, countLeftOut(site, s) > 0:
				finished = append(finished, accountText(site, s))
			}
		}
	}
	lines := slices.Concat(unfinished, finished)
	if len(lines) == 0 {
		return
	}
	fmt.Fprintln(w, "directories, as of each site's last report:")
	for _, line := range lines[:min(len(lines), maxLines)] {
		fmt.Fprintln(w, "  "+line)
	}
	if len(lines) > maxLines {
		fmt.Fprintf(w, "  and %d more; %s lists all\n", len(lines)-maxLines, all)
	}
}

func accountText(site httpapi.Site, s httpapi.Spool) string {
	text := console.Printable(s.Name+" on "+site.Name) + ": " + view.Progress(*s.Account, s.Copy != nil)
	if n := countLeftOut(site, s); n > 0 {
		text += fmt.Sprintf("; %d left out", n)
	}
	return text
}

// countLeftOut counts the entries that an outbox does not send. It omits the empty directories of a worker, which its
// sent results have left behind.
func countLeftOut(site httpapi.Site, s httpapi.Spool) int {
	n := s.Account.LeftOut
	for _, l := range s.LeftOut {
		if site.WorkerOf != "" && l.Kind == "empty-directory" {
			n -= l.Entries
		}
	}
	return n
}

// printRightsNotes explains the column RIGHTS, missing redundancy, wrong clocks and names with a suffix below a list of sites.
func printRightsNotes(w io.Writer, sites []httpapi.Site) {
	var notes siteNotes
	for _, s := range sites {
		if _, note := s.RightsState(); note != "" {
			notes.add(note, s.Name)
		}
		if note := s.Redundancy.Note(); note != "" {
			notes.add(note, s.Name)
		}
		if s.ClockOffsetS != 0 && s.Code != spool.CodeClock {
			notes.add(s.ClockText()+"; correct it", s.Name)
		}
		if name, _, lacksName := strings.Cut(s.Name, "~"); lacksName && s.Condition().OK() {
			notes.add("another node has the name "+name+"; give one of them another name", s.Name)
		}
	}
	notes.print(w)
}

// printOptions lists the options that the centre has chosen, with the sites that share them.
func printOptions(w io.Writer, sites []httpapi.Site) {
	const maxLines = 10 // each site may have a cluster of its own
	var notes siteNotes
	for _, s := range sites {
		if s.Revoked || s.WorkerOf != "" {
			continue
		}
		for _, flag := range s.OptionFlags() {
			notes.add("the centre sets "+flag, s.Name)
		}
	}
	notes[:min(len(notes), maxLines)].print(w)
	if len(notes) > maxLines {
		fmt.Fprintf(w, "and %d more; --json lists all options\n", len(notes)-maxLines)
	}
}

// printAddresses says how many sites have all addresses of the members, if there are several.
func printAddresses(w io.Writer, list httpapi.SiteList) {
	var urls []string
	for _, m := range list.Members {
		urls = append(urls, m.URLs...)
	}
	have, all := 0, 0
	for _, s := range list.Sites {
		if s.Token == "" || s.Revoked {
			continue
		}
		all++
		if len(s.Redundancy.Missing) == 0 {
			have++
		}
	}
	if len(urls) > 1 && all > 0 {
		fmt.Fprintf(w, "%d of %d sites have the members' addresses: %s\n", have, all, console.Printable(strings.Join(urls, ", ")))
	}
}

// siteNotes groups sites by note, so that a note about a whole fleet takes one line.
type siteNotes []siteNote

type siteNote struct {
	text  string
	sites []string
}

func (ns *siteNotes) add(text, site string) {
	i := slices.IndexFunc(*ns, func(n siteNote) bool { return n.text == text })
	if i < 0 {
		i = len(*ns)
		*ns = append(*ns, siteNote{text: text})
	}
	(*ns)[i].sites = append((*ns)[i].sites, site)
}

func (ns siteNotes) print(w io.Writer) {
	for _, n := range ns {
		fmt.Fprintf(w, "%s: %s\n", someSites(n.sites), console.Printable(n.text))
	}
}
