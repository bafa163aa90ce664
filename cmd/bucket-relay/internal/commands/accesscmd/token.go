package accesscmd

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/lookup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// NewToken returns the command token.
func NewToken() *cobra.Command {
	return cli.ParentCommand(&cobra.Command{
		Use:   "token",
		Short: "Manage access tokens",
		Long: `A token gives a site, a script or a person limited access to a network, until it
expires or is revoked.

Run these commands on a member. On another machine, set $` + credentials.TokenVar + `
to a file that contains a token with the scope admin.`,
	}, newTokenNew(), newTokenList(), newTokenRevoke())
}

func newTokenNew() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "new --send CLUSTER | --collect CLUSTER | --read | --admin",
		Short: "Create a token",
		Long: `Create a token and print it. It cannot be displayed again, so store it now. Give
at least one of the scopes --send, --collect, --read and --admin. You can combine
them, and repeat --send and --collect.`,
		Example: `  TOKEN=$(sudo bucket-relay token new --send files --expires 365d)
  (umask 077; sudo bucket-relay token new --collect files > client.token)
  sudo bucket-relay token new --read --expires 12h`,
	}
	flags := cmd.Flags()
	send := flags.StringArray("send", nil, "allow sending files to this `cluster`; '*' matches all clusters")
	collect := flags.StringArray("collect", nil, "allow receiving the files of this `cluster`; '*' matches all clusters")
	read := flags.Bool("read", false, "allow reading the status of all nodes")
	admin := flags.Bool("admin", false, "allow all operations")
	expires := flags.String("expires", "90d", "lifetime of the token, such as 365d or 12h")
	site := flags.String("site", "", "`name` under which a site with this token appears, whatever its configuration says")
	cli.CompleteFlag(cmd, "send", cli.CompleteFromNode(lookup.CompleteClusters))
	cli.CompleteFlag(cmd, "collect", cli.CompleteFromNode(lookup.CompleteClusters))
	cli.NoCompletion(cmd, "expires", "site")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		valid, err := httpapi.ParseDuration(*expires)
		if err != nil {
			return cli.Usage(fmt.Errorf("--expires %w", err))
		}
		req := httpapi.TokenRequest{Scopes: setup.ClusterScopes(*send, *collect), Valid: valid.String(), Site: *site}
		if *read {
			req.Scopes = append(req.Scopes, keyring.ScopeRead)
		}
		if *admin {
			req.Scopes = append(req.Scopes, keyring.ScopeAdmin)
		}
		if len(req.Scopes) == 0 {
			return cli.Usage(errors.New("give at least one scope: --send CLUSTER, --collect CLUSTER, --read or --admin"))
		}
		if err := c.ProtectOutput(); err != nil {
			return err
		}
		made, err := c.Node.NewToken(ctx, req)
		if err != nil {
			return err
		}
		explainToken(ctx, c, made)
		return cli.Show(c, made, nil, func(w io.Writer, t httpapi.Token) { fmt.Fprintln(w, t.Text) })
	})
}

// explainToken prints how to use a new token. It omits the token's text, to keep it out of logs.
func explainToken(ctx context.Context, c *cli.Call, t httpapi.Token) {
	fmt.Fprintf(c.Stderr, "token %s, %s, until %s; to revoke it, run %s\n",
		t.ID, strings.Join(t.Scopes, " "), t.Expires.Local().Format("2006-01-02 15:04 MST"), c.Suggest("token", "revoke", t.ID))
	collects := slices.ContainsFunc(t.Scopes, func(s string) bool { return strings.HasPrefix(s, keyring.ScopeCollect) })
	if target := curlTarget(ctx, c, t.Scopes); target != "" {
		ca := "  " + c.CommandLine("key", "ca") + " > ca.pem\n"
		cacertFlag := "--cacert ca.pem "
		if showsOwnCertificate(ctx, c.Node, target) {
			ca = ""
			cacertFlag = ""
		}
		fmt.Fprintf(c.Stderr, "to use it with curl, store it in the variable TOKEN and run:\n%s  curl %s-u \":$TOKEN\" %s\n", ca, cacertFlag, target)
	}
	if collects {
		fmt.Fprintf(c.Stderr, "to use it on a site, store it in a file of mode 0600 and configure:\n  network: { servers: [ %s ], token_file: /etc/bucket-relay/token }\n",
			strings.Join(serversOf(ctx, c.Node), ", "))
	}
}

// curlTarget returns example curl arguments for a token's scopes, or "" if the token can only
// collect.
func curlTarget(ctx context.Context, c *cli.Call, scopes []string) string {
	for _, scope := range scopes {
		if cluster, ok := strings.CutPrefix(scope, keyring.ScopeSend); ok {
			return "-T FILE " + collectorURL(ctx, c.Node, cluster)
		}
	}
	if slices.Contains(scopes, keyring.ScopeRead) || slices.Contains(scopes, keyring.ScopeAdmin) {
		return strings.Replace(c.Node.Addr(), "http://", "https://", 1) + "/v1/status"
	}
	return ""
}

// showsOwnCertificate reports whether the target presents the operator's own certificate, which curl
// trusts without --cacert.
func showsOwnCertificate(ctx context.Context, node *httpapi.Client, target string) bool {
	status, _ := node.Status(ctx) // on failure, assume the network's certificate
	_, address, _ := strings.Cut(target, "https://")
	address, _, _ = strings.Cut(address, "/")
	host, _, err := net.SplitHostPort(address)
	if status.HTTPS == nil || err != nil {
		return false
	}
	own := x509.Certificate{DNSNames: status.HTTPS.Names}
	return slices.Contains(status.HTTPS.Names, host) || own.VerifyHostname(host) == nil
}

// collectorURL returns an upload URL for a cluster.
func collectorURL(ctx context.Context, node *httpapi.Client, cluster string) string {
	table, _ := node.Clusters(ctx, 0, 0) // on failure, return a placeholder
	for name, is := range table.Clusters {
		first := slices.IndexFunc(is.Collectors, func(c httpapi.ClusterCollector) bool { return !c.External }) // curl cannot verify a client node
		if first >= 0 && (name == cluster || cluster == "*") {
			to := is.Collectors[first]
			return "https://" + net.JoinHostPort(to.Address, strconv.Itoa(to.Port)) + "/"
		}
	}
	return "https://HOST:PORT/"
}

// serversOf returns the URLs of members that a client can follow.
func serversOf(ctx context.Context, node *httpapi.Client) (urls []string) {
	members, _ := node.Members(ctx) // on failure, use the queried node
	for _, m := range members.Members {
		if m.HTTP != "" && m.State == "alive" && len(urls) < setup.MaxServers {
			urls = append(urls, "https://"+m.HTTP)
		}
	}
	if len(urls) == 0 {
		urls = append(urls, strings.Replace(node.Addr(), "http://", "https://", 1))
	}
	return urls
}

func newTokenList() *cobra.Command {
	return cli.NodeCommand(&cobra.Command{
		Use:   "ls",
		Short: "List tokens",
		Long: `List the network's tokens with their scopes, creator, expiry time and state, and
the inboxes and sites that use them. "(no device)" marks a site's token that no
site uses, such as an unused invitation.`,
		Example: `  sudo bucket-relay token ls
  sudo bucket-relay token ls --json | jq -r '.tokens[] | select(.by == "token 5f3c9a1d20b7e466") | .id'`,
	}, func(ctx context.Context, c *cli.Call) error {
		all, err := c.Node.Tokens(ctx)
		if err != nil {
			return err
		}
		sites, _ := c.Node.Sites(ctx) // a static network has no sites
		return cli.Show(c, newTokensReport(all, sites.Sites), nil, func(w io.Writer, all tokensReport) {
			printTokens(w, all, lookup.LoadCatalog(ctx, c.Node))
		})
	})
}

// tokensReport is the response of GET /v1/tokens plus the sites that use each token.
type tokensReport struct {
	Tokens []usedToken `json:"tokens"`
}

type usedToken struct {
	httpapi.Token
	Sites []string `json:"sites,omitempty"` // sorted names
}

func newTokensReport(all httpapi.TokenList, sites []httpapi.Site) tokensReport {
	users := map[string][]string{}
	for _, s := range sites {
		users[s.Token] = append(users[s.Token], s.Name)
	}
	report := tokensReport{make([]usedToken, len(all.Tokens))}
	for i, t := range all.Tokens {
		report.Tokens[i] = usedToken{t, users[t.ID]}
	}
	return report
}

func printTokens(w io.Writer, all tokensReport, known httpapi.Catalog) {
	out := console.NewTable("ID", "SCOPES", "MADE BY", "MADE", "ENDS", "STATE", "INBOXES", "SITES")
	bySite := func(a, b usedToken) int {
		return cmp.Or(httpapi.CompareNames(cmp.Or(a.Site, firstNames(a.Sites)), cmp.Or(b.Site, firstNames(b.Sites))), a.Made.Compare(b.Made))
	}
	for _, t := range slices.SortedStableFunc(slices.Values(all.Tokens), bySite) {
		sites := firstNames(t.Sites)
		if sites == "" && t.Site != "" {
			sites = t.Site + " (no device)"
		}
		out.Add(t.ID, strings.Join(t.Scopes, " "), t.By, t.Made.Local().Format(time.DateOnly), t.Expires.Local().Format(view.ExpiryLayout),
			view.TokenState(t.Expires, t.Revoked), lookup.JoinCollectors(known, t.Collectors), sites)
	}
	cli.PrintOr(w, out, "there are no tokens")
}

// firstNames joins the first few names and counts the others, because a whole fleet may share one token.
func firstNames(names []string) string {
	const few = 3
	if len(names) <= few {
		return strings.Join(names, " ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:few], " "), len(names)-few)
}

func newTokenRevoke() *cobra.Command {
	return cli.NodeCommand(&cobra.Command{
		Use:        "revoke ID",
		SuggestFor: []string{"rm", "remove", "delete"},
		Short:      "Revoke a token",
		Long: `Revoke a token on all nodes. Its inboxes receive no more files, and the files
that are queued for them are kept. Tokens that were created with it stay valid;
'bucket-relay token ls' shows the creator of each token.

To lock out a site, use 'bucket-relay sites revoke', which finds all its tokens.`,
		Example:           `  sudo bucket-relay token revoke 5f3c9a1d20b7e466`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.FirstArgOnly(cli.CompleteFromNode(tokenIDs)),
	}, func(ctx context.Context, c *cli.Call) error {
		if err := c.Node.RevokeToken(ctx, c.Args[0]); err != nil {
			return lookup.WithSiteHint(ctx, c, err, "revoke")
		}
		printRevokedCollectors(ctx, c)
		view.WarnOfAbsentMembers(ctx, c)
		return c.Done("revoked", c.Args[0], "token %s is revoked")
	})
}

// printRevokedCollectors prints the collectors registered with a revoked token and the commands that remove them.
func printRevokedCollectors(ctx context.Context, c *cli.Call) {
	all, err := c.Node.Tokens(ctx)
	if err != nil {
		fmt.Fprintf(c.Stderr, "cannot list the inboxes that are registered with this token (%v); see %s\n",
			cli.Explain(err), c.Suggest("token", "ls"))
		return
	}
	i := slices.IndexFunc(all.Tokens, func(t httpapi.Token) bool { return t.ID == c.Args[0] })
	if i < 0 || len(all.Tokens[i].Collectors) == 0 {
		return
	}
	site := all.Tokens[i].Site
	isSuccessor := func(t httpapi.Token) bool {
		return t.Site == site && t.ID != c.Args[0] && !t.Revoked && t.Expires.After(time.Now())
	}
	if site != "" && slices.ContainsFunc(all.Tokens, isSuccessor) {
		fmt.Fprintf(c.Stderr, "%s has another token; the queued files are kept, and the device with that token takes over the inboxes; check with %s\n",
			console.Printable(site), c.Suggest("collectors"))
		return
	}
	fmt.Fprintln(c.Stderr, "the inboxes that are registered with this token receive no more files, and their queued files are kept; to remove the inboxes, run:")
	known := lookup.LoadCatalog(ctx, c.Node)
	for _, id := range all.Tokens[i].Collectors {
		fmt.Fprintln(c.Stderr, "  "+c.CommandLine("collectors", "rm", known.Argument(id)))
	}
}

// tokenIDs completes the ids of tokens that are not revoked.
func tokenIDs(ctx context.Context, c *httpapi.Client) (found []string, err error) {
	all, err := c.Tokens(ctx)
	for _, t := range all.Tokens {
		if !t.Revoked {
			found = append(found, cobra.CompletionWithDesc(t.ID, strings.Join(t.Scopes, " ")))
		}
	}
	return found, err
}
