package offline

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// recoverAsk limits how long Recover waits for the other nodes to respond.
const recoverAsk = 3 * time.Second

// askServers checks concurrently which of the other servers are running. A node that responds with
// another id was wiped and does not count. Nor does a member that has left raft for a newer generation.
// A node that rejects the request counts, because it may be the server.
func askServers(ctx context.Context, cfg RecoverConfig, servers []RecoveryServer) {
	ctx, cancel := context.WithTimeout(ctx, recoverAsk)
	defer cancel()
	access := localAccess(cfg)
	var wg sync.WaitGroup
	for i := range servers {
		s := &servers[i]
		wg.Go(func() {
			status, err := statusOf(ctx, access, s.HTTP)
			if errors.Is(err, keyring.ErrPlain) { // the server has not received the network key yet
				status, err = statusOf(ctx, httpapi.Access{From: cfg.Machine}, s.HTTP)
			}
			isRunning := err == nil && status.NodeID == s.NodeID && status.Code != spool.CodeSuperseded
			s.Answers = isRunning || isRejection(err)
		})
	}
	wg.Wait()
}

// localAccess returns the access that the token for local commands gives, which every member accepts. The token is sent
// only to a node that has proven its network key. Without a usable token, the requests are not encrypted.
func localAccess(cfg RecoverConfig) httpapi.Access {
	access := httpapi.Access{From: cfg.Machine}
	raw, err := safepath.ReadFile(filepath.Join(cfg.DataDir, datadir.TokenFile))
	if err != nil {
		return access
	}
	token := strings.TrimSpace(string(raw))
	identity, _, err := keyring.FromToken(token)
	if err != nil {
		return access
	}
	access.Token = func(string) string { return token }
	access.Secure = func(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
		return identity.Dial(ctx, address, keyring.NameOf(""), false, func(ctx context.Context) (net.Conn, error) { return dial(ctx, address) })
	}
	return access
}

func statusOf(ctx context.Context, access httpapi.Access, address string) (httpapi.Status, error) {
	client, err := httpapi.NewClientWith(access, address)
	if err != nil { // the address is not known
		return httpapi.Status{}, err
	}
	defer client.Close()
	return client.Status(ctx)
}

// isRejection reports whether a node runs and does not accept the token, as after its expiry or a new network key.
func isRejection(err error) bool {
	return errors.Is(err, httpapi.ErrNoToken) || errors.Is(err, httpapi.ErrForbidden) || errors.Is(err, keyring.ErrOtherKey)
}
