package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/proxy"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// verifyServers sends an authenticated request to each server of an invitation. The credential also
// authenticates the server, so a server of another network never sees it. One working server is enough,
// because the node tolerates the failure of the others. It returns the servers to configure, with a
// fallback address in place of each host name that does not work.
func verifyServers(ctx context.Context, c *call, p setup.Plan) ([]string, error) {
	access, err := invitedAccess(p)
	if err != nil {
		return nil, err
	}
	if access.Route, err = proxy.Route(p.Proxy); err != nil {
		return nil, badUsage(fmt.Errorf("--proxy: %w", err))
	}
	fmt.Fprintf(c.stderr, "verifying %s\n", strings.Join(p.Servers, ", "))
	servers, errs := findServers(ctx, access, p)
	var failures []string
	rejected := false
	for i, err := range errs {
		if servers[i] != p.Servers[i] {
			fmt.Fprintf(c.stderr, "note: %s does not work from here, so the node will use %s; if that address changes, edit network.servers in %s\n", p.Servers[i], servers[i], p.ConfigFile)
		}
		if err != nil {
			failures = append(failures, p.Servers[i]+": "+verifyFailure(err))
			rejected = rejected || isRejection(err)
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
		return nil, fmt.Errorf("the network rejects the invitation; nothing was changed\n  %s\nCreate a new invitation with 'bucket-relay invite %s %s'", list, p.Name, invite)
	case len(failures) == len(p.Servers):
		return nil, fmt.Errorf("no server could be verified; nothing was changed\n  %s\n%s", list, verifyHint)
	}
	for _, failure := range failures {
		fmt.Fprintf(c.stderr, "warning: %s; the node will use the other servers and keep trying this one\n", failure)
	}
	return servers, nil
}

// findServers verifies all servers of a plan at once. For each server, it returns the address to use and any error.
func findServers(ctx context.Context, access httpapi.Access, p setup.Plan) ([]string, []error) {
	if p.Existing == setup.Renew { // the node keeps its servers
		p.Fallbacks = nil
	}
	servers, errs := make([]string, len(p.Servers)), make([]error, len(p.Servers))
	var wg sync.WaitGroup
	for i, server := range p.Servers {
		wg.Go(func() { servers[i], errs[i] = findServer(ctx, access, server, p.Fallbacks[server]) })
	}
	wg.Wait()
	return servers, errs
}

// findServer verifies a server. If that fails, it returns the first fallback that reaches a member.
func findServer(ctx context.Context, access httpapi.Access, server string, fallbacks []string) (string, error) {
	err := verifyServer(ctx, access, server)
	if err == nil || isRejection(err) || len(fallbacks) == 0 {
		return server, err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make([]chan error, len(fallbacks))
	for i, fallback := range fallbacks {
		results[i] = make(chan error, 1)
		wg.Go(func() { results[i] <- verifyServer(ctx, access, fallback) })
	}
	for i, result := range results {
		if err := <-result; err == nil {
			return fallbacks[i], nil
		} else if isRejection(err) {
			return server, err
		}
	}
	return server, fmt.Errorf("%w (also tried %s)", err, strings.Join(fallbacks, ", "))
}

// isRejection reports whether a member of the network has refused the credential.
func isRejection(err error) bool {
	return errors.Is(err, httpapi.ErrNoToken) || errors.Is(err, httpapi.ErrForbidden)
}

const verifyHint = "Check that this machine can reach these addresses. A site behind a proxy needs --proxy, and 'bucket-relay invite --server' " +
	"names other addresses. To configure the machine without a connection, use --offline."

// invitedAccess returns the credentials in an invitation.
func invitedAccess(p setup.Plan) (httpapi.Access, error) {
	if p.IsMember() {
		ring, err := keyring.ParseRing(p.Keys)
		if err != nil {
			return httpapi.Access{}, err
		}
		guard := keyring.NewGuard(keyring.NewMember(ring, keyring.Hosts{}), keyring.Rules{}, nil, slog.New(slog.DiscardHandler))
		return httpapi.Access{Secure: func(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
			return guard.DialMember(ctx, address, func(ctx context.Context) (net.Conn, error) { return dial(ctx, address) })
		}}, nil
	}
	identity, _, err := keyring.FromToken(p.Token)
	if err != nil {
		return httpapi.Access{}, err
	}
	return tokenAccess(p.Token, identity, nil, nil), nil
}

func verifyServer(ctx context.Context, access httpapi.Access, server string) error {
	client, err := httpapi.NewClientWith(access, server)
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = client.Clusters(ctx, 0, 0) // every token may read its part of the table
	return err
}

// verifyFailure describes an error without the remedies that apply only to other commands.
func verifyFailure(err error) string {
	if p, ok := errors.AsType[*httpapi.Problem](err); ok && p.Detail != "" {
		return p.Detail
	}
	switch {
	case errors.Is(err, keyring.ErrOtherKey):
		return "the server belongs to another network, or the network key has been replaced"
	case errors.Is(err, keyring.ErrPlain):
		return "the server does not use encryption, so it is not a member of this network"
	}
	return err.Error()
}
