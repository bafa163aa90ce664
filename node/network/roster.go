package network

import (
	"context"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/site"
)

// openRoster returns the addresses of a site's servers. It returns nil unless the node is a client with a token, because
// any other client cannot verify an address.
func openRoster(d deps) *site.Roster {
	if d.cfg.Kind() != config.KindClient || d.cfg.Security.Token == "" {
		return nil
	}
	id, path := d.id.Get(), filepath.Join(d.cfg.DataDir, datadir.ServersFile)
	r := site.NewRoster(site.RosterConfig{NodeID: id.NodeID, Servers: d.cfg.Network.Servers, OptedOut: !d.cfg.LearnsServers(), Logger: d.log.With("component", "network")})
	if err := r.Load(path, id.NetworkID); err != nil {
		d.log.Warn("cannot read the saved addresses of the members; using network.servers until a member responds", "path", path, "err", err)
	}
	return r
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

// ReloadAddresses applies a member's site_addresses, or a site's choice to learn them.
func (n *Network) ReloadAddresses(cfg config.Config) {
	if n.roster != nil {
		n.roster.SetOptedOut(!cfg.LearnsServers())
	}
	if n.addresses != nil {
		n.addresses.SetOwn(cfg.SiteURLs())
	}
}

// selectedServers returns the servers for a client node's requests.
func (d *deps) selectedServers() []string {
	if d.roster == nil {
		return d.cfg.Network.Servers
	}
	servers, _ := d.roster.Selected()
	return servers
}

// rosterLoop saves and tests the addresses of the site's servers until ctx ends.
func (c *client) rosterLoop(ctx context.Context) {
	c.roster.Loop(ctx, site.RosterLoop{
		Path: filepath.Join(c.cfg.DataDir, datadir.ServersFile), NetworkID: func() string { return c.id.Get().NetworkID },
		Test: func(ctx context.Context, addr string) (string, error) {
			server, err := httpapi.NewPeerClient(c.clients.access, addr)
			if err != nil {
				return "", err
			}
			defer server.Close()
			return server.MemberName(ctx, c.id.Get().NodeID, c.id.Get().NetworkID)
		},
	})
}

// recordPoll passes the result of a poll to a site's roster. isFirst is set for the first poll of a server. A long poll
// also breaks when a NAT drops it, so a site with tunnels leaves that case to them.
func (f *follower) recordPoll(isFirst bool, err error) {
	if f.roster != nil && (isFirst || err != nil && !f.cfg.Network.Tunnel) {
		f.roster.Record(f.server, err)
	}
}

// wake ends the wait of all polls, after a change of a part of the response that the store does not hold.
func (s *tableStore) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notifyLocked()
}
