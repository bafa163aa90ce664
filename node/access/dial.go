package access

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/tunnel"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// Outgoing returns the credentials for the node's requests to other nodes.
func (c *Control) Outgoing() httpapi.Access {
	if c.isKeyless() {
		return httpapi.Access{From: dial.NewMachine(keylessStack{c.cfg.Machine.Stack(), c.rules}), Run: c.run}
	}
	if c.guard == nil {
		return httpapi.Access{From: c.cfg.Machine, Run: c.run}
	}
	out := httpapi.Access{From: c.cfg.Machine, Run: c.run, Secure: c.dialNode, MayGoOn: c.guard.MayReuse}
	if c.client != nil {
		out.Token = c.client.tokenFor
		out.ShortToken = keyring.ShortToken
		out.OnMemberTime = c.client.SetMemberTime
	}
	return out
}

// dialNode opens a mutually authenticated connection to a member, or to the node named in an address
// from httpapi.AddressOf.
func (c *Control) dialNode(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
	node, hostPort := httpapi.CutAddress(address)
	open := func(ctx context.Context) (net.Conn, error) { return dial(ctx, hostPort) }
	name := keyring.NameOf(node)
	if name == "" {
		return c.dialPlain(ctx, open)
	}
	if node != "" && c.client != nil {
		if err := c.client.certificateErr(); err != nil {
			return nil, err
		}
	}
	conn, err := c.guard.DialNamed(ctx, hostPort, name, open)
	switch {
	case errors.Is(err, keyring.ErrPlain) && c.cfg.Static:
		return c.dialPlain(ctx, open) // a static table does not mark Node.js collectors
	case errors.Is(err, keyring.ErrRevoked), errors.Is(err, keyring.ErrCertificateExpired):
		return nil, fmt.Errorf("%w: %w", httpapi.ErrTokenOver, err)
	case err == nil && node != "" && hostPort != tunnel.AdminAddress(node):
		if err := c.checkReceiver(conn, node, hostPort); err != nil {
			_ = conn.Close() // no request was sent
			return nil, err
		}
	}
	return conn, err
}

// dialPlain opens an unencrypted connection to a Node.js collector.
func (c *Control) dialPlain(ctx context.Context, open keyring.Dialer) (net.Conn, error) {
	conn, err := open(ctx)
	if err != nil {
		return nil, err
	}
	if keyring.IsEnclosed(conn) { // this node's table is outdated
		_ = conn.Close() // no request was sent
		return nil, fmt.Errorf("the address %s now belongs to an inbox of the gateway", conn.RemoteAddr())
	}
	if !c.guard.MayReuse(conn) {
		_ = conn.Close() // no request was sent
		return nil, fmt.Errorf("%s: %w", conn.RemoteAddr(), httpapi.ErrPlainOnly)
	}
	return conn, nil
}

// checkReceiver checks that the client node on a new connection may collect for the cluster that
// the table lists at its address. The table alone is not enough, because a collector stays listed
// when its node gets a narrower token.
func (c *Control) checkReceiver(conn net.Conn, node, hostPort string) error {
	table, _ := c.network.Table()
	for _, cluster := range table.Clusters {
		for _, collector := range cluster.Collectors {
			if collector.Node != node || collector.HostPort() != hostPort {
				continue
			}
			if grant, found := table.Grant(keyring.PeerToken(conn)); found && !grant.Allows(keyring.ScopeCollect+string(cluster.Name)) {
				return fmt.Errorf("%w: %w: the right was withdrawn", httpapi.ErrTokenOver, keyring.ErrScope) // its registration overtook the withdrawal
			}
			if err := keyring.CheckCollector(conn, string(cluster.Name), c.recordedScopes); err != nil {
				return fmt.Errorf("%w: %w", httpapi.ErrTokenOver, err)
			}
			return nil
		}
	}
	return fmt.Errorf("the table no longer lists the inbox at %s", hostPort)
}

// recordedScopes is like [Records.TokenScopes], but returns nil on a node without records.
func (c *Control) recordedScopes(id string) []string {
	records, err := c.network.Records()
	if err != nil {
		return nil
	}
	return records.TokenScopes(id)
}

// keylessStack opens the connections for the requests of a node without a network key. Any local user can listen on the
// port of a stopped inbox and receive its files, or on the port of a stopped server and forge the table.
type keylessStack struct {
	dial.Stack
	rules func() keyring.Rules
}

// Dial implements [dial.Stack]. On this machine, it connects only to the node's own user and root, apart from plain_from.
func (s keylessStack) Dial(ctx context.Context, address string, keepAlive time.Duration) (net.Conn, error) {
	conn, err := s.Stack.Dial(ctx, address, keepAlive)
	if err != nil {
		return nil, err
	}
	to := conn.RemoteAddr().String()
	isOnThisMachine := ipOf(to).IsLoopback() || ipOf(to) == ipOf(conn.LocalAddr().String())
	// 127.0.0.1 admits every local user, so it also covers a collector that has registered ::1 or the host's name.
	isListed := s.rules().IsPlainFrom(to) || s.rules().IsPlainFrom("127.0.0.1:0")
	if !isOnThisMachine || isListed {
		return conn, nil
	}
	if err := userOf(s.ServerUser(conn)).check(); err != nil {
		_ = conn.Close() // nothing was written
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: conn.RemoteAddr(), Err: fmt.Errorf("%w at %s; %w", err, to, httpapi.ErrOtherUser)}
	}
	return conn, nil
}
