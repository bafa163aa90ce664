package statuscmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// pageLink is the result of the command page.
type pageLink struct {
	URL     string    `json:"url"`
	Expires time.Time `json:"expires,omitzero"` // absent if the page needs no login
}

// NewPage returns the command page.
func NewPage() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "page",
		Short: "Print a link that opens the web page logged in",
		Long: `Print a link that opens a node's web page without asking for a token. The link
works once, within 5 minutes. The session has the rights of the command's token.

The browser warns about the certificate, because the network signs it. To end
the warning, import the output of 'bucket-relay key ca' as an authority, or give
the node your own certificate with the setting https.`,
		Example: `  sudo bucket-relay page
  sudo bucket-relay page --invite
  sudo bucket-relay page --host relay.example.com`,
	}
	host := cmd.Flags().String("host", "", "host or host:port by which the browser reaches the node (default: the address for sites, or --addr)")
	invite := cmd.Flags().Bool("invite", false, "let the session invite new sites; needs the scope admin")
	cli.NoCompletion(cmd, "host")
	return cli.NodeCommand(cmd, func(ctx context.Context, c *cli.Call) error {
		chosen, err := url.Parse("//" + *host)
		isHost := err == nil && chosen.Host == *host && chosen.Hostname() != ""
		if *host != "" && !isHost {
			return cli.Usage(fmt.Errorf("--host %q: want a host or host:port, with an IPv6 address in brackets", *host))
		}
		to, err := url.Parse(c.Node.Addr())
		if err != nil {
			return err
		}
		newLink := c.Node.NewLoginLink
		if *invite {
			newLink = c.Node.NewInvitingLoginLink
		}
		link, err := newLink(ctx)
		if err != nil {
			return err
		}
		if *host != "" {
			to.Host = strings.TrimSuffix(net.JoinHostPort(chosen.Hostname(), cmp.Or(chosen.Port(), to.Port())), ":")
		} else if !cmd.Flags().Changed("addr") && os.Getenv(cli.AddrVar) == "" {
			to.Host = cmp.Or(link.Address, to.Host)
		}
		var result pageLink
		to.Path = "/"
		valid := time.Duration(link.ValidS) * time.Second
		if link.Code != "" {
			if err := c.ProtectOutput(); err != nil {
				return err
			}
			to.Path = httpapi.PathLogin
			to.Fragment = link.Code
			result.Expires = time.Now().Add(valid).UTC().Truncate(time.Second)
		}
		result.URL = to.String()
		return cli.Show(c, result, nil, func(w io.Writer, result pageLink) {
			fmt.Fprintln(w, result.URL)
			explainLink(c, to, valid)
		})
	})
}

// explainLink says how to use a link. valid is 0 if the page needs no login.
func explainLink(c *cli.Call, link *url.URL, valid time.Duration) {
	w := c.Stderr
	if valid > 0 {
		fmt.Fprintf(w, "\nOpen this link within %.0f minutes. It works once, and logs in anyone who opens it.\n", valid.Minutes())
	}
	if valid > 0 && link.Scheme == "https" {
		fmt.Fprintf(w, `The browser warns about the certificate unless it trusts the network's own
authority. The connection is encrypted, but the browser cannot verify the node.
Continue only on a network that you trust. To avoid the warning, import the output
of %s into the browser, or set https in the node's configuration.
`, c.Suggest("key", "ca"))
	}
	if ip, err := netip.ParseAddr(link.Hostname()); err == nil && ip.IsLoopback() && link.Port() != "" {
		fmt.Fprintf(w, "If the browser is on another machine, first run this there:\n  ssh -L %s %s\n",
			config.ShellWord(link.Host+":"+link.Host), config.ShellWord(sshDestination()))
	}
}

// sshDestination returns the operator's login on this machine.
func sshDestination() string {
	host, err := os.Hostname()
	if err != nil {
		return "THIS-MACHINE"
	}
	return strings.TrimPrefix(cmp.Or(os.Getenv("SUDO_USER"), os.Getenv("USER"))+"@"+host, "@")
}
