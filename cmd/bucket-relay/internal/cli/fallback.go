package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// FallbackAddr is where a command looks for the node if nothing answers at the configured address. Only tests change
// it, so that they cannot reach a real node. The empty string turns the fallback off.
var FallbackAddr = DefaultAddr

// probeTimeout limits an attempt to connect that only tests whether a node of this machine listens.
const probeTimeout = 2 * time.Second

// connectToFallback returns a client for [FallbackAddr], and the id of its node, or "". That node is either another node,
// or the configured node with an address that the file does not have.
func connectToFallback(ctx context.Context, cmd *cobra.Command) (_ *httpapi.Client, nodeID string, _ error) {
	ctx = httpapi.WithResponseTime(ctx, probeTimeout)
	if client, err := connectWith(credentials.FindUnconfigured, cmd, FallbackAddr); err == nil {
		if status, err := client.Status(ctx); err == nil {
			return client, status.NodeID, nil
		}
		client.Close()
	}
	client, err := connectWith(credentials.Find, cmd, FallbackAddr)
	if err != nil {
		return nil, "", err
	}
	status, _ := client.Status(ctx) // the command's own request reports a failure
	return client, status.NodeID, nil
}

// needsOwnNode reports whether a command must not take another node for the configured node. A monitor or a script
// would take its success as evidence, or its effect cannot be undone.
func needsOwnNode(cmd *cobra.Command) bool {
	name := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	isCheck := name == "status" && cmd.Flags().Changed("check")
	return isCheck || slices.Contains([]string{"wait", "leave", "rejoin", "queue drop", "dead rm", "snapshot restore"}, name)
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

func printFallbackNote(w io.Writer, configured string) {
	fmt.Fprintf(w, "note: nothing answers at the configured address %s, so this command uses the node at %s\n", configured, FallbackAddr)
}
