package network

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file gives the other parts of a client node access to its servers.

// ReportWith sets the source of a client node's reports. Call it before Open. Without it, the
// node sends no reports.
func (n *Network) ReportWith(source site.Source) {
	if n.cfg.Kind() == config.KindClient {
		n.reports = site.NewReporter(n.cfg.Network.Heartbeat, source)
	}
}

// AtServer calls do with each server of a client node in turn, until a call succeeds or a server
// rejects the request. During a long outage it returns the cause without calling do; see Resumed.
func (n *Network) AtServer(ctx context.Context, do func(context.Context, *httpapi.Client) error) error {
	_, c := n.parts()
	if c == nil {
		return errStarting
	}
	return c.servers.DoUnlessOutage(ctx, func(ctx context.Context, server *httpapi.Client, _ bool) error { return do(ctx, server) })
}

// Outage returns the cause if no server of a client node has been usable for 20 s or more, and
// otherwise nil. Callers should then make no connection to a server. The node keeps trying, and Resumed
// signals its success.
func (n *Network) Outage() error {
	if _, c := n.parts(); c != nil {
		return c.follower.outage.Err()
	}
	return nil
}

// TokenRejection returns why the servers do not accept a client node's token. It returns "" if they
// accept it or do not respond, and on other kinds of nodes.
func (n *Network) TokenRejection() string {
	_, c := n.parts()
	if c == nil {
		return ""
	}
	return c.follower.failure.causedBy(httpapi.ErrNoToken, keyring.ErrOtherKey).Reason
}

// ServerKeys returns the ids of the network keys of a client node's server, as of the last poll. It
// returns nil if they are unknown.
func (n *Network) ServerKeys() []string {
	if _, c := n.parts(); c != nil {
		return c.follower.poller.ServerKeys()
	}
	return nil
}

// KeepAlive returns the interval that a client node's poll shares with its tunnels.
func (n *Network) KeepAlive() *dial.KeepAlive { return n.beats.KeepAlive() }

// Resumed returns a channel that is closed when failed requests are worth retrying at once: after a
// reload, and when a client node reaches a server after a failure.
func (n *Network) Resumed() <-chan struct{} { return n.resumed.next() }

// Reconnect ends all backoffs, and makes a client node request the table again with its current
// token. Call it after a reload.
func (n *Network) Reconnect() {
	if _, c := n.parts(); c != nil {
		c.follower.restart()
	}
	n.resumed.fire()
}

// SayFarewell ends the polls of a client node, and reports to the members that the site does not expect to return. Only Close
// may follow it. After a failure the site becomes silent, and keeps its last report.
func (n *Network) SayFarewell(ctx context.Context, left site.Remainder) {
	_, c := n.parts()
	if c == nil || c.reports == nil || n.Departure.HasLeft() {
		return
	}
	c.close() // a later poll would list the site again
	err := c.servers.Do(ctx, func(ctx context.Context, server *httpapi.Client, legacy bool) error {
		if legacy {
			return nil
		}
		return c.follower.poller.SayFarewell(ctx, server, left)
	})
	if err != nil {
		c.log.Warn("cannot report to the members that this site has ended", "err", err,
			"remedy", fmt.Sprintf("if it is listed as silent, run %s", message.RunOnMember("sites rm")))
	}
}

// IsFirstDevice asks a member whether this node is the first machine that has run under its site's name. It returns false
// unless the node is a site. After an error, the caller should ask again.
func (n *Network) IsFirstDevice(ctx context.Context) (bool, error) {
	_, c := n.parts()
	if c == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var answer httpapi.FirstDevice
	err := c.servers.DoUnlessOutage(ctx, func(ctx context.Context, server *httpapi.Client, legacy bool) (err error) {
		if legacy {
			return nil
		}
		answer, err = server.FirstDevice(ctx, c.id.Get().NodeID)
		return err
	})
	return answer.First, err
}

// Roster returns the addresses of a site's servers, or nil unless the node is a client with a token.
func (n *Network) Roster() *site.Roster { return n.roster }

// Reach returns a client node's report of its servers.
func (n *Network) Reach() *httpapi.SiteReach {
	if n.roster == nil {
		return &httpapi.SiteReach{OptedOut: true, Working: n.cfg.Network.Servers}
	}
	return n.roster.Reach()
}

// RecordInvitedServers implements access.Member. It records nothing if a server is no known address of a member, because
// that server may lead to any number of members.
func (m *Member) RecordInvitedServers(token string, servers []string) {
	members := m.Members().Members
	for _, server := range servers {
		if !slices.ContainsFunc(members, func(one httpapi.Member) bool { return one.HasURL(server) }) {
			return
		}
	}
	m.addresses.SetInvited(token, servers)
}

// InvitedPools returns the pools that have invitations for workers.
func (n *Network) InvitedPools() []httpapi.InvitedPool {
	table, _ := n.Table()
	pools := httpapi.InvitedPools(table)
	m, _ := n.parts()
	if m == nil || len(pools) == 0 {
		return pools
	}
	tokens := m.View().Tokens
	for _, pool := range pools {
		for i, inv := range pool.Invitations {
			if at := slices.IndexFunc(tokens, func(t fsm.Token) bool { return t.ID == inv.TokenID }); at >= 0 {
				pool.Invitations[i].Made = time.UnixMilli(tokens[at].MadeMS)
			}
		}
	}
	return pools
}

// InvitedServers returns the servers of an invitation for workers, or nil if they are unknown.
func (n *Network) InvitedServers(token string) []string {
	if n.addresses == nil {
		return nil
	}
	return n.addresses.Invited(token)
}

// ReloadAddresses applies a member's site_addresses, or a site's choice to learn them.
func (n *Network) ReloadAddresses(cfg config.Config) {
	if n.roster != nil {
		n.roster.SetOptedOut(!cfg.LearnsServers())
	}
	if n.addresses != nil {
		n.addresses.SetOwn(cfg.SiteURLs())
	}
}

// openRoster returns the addresses of a site's servers. It returns nil unless the node is a client with a token, because
// any other client cannot verify an address.
func openRoster(d deps) *site.Roster {
	if d.cfg.Kind() != config.KindClient || d.cfg.Security.Token == "" {
		return nil
	}
	id := d.id.Get()
	path := filepath.Join(d.cfg.DataDir, datadir.ServersFile)
	r := site.NewRoster(site.RosterConfig{
		NodeID:   id.NodeID,
		Servers:  d.cfg.Network.Servers,
		OptedOut: !d.cfg.LearnsServers(),
		Logger:   d.log.With("component", "network"),
	})
	if err := r.Load(path, id.NetworkID); err != nil {
		d.log.Warn("cannot read the saved addresses of the members; using network.servers until a member responds", "path", path, "err", err)
	}
	return r
}

// selectedServers returns the servers for a client node's requests.
func (d *deps) selectedServers() []string {
	if d.roster == nil {
		return d.cfg.Network.Servers
	}
	servers, _ := d.roster.Selected()
	return servers
}
