package main

import (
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

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/console"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func newToken() *cobra.Command {
	return parentCommand(&cobra.Command{
		Use:   "token",
		Short: "Let services, people and client nodes into a closed network",
		Long: `A network with a key is closed: whoever is no member needs a token. It says what its holder
may do and until when, every node checks it by itself, and it can be revoked.

The commands need a token of scope admin themselves. On a node's machine they find the one that
the node keeps in its data directory; elsewhere $` + tokenVar + ` names a file.`,
	}, newTokenNew(), newTokenList(), newTokenRevoke())
}

// Token scopes, as the API spells them.
const (
	scopeRead    = "read"
	scopeAdmin   = "admin"
	scopeSend    = "send:"
	scopeCollect = "collect:"
)

func newTokenNew() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "new --send CLUSTER | --collect CLUSTER | --read | --admin",
		Short: "Make a token",
		Long: `Make a token and print it, alone, on standard output. How to use it is on standard error.
Nobody can be asked for its text again: keep it, or make another one.

  --send CLUSTER      may put files into the inboxes of a cluster
  --collect CLUSTER   may run collectors of a cluster, and so gets what is sent there
  --read              may see all that the nodes tell of themselves, and the page
  --admin             may do everything but be a member

They can be combined, and --send and --collect repeated; '*' is every cluster. The first token
needs all nodes of the network to know tokens: no node can go back to an older version after it.`,
		Example: `  TOKEN=$(bucket-relay token new --send orders --expires 365d)
  bucket-relay token new --send '*' --collect invoices > client.token
  bucket-relay token new --read --expires 12h`,
	}
	flags := cmd.Flags()
	send := flags.StringArray("send", nil, "put files into this cluster; '*' is every one")
	collect := flags.StringArray("collect", nil, "run collectors of this cluster; '*' is every one")
	read := flags.Bool("read", false, "see everything")
	admin := flags.Bool("admin", false, "do everything")
	expires := flags.String("expires", "90d", "when it ends: 365d, 12h")
	completeFlag(cmd, "send", knownBy(clusterNames))
	completeFlag(cmd, "collect", knownBy(clusterNames))
	noCompletion(cmd, "expires")
	return nodeCommand(cmd, func(ctx context.Context, c *call) error {
		valid, err := parseSpan(*expires)
		if err != nil {
			return usageError{fmt.Errorf("--expires %w", err)}
		}
		req := httpapi.TokenRequest{Valid: valid.String()}
		for _, cluster := range *send {
			req.Scopes = append(req.Scopes, scopeSend+cluster)
		}
		for _, cluster := range *collect {
			req.Scopes = append(req.Scopes, scopeCollect+cluster)
		}
		if *read {
			req.Scopes = append(req.Scopes, scopeRead)
		}
		if *admin {
			req.Scopes = append(req.Scopes, scopeAdmin)
		}
		if len(req.Scopes) == 0 {
			return usageError{errors.New("say what the token is for: --send CLUSTER, --collect CLUSTER, --read or --admin")}
		}
		made, err := c.node.NewToken(ctx, req)
		if err != nil {
			return err
		}
		explainToken(ctx, c, made)
		return show(c, made, nil, func(w io.Writer, t httpapi.Token) { fmt.Fprintln(w, t.Text) })
	})
}

// parseSpan parses a duration in days, such as 90d, or in the format of time.ParseDuration.
func parseSpan(text string) (time.Duration, error) {
	if days, ok := strings.CutSuffix(text, "d"); ok {
		if n, err := strconv.ParseUint(days, 10, 16); err == nil {
			return time.Duration(n) * 24 * time.Hour, nil
		}
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0, fmt.Errorf("%q: want a time span such as 365d or 12h", text)
	}
	return d, nil
}

// explainToken prints how to use a new token. It omits the token's text, to keep it out of logs.
func explainToken(ctx context.Context, c *call, t httpapi.Token) {
	fmt.Fprintf(c.stderr, "token %s, %s, until %s; 'bucket-relay token revoke %s' ends it\n",
		t.ID, strings.Join(t.Scopes, " "), t.Expires.Local().Format("2006-01-02 15:04 MST"), t.ID)
	collects := slices.ContainsFunc(t.Scopes, func(s string) bool { return strings.HasPrefix(s, scopeCollect) })
	if target := curlTarget(ctx, c, t.Scopes); target != "" {
		ca, believe := "  bucket-relay key ca > ca.pem\n", "--cacert ca.pem "
		if showsOwnCertificate(ctx, c.node, target) {
			ca, believe = "", ""
		}
		fmt.Fprintf(c.stderr, "with curl, when TOKEN holds it:\n%s  curl %s-u \":$TOKEN\" %s\n", ca, believe, target)
	}
	if collects {
		fmt.Fprintf(c.stderr, "in the configuration of a client node, when a file of mode 0600 holds it:\n  network: { servers: [ %s ], token_file: /etc/bucket-relay/token }\n",
			strings.Join(serversOf(ctx, c.node), ", "))
	}
}

// curlTarget returns example curl arguments for a token's scopes, or "" if the token can only
// collect.
func curlTarget(ctx context.Context, c *call, scopes []string) string {
	for _, scope := range scopes {
		if cluster, ok := strings.CutPrefix(scope, scopeSend); ok {
			return "-T FILE " + collectorURL(ctx, c.node, cluster)
		}
	}
	if slices.Contains(scopes, scopeRead) || slices.Contains(scopes, scopeAdmin) {
		return strings.Replace(c.node.Addr(), "http://", "https://", 1) + "/v1/status"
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
	return "https://COLLECTOR:PORT/"
}

// mostServers is how many servers the example configuration lists. A client needs only one to be
// reachable.
const mostServers = 3

// serversOf returns the URLs of members that a client can follow.
func serversOf(ctx context.Context, node *httpapi.Client) (urls []string) {
	members, _ := node.Members(ctx) // on failure, use the queried node
	for _, m := range members.Members {
		if m.HTTP != "" && m.State == "alive" && len(urls) < mostServers {
			urls = append(urls, "https://"+m.HTTP)
		}
	}
	if len(urls) == 0 {
		urls = append(urls, strings.Replace(node.Addr(), "http://", "https://", 1))
	}
	return urls
}

func newTokenList() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "ls",
		Short: "List the tokens of the network",
		Long: `List the tokens that the network knows: what each allows, who made it, when it ends, and
which collectors are registered with it. These stay when it is over, and get nothing.
Those that ended more than 30 days ago are left out, and so are those that the nodes
keep for the commands of their machines.`,
		Example: `  bucket-relay token ls
  bucket-relay token ls --json | jq -r '.tokens[] | select(.by == "token 5f3c9a1d20b7e466") | .id'`,
	}, func(ctx context.Context, c *call) error {
		all, err := c.node.Tokens(ctx)
		return show(c, all, err, printTokens)
	})
}

func printTokens(w io.Writer, all httpapi.TokenList) {
	out := console.NewTable("ID", "SCOPES", "MADE BY", "MADE", "ENDS", "STATE", "COLLECTORS")
	for _, t := range all.Tokens {
		out.Add(t.ID, strings.Join(t.Scopes, " "), t.By, t.Made.Local().Format(time.DateOnly), t.Expires.Local().Format(tokenEnds),
			tokenState(t.Expires, t.Revoked), strings.Join(t.Collectors, " "))
	}
	printOr(w, out, "there are no tokens")
}

const tokenEnds = "2006-01-02 15:04"

func tokenState(expires time.Time, revoked bool) string {
	switch {
	case revoked:
		return "revoked"
	case time.Now().After(expires):
		return "over"
	}
	return "valid"
}

func newTokenRevoke() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use: "revoke ID", SuggestFor: []string{"rm", "remove", "delete"},
		Short: "Have all nodes refuse a token from now on",
		Long: `Have all nodes refuse a token, by its id. What is under way with it is cut. A node that is
cut off from the network learns of it when it is back. Collectors that are registered with it
get nothing any more. They stay in the table, so that nothing is lost that waits for them, until
the commands that are printed remove them.

Tokens that were made with it stay valid: 'token ls' says who made which. To lock out somebody
who had the network key, replace the key.`,
		Example:           `  bucket-relay token revoke 5f3c9a1d20b7e466`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: firstOf(knownBy(tokenIDs)),
	}, func(ctx context.Context, c *call) error {
		if err := c.node.RevokeToken(ctx, c.args[0]); err != nil {
			return err
		}
		tellLeft(ctx, c)
		return c.done("revoked", c.args[0], "token %s is revoked")
	})
}

// tellLeft prints the collectors registered with a revoked token and the commands that remove them.
func tellLeft(ctx context.Context, c *call) {
	all, err := c.node.Tokens(ctx)
	if err != nil {
		fmt.Fprintf(c.stderr, "the collectors that it leaves behind are not known (%v): 'bucket-relay token ls' tells\n", explain(err))
		return
	}
	i := slices.IndexFunc(all.Tokens, func(t httpapi.Token) bool { return t.ID == c.args[0] })
	if i < 0 || len(all.Tokens[i].Collectors) == 0 {
		return
	}
	fmt.Fprintln(c.stderr, "collectors that are registered with it get nothing any more, and what waits for them is kept; to remove them:")
	for _, id := range all.Tokens[i].Collectors {
		fmt.Fprintln(c.stderr, "  bucket-relay collectors rm "+id)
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
