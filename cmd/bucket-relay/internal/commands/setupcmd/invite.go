package setupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

const inviteHelp = `Print an invitation, which 'bucket-relay join' turns into the configuration of
one new machine. Keep it as secret as a password. To cancel it, run
'bucket-relay sites revoke NAME'.

By default, it invites a site, which needs no open port. The site gets an outbox
for each --send and an inbox for each --collect. If it reaches the members at
other addresses than they advertise, give those with --server.

With --work, any number of 'bucket-relay work' processes can use the invitation.
They take jobs from that cluster, and send results to the cluster of --send.

With --replace, it is for the next device of an existing site. The old device is
locked out at once, and its unsent files stay on it. With --member, the
invitation contains the network key.

` + cli.SendOptionsHelp + `
` + cli.InboxOptionsHelp

// inviteFlags is the command line of invite.
type inviteFlags struct {
	spools                  *spoolFlags
	servers                 []string
	expires, work           string
	member, replace, dryRun bool
	path                    func() string // of the configuration
}

// NewInvite returns the command invite.
func NewInvite() *cobra.Command {
	var o inviteFlags
	cmd := &cobra.Command{
		Use:   "invite NAME --send CLUSTER | --collect CLUSTER | --work CLUSTER | --replace | --member",
		Short: "Create an invitation for a new site or member, or for a site's new device",
		Long:  inviteHelp,
		Example: `  sudo bucket-relay invite a --send files > a.invite
  sudo bucket-relay invite farm --work videos --send done > farm.invite
  sudo bucket-relay invite a --replace > a.invite`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	o.spools = addSpoolFlags(cmd)
	flags := cmd.Flags()
	flags.StringArrayVar(&o.servers, "server", nil, "`address` at which the new node reaches a member: host, host:port or https URL; can be repeated")
	flags.StringVar(&o.expires, "expires", "365d", "hard limit for a site's token, such as 730d or 12h; without this flag, it renews itself, except with --work")
	flags.StringVar(&o.work, "work", "", "invite any number of workers that take their jobs from this `cluster`")
	cli.CompleteFlag(cmd, "work", cli.CompleteFromNode(lookup.CompleteClusters))
	flags.BoolVar(&o.member, "member", false, "invite a member instead of a site")
	flags.BoolVar(&o.replace, "replace", false, "invite a new device for an existing site, and revoke the site's other tokens")
	flags.BoolVar(&o.dryRun, "dry-run", false, "with --replace, show what would change, and change nothing")
	o.path = cli.ConfigPathFlag(cmd, "with --member, the configuration that names the key file", false)
	cli.VerboseFlag(cmd, "also describe the invitation's token, and how to cancel it")
	cli.NoCompletion(cmd, "server", "expires")
	return cli.NodeCommand(cmd, o.run)
}

func (o *inviteFlags) run(ctx context.Context, c *cli.Call) error {
	inv := setup.Invitation{Name: c.Args[0]}
	valid, err := httpapi.ParseDuration(o.expires)
	switch {
	case err != nil:
		return cli.Usage(fmt.Errorf("--expires %w", err))
	case !o.member && valid < time.Minute:
		return fmt.Errorf("--expires %s: want at least a minute", o.expires)
	case o.member && c.Cmd.Flags().Changed("expires"):
		return cli.Usage(errors.New("--expires applies only to a site; a member's invitation is valid until you replace the network key"))
	case o.member && o.replace:
		return cli.Usage(errors.New("--replace applies only to a site; a new member replaces a stopped member of the same name by itself"))
	case o.dryRun && !o.replace:
		return cli.Usage(errors.New("--dry-run applies only to --replace; any other invitation changes nothing that exists"))
	case c.Cmd.Flags().Changed("work"):
		return o.inviteWorkers(ctx, c, valid)
	case !o.member && !o.replace && len(o.spools.scopes()) == 0:
		return cli.Usage(errors.New("give --send CLUSTER or --collect CLUSTER for a site, --work CLUSTER for workers, --replace for a site's new device, or --member for a member"))
	}
	inv.Servers, err = serverURLs(o.servers)
	if err != nil {
		return cli.Usage(err)
	}
	sendOptions, err := o.extractSendOptions()
	if err != nil {
		return cli.Usage(err)
	}
	if err := o.spools.addTo(&inv, setup.RemoteDir); err != nil {
		return err
	}
	members, err := describeNetwork(ctx, c, &inv)
	if err != nil {
		return err
	}
	if !o.dryRun {
		if err := c.ProtectOutput(); err != nil {
			return err
		}
	}
	if o.replace {
		req := httpapi.SiteReplacement{
			Send:           clustersOf(o.spools.send),
			Collect:        clustersOf(o.spools.collect),
			Options:        inv.Options,
			SendOptions:    sendOptions,
			Subdirectories: inv.Subdirectories,
			DryRun:         o.dryRun,
		}
		if c.Cmd.Flags().Changed("expires") {
			req.Valid = valid.String()
		}
		return inviteReplacement(ctx, c, inv, members, req)
	}
	if o.member {
		noteServersOfSites(ctx, c, inv.Name, members)
		return inviteMember(c, inv, members, o.path())
	}
	return inviteSite(ctx, c, inv, members, httpapi.TokenRequest{
		Scopes:         o.spools.scopes(),
		Valid:          valid.String(),
		Site:           inv.Name,
		Reserve:        true,
		Renew:          !c.Cmd.Flags().Changed("expires"),
		Options:        inv.Options,
		SendOptions:    sendOptions.Edited(nil),
		Subdirectories: inv.Subdirectories,
	})
}

// extractSendOptions removes the options from the values of --send, and returns them. It rejects all options that an
// invitation cannot carry.
func (o *inviteFlags) extractSendOptions() (options config.SendOptions, err error) {
	if _, _, off, err := setup.ParseOptionChanges(o.spools.collect); err != nil {
		return nil, err
	} else if len(off) > 0 {
		return nil, errors.New("--collect: an invitation cannot turn an option off; use 'bucket-relay sites set'")
	}
	o.spools.send, options, err = setup.ParseSendChanges(o.spools.send, true)
	if o.member && len(options) > 0 {
		return nil, errors.New("a member chooses the options of its outboxes itself; give them to 'bucket-relay join'")
	}
	return options, err
}

// invited is the JSON output of invite.
type invited struct {
	Invitation string    `json:"invitation"`
	Name       string    `json:"name"`
	Servers    []string  `json:"servers"`
	TokenID    string    `json:"token_id,omitempty"`
	Expires    time.Time `json:"expires,omitzero"`
	// Replaces describes the old device, with --replace.
	Replaces *httpapi.RevokedSite `json:"replaces,omitempty"`
}

func printInvited(w io.Writer, i invited) { fmt.Fprintln(w, i.Invitation) }

// describeNetwork sets the invitation's network id, and returns the members that are alive.
func describeNetwork(ctx context.Context, c *cli.Call, inv *setup.Invitation) ([]httpapi.Member, error) {
	status, err := c.Node.Status(ctx)
	if err != nil {
		return nil, err
	}
	if status.Role == httpapi.RoleClient || status.Role == httpapi.RoleStatic {
		return nil, fmt.Errorf("node %s is not a member; run the command on a member", status.Name)
	}
	all, err := c.Node.Members(ctx)
	if err != nil {
		return nil, err
	}
	inv.NetworkID = status.NetworkID
	alive := slices.DeleteFunc(all.Members, func(m httpapi.Member) bool { return m.State != "alive" || m.Raft == "" })
	switch {
	case len(alive) == 0 || inv.NetworkID == "":
		return nil, fmt.Errorf("node %s has no network yet (%s); try again when %s reports that it is ready",
			status.Name, console.Printable(status.Reason), c.Suggest("status"))
	case slices.ContainsFunc(alive, func(m httpapi.Member) bool { return m.Name == inv.Name }):
		return nil, fmt.Errorf("a running member is already named %s; choose another name, or stop that member to replace it", inv.Name)
	}
	table, err := c.Node.Clusters(ctx, 0, 0)
	if err != nil {
		return nil, err
	}
	for _, cluster := range inv.Send {
		if _, known := table.Clusters[cluster]; !known && !slices.Contains(inv.Collect, cluster) {
			fmt.Fprintf(c.Stderr, "note: the cluster %s does not exist yet; files for it wait until it has an inbox\n", cluster)
		}
	}
	return alive, checkWorkers(inv.Options, table.Clusters)
}

func inviteSite(ctx context.Context, c *cli.Call, inv setup.Invitation, members []httpapi.Member, req httpapi.TokenRequest) error {
	chooseSiteServers(c, &inv, members)
	noteUsedName(ctx, c, inv.Name)
	token, err := c.Node.NewToken(ctx, req)
	if errors.Is(err, httpapi.ErrBadBody) { // from a member of version 0.12.0
		req.Reserve = false
		token, err = c.Node.NewToken(ctx, req)
	}
	if err != nil {
		return err
	}
	inv.Token = token.Text
	describeInvitation(c, inv, req, token)
	fmt.Fprintf(c.Details(), "note: to cancel the invitation, run %s\n", c.Suggest("token", "revoke", token.ID))
	printJoinCommands(ctx, c, inv)
	out := invited{Invitation: inv.Text(), Name: inv.Name, Servers: inv.Servers, TokenID: token.ID, Expires: token.Expires}
	return cli.Show(c, out, nil, printInvited)
}

// chooseSiteServers sets the servers of a site's invitation, unless --server has named them.
func chooseSiteServers(c *cli.Call, inv *setup.Invitation, members []httpapi.Member) {
	if len(inv.Servers) == 0 {
		inv.Servers = httpapi.ChooseSiteServers(members, inv.Name)
		inv.Fallbacks = setup.LocalFallbacks(inv.Servers, (*dial.Machine)(nil).Stack())
		warnAboutLoopback(c, members)
	}
}

// printJoinCommands prints the commands for the invited machine, with a placeholder for each directory that it may choose.
func printJoinCommands(ctx context.Context, c *cli.Call, inv setup.Invitation) {
	var moved, copied, collected string
	spools := sync.OnceValue(func() []httpapi.Spool { return querySpools(ctx, c.Node) })
	for _, s := range withDirectories(inv.Send, inv.SendDirs) {
		if s.Path != "" {
			continue
		}
		moved += " --send " + s.Cluster + "=DIRECTORY"
		copied += " --copy " + s.Cluster + "=DIRECTORY"
		if countTrees(spools(), s.Cluster) > 0 {
			copied += ",tree"
		}
	}
	for _, s := range withDirectories(inv.Collect, inv.CollectDirs) {
		if s.Path != "" {
			continue
		}
		collected += " --collect " + s.Cluster + "=DIRECTORY"
		isPlain := len(inv.Options[s.Cluster]) == 0 // an option such as processed excludes tree
		if isPlain && copiesTree(spools(), s.Cluster) {
			collected += ",tree"
		}
	}
	const command = "  sudo bucket-relay join %s.invite%s --start\n"
	fmt.Fprintf(c.Stderr, "Keep it as secret as a password. Copy it to %s as %[1]s.invite, and run there:\n", inv.Name)
	fmt.Fprintf(c.Stderr, command, inv.Name, moved+collected)
	if moved != "" {
		fmt.Fprintln(c.Stderr, "--send moves the files out of DIRECTORY. To keep the originals, run this instead:")
		fmt.Fprintf(c.Stderr, command, inv.Name, copied+collected)
	}
}

func describeInvitation(c *cli.Call, inv setup.Invitation, req httpapi.TokenRequest, token httpapi.Token) {
	var rights []string
	for _, cluster := range setup.ClustersIn(token.Scopes, keyring.ScopeSend) {
		rights = append(rights, "send to the cluster "+config.Options(req.SendOptions[cluster]).After(cluster))
	}
	for _, cluster := range setup.ClustersIn(token.Scopes, keyring.ScopeCollect) {
		rights = append(rights, "receive from the cluster "+strings.Join(append([]string{cluster}, inv.Options[cluster]...), ","))
	}
	fmt.Fprintf(c.Stderr, "The invitation lets the machine %s %s, through %s.\n", inv.Name, cmp.Or(strings.Join(rights, " and "), "connect"), strings.Join(inv.Servers, " and "))
	if len(token.Reserved) > 0 {
		fmt.Fprintf(c.Stderr, "From now on, the files of %s wait for %s until it joins.\n", strings.Join(token.Reserved, " and "), inv.Name)
	}
	fmt.Fprintf(c.Details(), "note: the site's token has the scopes %s\n", strings.Join(token.Scopes, " "))
	if token.Renews {
		fmt.Fprintln(c.Details(), "note: the token renews itself")
		return
	}
	fmt.Fprintf(c.Stderr, "That permission ends at %s.\n", token.Expires.Local().Format(view.ExpiryLayout))
}

// noteUsedName points to --replace if a site or a valid invitation already has the name. It prints nothing if
// the node cannot list them.
func noteUsedName(ctx context.Context, c *cli.Call, name string) {
	sites, _ := c.Node.Sites(ctx)
	if i := slices.IndexFunc(sites.Sites, func(s httpapi.Site) bool { return strings.EqualFold(s.Name, name) }); i >= 0 {
		fmt.Fprintf(c.Stderr, "note: a site named %s exists, and this invitation does not revoke its token; to replace its device, run %s instead\n",
			sites.Sites[i].Name, c.Suggest("invite", sites.Sites[i].Name, "--replace"))
		return
	}
	all, _ := c.Node.Tokens(ctx)
	for _, t := range all.Tokens {
		if strings.EqualFold(t.Site, name) && !t.Revoked && time.Now().Before(t.Expires) {
			fmt.Fprintf(c.Stderr, "warning: the invitation for %s of %s is still valid, and two devices with one name mix their files; to cancel it, run %s\n",
				t.Site, t.Made.Local().Format(view.ExpiryLayout), c.Suggest("token", "revoke", t.ID))
		}
	}
}

// noteServersOfSites says how to check that a second member protects the existing sites. It prints
// nothing if the node cannot list them.
func noteServersOfSites(ctx context.Context, c *cli.Call, name string, members []httpapi.Member) {
	if len(members) > 1 {
		return
	}
	if sites, _ := c.Node.Sites(ctx); len(sites.Sites) > 0 {
		fmt.Fprintf(c.Stderr, "note: the sites will learn of %s; after it has joined, %s names those that still depend on %s\n", name, c.Suggest("health"), members[0].Name)
	}
}

func inviteMember(c *cli.Call, inv setup.Invitation, members []httpapi.Member, configFile string) error {
	cfg, err := config.Load(configFile, os.Getenv, config.Overrides{})
	if err != nil {
		return err
	}
	if cfg.Security.Keys == nil {
		return fmt.Errorf("%s names no network key, which an invitation requires; see 'bucket-relay key --help'", cfg.File)
	}
	keys, err := os.ReadFile(cfg.Security.KeyFile)
	if err != nil {
		return err
	}
	inv.Keys = string(keys)
	inv.Alarms = setup.AlarmsOf(cfg)
	if len(inv.Servers) == 0 {
		inv.Servers = httpapi.ChooseServers(members, inv.Name, setup.MaxServers)
		warnAboutLoopback(c, members)
	}
	for _, m := range members[:min(len(members), setup.MaxSeeds)] {
		inv.Seeds = append(inv.Seeds, setup.SeedOf(m))
	}
	fmt.Fprintf(c.Stderr, "invitation for the member %s: it contains the network key, so keep it secret, and pass it to 'sudo bucket-relay join' on %[1]s\n", inv.Name)
	return cli.Show(c, invited{Invitation: inv.Text(), Name: inv.Name, Servers: inv.Servers}, nil, printInvited)
}

func warnAboutLoopback(c *cli.Call, members []httpapi.Member) {
	for _, m := range members {
		if host, _, err := net.SplitHostPort(m.HTTP); err == nil && config.IsLoopback(host) {
			fmt.Fprintf(c.Stderr, "warning: other machines cannot reach member %s at %s; set its http and advertise, or give --server\n", m.Name, m.HTTP)
		}
	}
}

// serverURLs converts the values of --server to URLs.
func serverURLs(addresses []string) (urls []string, err error) {
	for _, address := range addresses {
		if strings.Contains(address, ",") {
			return nil, fmt.Errorf("--server %q: want one address; repeat --server for each member", address)
		}
		url, ok := httpapi.ServerURL(address)
		if !ok {
			return nil, fmt.Errorf("--server %q: want host, host:port or https://host:port", address)
		}
		urls = append(urls, url)
	}
	return urls, nil
}

// describeScopes lists scopes, each with the options of its outbox or inbox, as in collect:orders,processed.
func describeScopes(scopes []string, options config.OptionsByCluster, sendOptions config.SendOptions) string {
	words := slices.Clone(scopes)
	for i, scope := range scopes {
		if cluster, ok := strings.CutPrefix(scope, keyring.ScopeCollect); ok {
			words[i] = strings.Join(append([]string{scope}, options[cluster]...), ",")
		} else if cluster, ok := strings.CutPrefix(scope, keyring.ScopeSend); ok {
			words[i] = config.Options(sendOptions[cluster]).After(scope)
		}
	}
	return strings.Join(words, " ")
}
