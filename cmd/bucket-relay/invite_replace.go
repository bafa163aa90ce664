package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// replacementPreview is the JSON output of invite --replace --dry-run.
type replacementPreview struct {
	Name     string              `json:"name"`
	Scopes   []string            `json:"scopes"`            // of the new token
	Options  map[string][]string `json:"options,omitempty"` // of its inboxes
	Replaces httpapi.RevokedSite `json:"replaces"`
	DryRun   bool                `json:"dry_run"`

	Subdirectories bool      `json:"subdirectories,omitempty"`
	Renews         bool      `json:"renews"`
	Expires        time.Time `json:"expires,omitzero"` // of a token that does not renew itself
}

func newReplacementPreview(r httpapi.ReplacedSite) replacementPreview {
	p := replacementPreview{
		Name: r.Old.Name, Scopes: r.Request.Scopes, Options: r.Request.Options, Replaces: r.Old, DryRun: true,
		Subdirectories: r.Request.Subdirectories, Renews: r.Request.Renew,
	}
	if valid, err := time.ParseDuration(r.Request.Valid); err == nil && !p.Renews {
		p.Expires = time.Now().Add(valid).UTC().Truncate(time.Second)
	}
	return p
}

func (p replacementPreview) print(w io.Writer) {
	fmt.Fprintf(w, "this would invite a new device for the site %s: %s\n", p.Name, describeScopes(p.Scopes, p.Options))
	if p.Subdirectories {
		fmt.Fprintln(w, "its outboxes and inboxes would include subdirectories")
	}
	if !p.Expires.IsZero() {
		fmt.Fprintf(w, "its token would expire at %s, without renewal\n", p.Expires.Local().Format(expiryLayout))
	}
	if len(p.Replaces.Tokens) > 0 {
		fmt.Fprintf(w, "this would revoke the old device's %s\n", describeTokens(p.Replaces.Tokens))
	}
}

// inviteReplacement invites the next device of a site. inv has the clusters and directories from the flags,
// and gets the site's current clusters in addition.
func inviteReplacement(ctx context.Context, c *call, inv setup.Invitation, members []httpapi.Member, req httpapi.SiteReplacement) error {
	result, err := c.node.ReplaceSite(ctx, inv.Name, req)
	if err != nil {
		return explainReplacement(ctx, c, inv.Name, err)
	}
	name, scopes := result.Old.Name, result.Request.Scopes
	if req.DryRun {
		return show(c, newReplacementPreview(result), nil, func(w io.Writer, p replacementPreview) {
			p.print(w)
			printFateOfFiles(w, result.Old, countWaiting(ctx, c.node, []httpapi.RevokedSite{result.Old}))
		})
	}
	if result.Token == nil {
		return fmt.Errorf("the member at %s returned no token; repeat the command", c.node.Addr())
	}
	inv.Name, inv.Token, inv.Subdirectories = name, result.Token.Text, result.Request.Subdirectories
	inv.Options = result.Request.Options
	inv.Send, inv.Collect = namedClusters(clustersIn(scopes, keyring.ScopeSend)), namedClusters(clustersIn(scopes, keyring.ScopeCollect))
	chooseSiteServers(c, &inv, members)
	describeInvitation(c.stderr, inv, result.Request, *result.Token)
	if len(result.Old.Tokens) > 0 {
		fmt.Fprintf(c.stderr, "the old device is locked out: the network rejects its %s, and closes its tunnels\n", describeTokens(result.Old.Tokens))
	}
	printFateOfFiles(c.stderr, result.Old, countWaiting(ctx, c.node, []httpapi.RevokedSite{result.Old}))
	if len(inv.Collect) > 0 {
		fmt.Fprintln(c.stderr, "note: the network does not record a site's own directories; if the old device had any, repeat them, as in --collect CLUSTER=DIRECTORY")
	}
	if result.Token.Site == "" {
		fmt.Fprintf(c.stderr, "note: a member is too old to record this invitation's name; to cancel it before it is used, run 'bucket-relay token revoke %s'\n", result.Token.ID)
	}
	fmt.Fprintln(c.stderr, "keep the invitation secret, and pass it to 'sudo bucket-relay join --start' on the new device; on a device that is already configured, use 'join --renew'")
	return show(c, invited{inv.Text(), inv.Name, inv.Servers, result.Token.ID, result.Token.Expires, &result.Old}, nil, printInvited)
}

// explainReplacement distinguishes an unknown site from a member that lacks the route.
func explainReplacement(ctx context.Context, c *call, name string, err error) error {
	if !errors.Is(err, httpapi.ErrNotFound) {
		return err
	}
	if _, err := c.node.RevokeSites(ctx, httpapi.SiteRevocation{Sites: []string{name}, DryRun: true}); errors.Is(err, httpapi.ErrMethod) {
		return fmt.Errorf("the member at %s runs an older version that cannot replace sites; upgrade the members first", c.node.Addr())
	}
	return fmt.Errorf("the network has no site %q; 'bucket-relay sites' lists the sites; to invite a new site, omit --replace", name)
}

// clustersIn returns the clusters of the scopes of one kind, such as keyring.ScopeSend.
func clustersIn(scopes []string, kind string) (clusters []string) {
	for _, scope := range scopes {
		if cluster, ok := strings.CutPrefix(scope, kind); ok {
			clusters = append(clusters, cluster)
		}
	}
	return clusters
}
