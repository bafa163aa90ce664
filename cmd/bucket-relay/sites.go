package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// tokenWarning is how long before its expiry a site's token counts as a problem.
const tokenWarning = 14 * 24 * time.Hour

func newSites() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sites",
		Short: "List the sites (client nodes), or change them",
		Long: `List the sites, which are the client nodes of the network. Any member can list
them. The figures come from each site's last report, so the command causes no
traffic on the links to the sites.

CONTACT is the time since the site's last heartbeat. SENT is the time since it
last sent a file to a member, and RECEIVED since it last received one from a
member. BACKLOG counts the files in its outboxes, and OLDEST is the age of the
oldest one. TOKEN is the time until its token expires, or revoked, or renews if
the token renews itself and the site is in contact or has more than 14 days
left. STATUS is ok, waiting (recovers by itself) or stuck (an operator must
act). A site that has missed three heartbeats is silent. A site is late if a
file that the setting expect requires of it is overdue.

A line below a site counts the files that it has delivered and retains until
they are processed. They are not part of BACKLOG. A site reports them once the
oldest is 2 minutes old or one has failed.

RIGHTS is current if a site follows 'bucket-relay sites set', and pending if it
has not caught up. With upgrade or no-base-dir, the site needs that one step.
A site that has opted-out opens no directories, and at one that is overridden,
its own configuration wins over an option. Notes below the table say more.

A name with a ~ belongs to a site that asks for the name of another node. A site
of an older version sends no reports, and is listed under its node id.

Every client node that has a collector is listed. If several machines use a
token that was issued for one site, they are stuck until an operator removes
them or gives each its own token. They still send and receive files.`,
		Example: `  bucket-relay sites
  bucket-relay sites --problems
  bucket-relay sites --json | jq -r '.sites[] | select(.silent) | .name'
  bucket-relay sites rm truck-17`,
		Args:        cobra.NoArgs,
		Annotations: map[string]string{hasOwnAction: "yes"},
	}
	problems := cmd.Flags().Bool("problems", false, "list only sites that are not ok, are late, have dead letters or failed files, have not caught up, ask for the name of another node, or whose token expires within 14 days")
	cmd.AddCommand(newSitesSet(), newSitesRevoke(), newSitesAdopt(), newSitesRemove())
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		list, err := fetchSites(ctx, c.node)
		empty := "there are no sites"
		if *problems {
			list.Sites, empty = slices.DeleteFunc(list.Sites, isUntroubled), "no site has a problem"
		}
		return show(c, list, err, func(w io.Writer, list httpapi.SiteList) {
			printOr(w, sitesTable(list.Sites), empty)
			printRightsNotes(w, list.Sites)
		})
	})
}

func fetchSites(ctx context.Context, c *httpapi.Client) (httpapi.SiteList, error) {
	list, err := c.Sites(ctx)
	if errors.Is(err, httpapi.ErrNotFound) {
		err = errors.New("the node runs an older version that does not track sites; use --addr to query a newer member")
	}
	return list, err
}

func isUntroubled(s httpapi.Site) bool {
	sharesName := strings.Contains(s.Name, "~")
	return s.Condition().OK() && len(s.Late) == 0 && !sharesName && !lagsBehind(s) && s.Dead+s.Retained.Failed == 0 && (s.TokenExpires == nil || renewsInTime(s) || time.Until(*s.TokenExpires) > tokenWarning)
}

func sitesTable(sites []httpapi.Site) *console.Table {
	t := console.NewTable("SITE", "VERSION", console.Right+"CONTACT", console.Right+"SENT", console.Right+"RECEIVED",
		console.Right+"BACKLOG", console.Right+"OLDEST", console.Right+"DEAD", console.Right+"TOKEN", "RIGHTS", "STATUS")
	for _, s := range sites {
		backlog, dead := strconv.Itoa(s.Backlog), strconv.Itoa(s.Dead)
		if s.Version == "" {
			backlog, dead = "-", "-"
		}
		rights, _ := s.RightsState()
		t.Add(s.Name, cmp.Or(s.Version, "-"), sinceContact(s), ageOf(s.LastSent), ageOf(s.LastReceived),
			backlog, oldestAge(s), dead, tokenCell(s), rights, siteStatusText(s))
		addRemedy(t, s.Remedy)
		if len(s.Late) > 0 && s.Condition().OK() {
			addRemedy(t, "check the program that writes the file at the site; `bucket-relay status` shows the deadline")
		}
		addRetained(t, s.Retained)
	}
	return t
}

// siteStatusText returns the column STATUS.
func siteStatusText(s httpapi.Site) string {
	if len(s.Late) == 0 {
		return conditionText(s.Condition())
	}
	late := "late: expected file missing (" + strings.Join(s.Late, ", ") + ")"
	if s.Condition().OK() {
		return late
	}
	return conditionText(s.Condition()) + "; " + late
}

func sinceContact(s httpapi.Site) string { return console.Age(max(0, time.Since(s.LastContact))) }

// oldestAge returns the age of the oldest file in a site's backlog.
func oldestAge(s httpapi.Site) string { return ageOf(s.Oldest) }

// ageOf returns the time since t, or "-" if t is nil.
func ageOf(t *time.Time) string {
	if t == nil {
		return "-"
	}
	return console.Age(max(0, time.Since(*t)))
}

// tokenCell returns the column TOKEN.
func tokenCell(s httpapi.Site) string {
	switch {
	case s.Revoked:
		return "revoked"
	case renewsInTime(s):
		return "renews"
	}
	return tokenLeft(s)
}

// renewsInTime reports whether a site's token renews itself, and the site is in contact or has time to return.
func renewsInTime(s httpapi.Site) bool {
	if s.Rights == nil || !s.Rights.Renews || s.Managed == "" || s.TokenExpires == nil {
		return false
	}
	left := time.Until(*s.TokenExpires)
	return left > tokenWarning || left > 0 && !s.Silent
}

// tokenLeft returns the time until a site's token expires.
func tokenLeft(s httpapi.Site) string {
	switch {
	case s.TokenExpires == nil:
		return "-"
	case time.Until(*s.TokenExpires) <= 0:
		return "expired"
	}
	return console.Age(time.Until(*s.TokenExpires))
}

// describeSite summarizes a site in one line, for the commands that list more than sites.
func describeSite(s httpapi.Site) string {
	text := fmt.Sprintf("site, version %s, last contact %s ago", cmp.Or(s.Version, "unknown"), sinceContact(s))
	if s.Version != "" {
		text += fmt.Sprintf(", backlog %d", s.Backlog)
	}
	if s.Oldest != nil {
		text += ", oldest " + oldestAge(s)
	}
	switch {
	case s.TokenExpires == nil:
	case s.Revoked:
		text += ", token revoked"
	case renewsInTime(s):
		text += ", token renews itself"
	case time.Until(*s.TokenExpires) > 0:
		text += ", token expires in " + tokenLeft(s)
	default:
		text += ", token expired"
	}
	return text + "; " + conditionText(s.Condition())
}

// printSomeSites prints a table of sites, and the number of further sites that the table omits.
func printSomeSites(w io.Writer, sites []httpapi.Site, omitted int) {
	sitesTable(sites).Print(w)
	if omitted > 0 {
		fmt.Fprintf(w, "and %s; 'bucket-relay sites' lists all sites\n", console.Count(omitted, "more site", "more sites"))
	}
}

func siteNames(ctx context.Context, c *httpapi.Client) ([]string, error) {
	list, err := c.Sites(ctx)
	var found []string
	for _, s := range list.Sites {
		found = append(found, cobra.CompletionWithDesc(s.Name, s.Status))
	}
	return found, err
}

func newSitesRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "rm SITE",
		Aliases: []string{"remove"},
		Short:   "Remove a retired site",
		Long: `Remove a site that will not return from the list, the metrics and the alerts, and
remove its collectors from the table. SITE is a name or a node id.

The site must be silent or revoked. To remove a site that you have just
stopped, add --force. A site that still runs is listed again with its next
heartbeat, and files bypass its collectors until then.

The command does not revoke the site's token, so run 'bucket-relay sites revoke'
first. The files that are queued for the site's collectors are not lost; see
'bucket-relay collectors rm --help'.`,
		Example:           `  bucket-relay sites rm truck-17`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: firstArgOnly(completeFromNode(siteNames)),
	}
	force := cmd.Flags().Bool("force", false, "remove the site although it is not silent yet")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		name := c.args[0]
		lost := collectorsOfNode(ctx, c.node, name)
		before, err := fetchSites(ctx, c.node)
		if err == nil {
			err = c.node.RemoveSite(ctx, name, *force)
		}
		if err != nil {
			return err
		}
		warnOfRemovedCollectors(c.stderr, lost)
		return c.done("removed", name, "site %s is removed"+revokeHint(before.Sites, name))
	})
}

// withSiteHint adds a subcommand of 'sites' to the error of a command whose argument turns out to be a site.
func withSiteHint(ctx context.Context, c *call, err error, subcommand string) error {
	if !errors.Is(err, httpapi.ErrNotFound) && !errors.Is(err, httpapi.ErrInvalid) {
		return err
	}
	list, _ := c.node.Sites(ctx) // the error needs no hint
	for _, s := range list.Sites {
		if strings.EqualFold(s.Name, c.args[0]) {
			return fmt.Errorf("%w; for the site of that name, run 'bucket-relay sites %s %s'", err, subcommand, s.Name)
		}
	}
	return err
}

// revokeHint says how to revoke the token of a removed site, unless the token is no longer valid or another
// site uses it.
func revokeHint(sites []httpapi.Site, name string) string {
	i := slices.IndexFunc(sites, func(s httpapi.Site) bool { return s.NodeID == name || strings.EqualFold(s.Name, name) })
	if i < 0 || sites[i].Revoked || sites[i].TokenExpires == nil || time.Until(*sites[i].TokenExpires) <= 0 {
		return ""
	}
	if slices.ContainsFunc(sites, func(s httpapi.Site) bool { return s.Token == sites[i].Token && s.NodeID != sites[i].NodeID }) {
		return "; other sites use its token, so the site could still connect"
	}
	if sites[i].Rights != nil && sites[i].Verified { // the network still knows the name
		return fmt.Sprintf("; to lock it out, run 'bucket-relay sites revoke %s'", sites[i].Name)
	}
	return fmt.Sprintf("; unless you have done so, revoke its token with 'bucket-relay token revoke %s'", sites[i].Token)
}
