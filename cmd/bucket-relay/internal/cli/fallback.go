package cli

import (
	"context"
	"fmt"
	"io"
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
