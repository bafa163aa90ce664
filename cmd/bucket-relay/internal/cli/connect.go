package cli

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/credentials"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/proxy"
)

// connect returns a client for the node at addr.
func connect(cmd *cobra.Command, addr string) (*httpapi.Client, error) {
	a, err := credentials.Find()
	if err == nil {
		a.Route, err = ProxyRoute(cmd)
	}
	if err != nil {
		return nil, err
	}
	if a.Secure == nil && strings.HasPrefix(addr, "https://") {
		return nil, fmt.Errorf("%s requires a token, but none was found\n%s", addr, credentials.TokenHint)
	}
	return httpapi.NewClientWith(a, addr)
}

const proxyVar = "BUCKET_RELAY_PROXY"

// addProxyFlag adds --proxy. The variable is not the flag's default, because the help would show its
// password.
func addProxyFlag(cmd *cobra.Command) {
	cmd.Flags().String("proxy", "", "`URL` of an HTTP proxy, or env for HTTPS_PROXY ($"+proxyVar+")")
	NoCompletion(cmd, "proxy")
}

// ProxyRoute returns the route of a command's connections, which is nil without a proxy.
func ProxyRoute(cmd *cobra.Command) (dial.Route, error) {
	source, setting := proxyVar, os.Getenv(proxyVar)
	if flag := cmd.Flag("proxy"); flag != nil && flag.Changed {
		source, setting = "--proxy", flag.Value.String()
	}
	route, err := proxy.Route(setting)
	if err != nil {
		return nil, fmt.Errorf("%s is %w", source, err)
	}
	return route, nil
}
