package setupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
)

// verifyServers sends an authenticated request to each server of an invitation. The credential also
// authenticates the server, so a server of another network never sees it. One working server is enough,
// because the node tolerates the failure of the others. It returns the servers to configure, with a
// fallback address in place of each host name that does not work. hint is the remedy if no server works.
func (m *machine) verifyServers(ctx context.Context, c *cli.Call, p setup.Plan, hint string) ([]string, error) {
	access, err := launch.InvitedAccess(p)
	if err != nil {
		return nil, err
	}
	access.Route, err = proxy.Route(p.Proxy)
	if err != nil {
		return nil, cli.Usage(fmt.Errorf("--proxy: %w", err))
	}
	fmt.Fprintf(c.Details(), "verifying %s\n", strings.Join(p.Servers, ", "))
	servers, errs := launch.FindServers(ctx, access, p, 0)
	var failures []string
	rejected := false
	for i, err := range errs {
		if servers[i] != p.Servers[i] {
			fmt.Fprintf(c.Details(), "note: %s does not work from here, so the node will use %s; if that address changes, edit network.servers in %s\n", p.Servers[i], servers[i], p.ConfigFile)
		}
		if err != nil {
			failures = append(failures, p.Servers[i]+": "+verifyFailure(err))
			rejected = rejected || launch.IsRejection(err)
		}
	}
	switch list := strings.Join(failures, "\n  "); {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case rejected:
		invite := "--replace"
		if p.IsMember() {
			invite = "--member"
		}
		return nil, fmt.Errorf("the network rejects the invitation; nothing was changed\n  %s\nCreate a new invitation with '%sbucket-relay invite %s %s' on a member", list, service.Sudo, p.Name, invite)
	case len(failures) == len(p.Servers):
		return nil, fmt.Errorf("no server could be verified; nothing was changed\n  %s\n%s", list, hint)
	}
	for _, failure := range failures {
		fmt.Fprintf(c.Stderr, "warning: %s; the node will use the other servers and keep trying this one\n", failure)
	}
	table, _ := launch.ReadTable(ctx, access, servers[slices.Index(errs, nil)]) // an error only makes the output less specific
	m.clusters = table.Clusters
	return servers, nil
}

const verifyHint = "Check that this machine can reach these addresses. A site that must use an HTTP proxy needs --proxy, and 'bucket-relay invite --server' " +
	"names other addresses. To configure the machine without a connection, use --offline."

// renewHint replaces verifyHint for a renewal, which does not use the servers of the invitation.
func renewHint(p setup.Plan) string {
	return fmt.Sprintf("Check that this machine can reach these addresses. If the members have moved, set network.servers in %s to [%s], "+
		"repeat this command, and restart the node. To replace the token without a connection, use --offline.", p.ConfigFile, strings.Join(p.Servers, ", "))
}

// verifyFailure describes an error without the remedies that apply only to other commands.
func verifyFailure(err error) string {
	if p, ok := errors.AsType[*httpapi.Problem](err); ok && p.Detail != "" {
		return p.Detail
	}
	switch {
	case errors.Is(err, keyring.ErrOtherKey):
		return "the server belongs to another network, or the network key has been replaced"
	case errors.Is(err, keyring.ErrPlain) && !errors.Is(err, keyring.ErrHungUp):
		return "the server does not use encryption, so it is not a member of this network"
	}
	return err.Error()
}
