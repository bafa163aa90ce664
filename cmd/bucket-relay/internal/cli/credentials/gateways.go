package credentials

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// ErrNoGateway is returned if all connections should pass through a gateway, but none is known.
var ErrNoGateway = errors.New("--tunnel needs a token, and the https:// address of a member in --addr")

// gateways describes the members through which `send` reaches collectors.
type gateways struct {
	servers []string // https URLs; empty if none is known
	always  bool     // also for collectors with an open port
}

// findGateways returns the gateways of a command. A member is its own gateway. A node with a tunnel
// names its servers, and the command then uses them as that node does.
func findGateways(ctx context.Context, node *httpapi.Client, always bool) (gateways, error) {
	if strings.HasPrefix(node.Addr(), "https://") {
		return gateways{[]string{node.Addr()}, always}, nil
	}
	status, _ := node.Status(ctx) // reading the table reports a node that does not respond
	var found gateways
	for _, t := range status.Tunnels {
		found = gateways{append(found.servers, t.Server), true}
	}
	if always && !found.always {
		return found, ErrNoGateway
	}
	return found, nil
}

// certify asks the node, or else its gateways, to certify a public key.
func (g gateways) certify(
	ctx context.Context, node *httpapi.Client, a httpapi.Access, do func(context.Context, *httpapi.Client) error,
) (err error) {
	if len(g.servers) == 0 || g.servers[0] == node.Addr() {
		return do(ctx, node)
	}
	for _, server := range g.servers {
		member, failure := httpapi.NewPeerClient(a, server)
		if failure == nil {
			failure = do(ctx, member)
			member.Close()
		}
		if failure == nil {
			return nil
		}
		err = cmp.Or(err, failure)
	}
	return err
}
