package launch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// FindServers verifies all servers of a plan at once. For each server, it returns the address to use and any error.
// If patience is positive, the other servers have only that much time once a server has responded.
func FindServers(ctx context.Context, access httpapi.Access, p setup.Plan, patience time.Duration) ([]string, []error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if p.Existing == setup.Renew { // the node keeps its servers
		p.Fallbacks = nil
	}
	servers := make([]string, len(p.Servers))
	errs := make([]error, len(p.Servers))
	var wg sync.WaitGroup
	for i, server := range p.Servers {
		wg.Go(func() {
			servers[i], errs[i] = findServer(ctx, access, server, p.Fallbacks[server])
			if errs[i] == nil && patience > 0 {
				time.AfterFunc(patience, cancel)
			}
		})
	}
	wg.Wait()
	return servers, errs
}

// findServer verifies a server. If that fails, it returns the first fallback that reaches a member.
func findServer(ctx context.Context, access httpapi.Access, server string, fallbacks []string) (string, error) {
	err := verifyServer(ctx, access, server)
	if err == nil || IsRejection(err) || len(fallbacks) == 0 {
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
		} else if IsRejection(err) {
			return server, err
		}
	}
	return server, fmt.Errorf("%w (also tried %s)", err, strings.Join(fallbacks, ", "))
}

// IsRejection reports whether a member of the network has refused the credential.
func IsRejection(err error) bool {
	return errors.Is(err, httpapi.ErrNoToken) || errors.Is(err, httpapi.ErrForbidden)
}

// InvitedAccess returns the credentials in an invitation.
func InvitedAccess(p setup.Plan) (httpapi.Access, error) {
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
	return credentials.ForToken(p.Token, identity, nil, nil), nil
}

func verifyServer(ctx context.Context, access httpapi.Access, server string) error {
	_, err := ReadTable(ctx, access, server)
	return err
}

// ReadTable returns the clusters that the credentials may use. Every token may read its part of the table.
func ReadTable(ctx context.Context, access httpapi.Access, server string) (httpapi.Clusters, error) {
	client, err := httpapi.NewClientWith(access, server)
	if err != nil {
		return httpapi.Clusters{}, err
	}
	defer client.Close()
	return client.Clusters(ctx, 0, 0)
}

// CheckUnused returns an error if another machine has used a site's invitation. It ignores all other failures, because
// the members decide again when the node starts.
func CheckUnused(ctx context.Context, access httpapi.Access, server string, p setup.Plan) error {
	if p.IsMember() || p.KeepsToken() {
		return nil
	}
	client, err := httpapi.NewClientWith(access, server)
	if err != nil {
		return err
	}
	defer client.Close()
	err = client.Certify(ctx, httpapi.CertificateRequest{Key: []byte{}, DryRun: true, Node: p.KeptNodeID()}, nil)
	if errors.Is(err, httpapi.ErrForbidden) {
		return err
	}
	return nil
}
