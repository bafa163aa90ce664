package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// connect returns a client for the node that --addr or its variable selects, or by default for the node of this
// machine. It writes to notes if it uses [FallbackAddr].
func connect(ctx context.Context, cmd *cobra.Command, notes io.Writer) (*httpapi.Client, error) {
	addr := os.Getenv(AddrVar)
	isGiven := false
	if flag := cmd.Flag("addr"); flag != nil { // the set-up commands lack the flag, but complete names from the node
		addr = flag.Value.String()
		isGiven = flag.Changed
	}
	if addr != "" || isGiven {
		return connectWith(credentials.Find, cmd, addr)
	}
	return connectToLocal(ctx, cmd, credentials.FindLocalNode(), credentials.Find, notes)
}

// ConnectToLocal sets c.Node to this machine's node, for a local command that needs it in some cases. The caller must close it.
func (c *Call) ConnectToLocal(ctx context.Context) (err error) {
	plain := &cobra.Command{} // the command's own --proxy has another meaning
	c.Node, err = connect(ctx, plain, c.Stderr)
	return err
}

// ConfiguredNodeCommand is like [NodeCommand], for a command that works on the running node of a configuration. The
// command takes the node's address from the configuration, and its token from the configured data directory. --addr and
// the variables for the address and the token take precedence.
func ConfiguredNodeCommand(
	cmd *cobra.Command, load func() (config.Config, error), run func(context.Context, *Call, config.Config) error,
) *cobra.Command {
	addr := addNodeFlags(cmd)
	return LocalCommand(cmd, func(ctx context.Context, c *Call) error {
		cfg, err := load()
		if err != nil {
			return err
		}
		find := func() (httpapi.Access, error) { return credentials.FindIn(cfg.DataDir) }
		if *addr != "" {
			c.Node, err = connectWith(find, cmd, *addr)
		} else {
			local := credentials.LocalNode{Address: setup.LocalAddress(cfg.HTTP), DataDir: cfg.DataDir}
			c.Node, err = connectToLocal(ctx, cmd, local, find, c.Stderr)
		}
		if err != nil {
			return Usage(err)
		}
		defer c.Node.Close()
		c.nameNodeOnChange(ctx)
		return run(ctx, c, cfg)
	})
}

// nameNodeOnChange makes a command that changes something name its node on a terminal. Under cron, the line would
// cause a mail.
func (c *Call) nameNodeOnChange(ctx context.Context) {
	if _, isTerminal := console.Width(c.Stderr); !isTerminal {
		return
	}
	c.Node.OnFirstChange(ctx, func(name string) {
		node := "the node"
		if name != "" {
			node = "node " + console.Printable(name)
		}
		fmt.Fprintf(c.Stderr, "reached %s at %s\n", node, c.Node.Addr())
	})
}

// findAccess looks up the credentials for a node.
type findAccess func() (httpapi.Access, error)

func connectWith(find findAccess, cmd *cobra.Command, addr string) (*httpapi.Client, error) {
	a, err := find()
	if err != nil {
		return nil, err
	}
	a.Route, err = ProxyRoute(cmd, "")
	if err != nil {
		return nil, err
	}
	if a.Secure == nil && strings.HasPrefix(addr, "https://") {
		return nil, fmt.Errorf("%s requires a token, but none was found\n%s", addr, missingTokenHint())
	}
	a.AwaitsElection = true
	return httpapi.NewClientWith(a, addr)
}

// missingTokenHint returns the remedy for a command that has no token for a member.
func missingTokenHint() string {
	cfg, err := LoadConfigFile("")
	if err != nil || cfg.Security.TokenFile == "" {
		return credentials.TokenHint
	}
	return fmt.Sprintf("This machine is a site. Omit --addr to use its node, or set %s=%s to use the site's token, which has only the site's rights.",
		credentials.TokenVar, cfg.Security.TokenFile)
}

const proxyVar = "BUCKET_RELAY_PROXY"

// addNodeFlags adds --addr and --proxy. The proxy's variable is not the flag's default, because the help would show its
// password.
func addNodeFlags(cmd *cobra.Command) (addr *string) {
	addr = cmd.Flags().String("addr", os.Getenv(AddrVar), "address of the node: host, host:port or URL ($"+AddrVar+"; default: http in the configuration, then "+DefaultAddr+")")
	cmd.Flags().String("proxy", "", "`URL` of an HTTP proxy, or env for HTTPS_PROXY ($"+proxyVar+")")
	NoCompletion(cmd, "addr", "proxy")
	return addr
}

// ProxyRoute returns the route of a command's connections, which is nil without a proxy. The flag and the variable
// take precedence over configured, which is a value of network.proxy or "".
func ProxyRoute(cmd *cobra.Command, configured string) (dial.Route, error) {
	source := proxyVar
	setting := os.Getenv(proxyVar)
	if setting == "" {
		source = "network.proxy"
		setting = configured
	}
	if flag := cmd.Flag("proxy"); flag != nil && flag.Changed {
		source = "--proxy"
		setting = flag.Value.String()
	}
	route, err := proxy.Route(setting)
	if err != nil {
		return nil, fmt.Errorf("%s is %w", source, err)
	}
	return route, nil
}

// FallbackAddr is where a command looks for the node if nothing answers at the configured address. Only tests change
// it, so that they cannot reach a real node. The empty string turns the fallback off.
var FallbackAddr = DefaultAddr

// probeTimeout limits an attempt to connect that only tests whether a node of this machine listens.
const probeTimeout = 2 * time.Second

// connectToLocal returns a client for a node of this machine. It uses [FallbackAddr], and says so in notes, only if the
// node there can be the local node. Otherwise a command for a stopped node would act on another node.
func connectToLocal(
	ctx context.Context, cmd *cobra.Command, local credentials.LocalNode, find findAccess, notes io.Writer,
) (*httpapi.Client, error) {
	if !onlyFallbackAnswers(ctx, cmd, local.Address) {
		return connectWith(find, cmd, local.Address)
	}
	client, status, err := connectToFallback(ctx, cmd, find)
	if err != nil {
		return nil, err
	}
	if !local.MayBe(status.NodeID, status.Name) {
		client.Close()
		return connectWith(find, cmd, local.Address) // the command reports that the node is down
	}
	fmt.Fprintf(notes, "note: nothing answers at the configured address %s, so this command uses the node at %s\n", local.Address, FallbackAddr)
	return client, nil
}

// connectToFallback returns a client for [FallbackAddr], and the status of its node if that responds. It is either another
// node, or the configured node with an address that the file does not have.
func connectToFallback(ctx context.Context, cmd *cobra.Command, find findAccess) (*httpapi.Client, httpapi.Status, error) {
	ctx = httpapi.WithResponseTime(ctx, probeTimeout)
	if client, err := connectWith(credentials.FindUnconfigured, cmd, FallbackAddr); err == nil {
		if status, err := client.Status(ctx); err == nil {
			return client, status, nil
		}
		client.Close()
	}
	client, err := connectWith(find, cmd, FallbackAddr)
	if err != nil {
		return nil, httpapi.Status{}, err
	}
	status, _ := client.Status(ctx) // the command's own request reports a failure
	return client, status, nil
}

// onlyFallbackAnswers reports whether [FallbackAddr] accepts a connection, and the configured address does not. The
// command decides before its first request, so a request is never repeated at another address.
func onlyFallbackAnswers(ctx context.Context, cmd *cobra.Command, configured string) bool {
	route, err := ProxyRoute(cmd, "")
	if err != nil || FallbackAddr == "" || configured == FallbackAddr { // connectWith reports the error
		return false
	}
	answers := func(addr string) bool {
		conn, err := route.Dial(ctx, dial.Dialer{Timeout: probeTimeout}, addr)
		if err != nil {
			return false
		}
		_ = conn.Close() // nothing was written
		return true
	}
	return !answers(configured) && answers(FallbackAddr)
}
