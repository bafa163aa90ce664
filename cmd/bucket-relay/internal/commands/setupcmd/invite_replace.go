package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// replacementPreview is the JSON output of invite --replace --dry-run.
type replacementPreview struct {
	Name     string              `json:"name"`
	Scopes   []string            `json:"scopes"`            // of the new token
	Options  map[string][]string `json:"options,omitempty"` // of its inboxes
	Replaces httpapi.RevokedSite `json:"replaces"`
	DryRun   bool                `json:"dry_run"`

	SendOptions config.SendOptions `json:"send_options,omitempty"` // of its outboxes

	Subdirectories bool      `json:"subdirectories,omitempty"`
	Renews         bool      `json:"renews"`
	Expires        time.Time `json:"expires,omitzero"` // of a token that does not renew itself
}

func newReplacementPreview(r httpapi.ReplacedSite) replacementPreview {
	p := replacementPreview{
		Name:           r.Old.Name,
		Scopes:         r.Request.Scopes,
		Options:        r.Request.Options,
		Replaces:       r.Old,
		DryRun:         true,
		Subdirectories: r.Request.Subdirectories,
		Renews:         r.Request.Renew,
		SendOptions:    r.Request.SendOptions,
	}
	if valid, err := time.ParseDuration(r.Request.Valid); err == nil && !p.Renews {
		p.Expires = time.Now().Add(valid).UTC().Truncate(time.Second)
	}
	return p
}

func (p replacementPreview) print(w io.Writer) {
	fmt.Fprintf(w, "this would invite a new device for the site %s: %s\n", p.Name, describeScopes(p.Scopes, p.Options, p.SendOptions))
	if p.Subdirectories {
		fmt.Fprintln(w, "its outboxes and inboxes would include subdirectories")
	}
	if !p.Expires.IsZero() {
		fmt.Fprintf(w, "its token would expire at %s, without renewal\n", p.Expires.Local().Format(view.ExpiryLayout))
	}
	if len(p.Replaces.Tokens) > 0 {
		fmt.Fprintf(w, "this would revoke the old device's %s\n", view.DescribeTokens(p.Replaces.Tokens))
	}
}

// inviteReplacement invites the next device of a site. inv has the clusters and directories from the flags,
// and gets the site's current clusters in addition.
func inviteReplacement(
	ctx context.Context, c *cli.Call, inv setup.Invitation, members []httpapi.Member, req httpapi.SiteReplacement,
) error {
	result, err := c.Node.ReplaceSite(ctx, inv.Name, req)
	if err != nil {
		return explainReplacement(c, inv.Name, err)
	}
	name, scopes := result.Old.Name, result.Request.Scopes
	if req.DryRun {
		return cli.Show(c, newReplacementPreview(result), nil, func(w io.Writer, p replacementPreview) {
			p.print(w)
			printOwnEntries(w, result)
			view.PrintFateOfFiles(c, w, result.Old, view.CountWaiting(ctx, c.Node, []httpapi.RevokedSite{result.Old}))
		})
	}
	if result.Token == nil {
		return fmt.Errorf("the member at %s returned no token; repeat the command", c.Node.Addr())
	}
	inv.Name = name
	inv.Token = result.Token.Text
	inv.Subdirectories = result.Request.Subdirectories
	inv.Options = result.Request.Options
	inv.Send = setup.NamedClusters(setup.ClustersIn(scopes, keyring.ScopeSend))
	inv.Collect = setup.NamedClusters(setup.ClustersIn(scopes, keyring.ScopeCollect))
	chooseSiteServers(c, &inv, members)
	out := invited{
		Invitation: inv.Text(),
		Name:       inv.Name,
		Servers:    inv.Servers,
		TokenID:    result.Token.ID,
		Expires:    result.Token.Expires,
		Replaces:   &result.Old,
	}
	if inv.IsForWorkers() {
		fmt.Fprintln(c.Stderr, "The earlier invitations of this name are revoked, and their workers end.")
		describeWorkInvitation(c, inv, *result.Token)
		return cli.Show(c, out, nil, printInvited)
	}
	describeInvitation(c, inv, result.Request, *result.Token)
	if len(result.Old.Tokens) > 0 {
		fmt.Fprintf(c.Stderr, "the old device is locked out: the network rejects its %s, and closes its tunnels\n", view.DescribeTokens(result.Old.Tokens))
	}
	view.PrintFateOfFiles(c, c.Stderr, result.Old, view.CountWaiting(ctx, c.Node, []httpapi.RevokedSite{result.Old}))
	if len(inv.Collect) > 0 {
		fmt.Fprintln(c.Stderr, "note: the network does not record a site's own directories; if the old device had any, repeat them, as in --collect CLUSTER=DIRECTORY")
	}
	fmt.Fprintln(c.Stderr, "keep the invitation secret, and pass it to 'sudo bucket-relay join --start' on the new device; on a device that is already configured, use 'join --renew'")
	printOwnEntries(c.Stderr, result)
	return cli.Show(c, out, nil, printInvited)
}

// printOwnEntries prints the command that gives a new device the settings which no invitation carries. A thief of the old
// device may have chosen them, so the operator must see them.
func printOwnEntries(w io.Writer, r httpapi.ReplacedSite) {
	var flags string
	for _, entry := range r.OwnEntries {
		if flag, value, _ := strings.Cut(entry, " "); slices.Contains([]string{"--send", "--copy", "--collect"}, flag) {
			flags += " " + flag + " " + config.ShellWord(value)
		}
	}
	if flags != "" {
		fmt.Fprintln(w, "the old device has reported settings that no invitation carries; check them, and join with its directories:")
		fmt.Fprintf(w, "  sudo bucket-relay join %s.invite%s --start\n", r.Old.Name, console.Printable(flags))
	}
}

// explainReplacement adds a remedy to the error for an unknown site.
func explainReplacement(c *cli.Call, name string, err error) error {
	if !errors.Is(err, httpapi.ErrNotFound) {
		return err
	}
	return fmt.Errorf("the network has no site %q; to invite a new site, omit --replace, as in %s; %s lists the sites",
		name, c.Suggest("invite", name, "--send", "CLUSTER"), c.Suggest("sites"))
}
