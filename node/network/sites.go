package network

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// ReportWith sets the source of a client node's reports. Call it before Open. Without it, the
// node sends no reports.
func (n *Network) ReportWith(source site.Source) {
	if n.cfg.Kind() == config.KindClient {
		n.reports = site.NewReporter(n.cfg.Network.Heartbeat, source)
	}
}

// Sites returns the client nodes that this member knows, sorted by name, without blocking. It returns
// nil on other kinds of nodes.
func (n *Network) Sites() []httpapi.Site {
	if m, _ := n.parts(); m != nil {
		return m.sites.List()
	}
	return nil
}

// CutOff returns a stuck condition if this node is a member, and many sites are silent for a cause at the centre.
func (n *Network) CutOff() spool.Condition {
	if m, _ := n.parts(); m != nil {
		return m.sites.CutOff()
	}
	return spool.Condition{}
}

// Sites returns the member's records of sites.
func (m *Member) Sites() *fleet.Tracker { return m.sites }

// Orphans returns the member's records of the sites that wait for an adoption.
func (m *Member) Orphans() *fleet.Orphans { return m.orphans }

// newTracker returns the member's records of sites. Raft and gossip must be open.
func (m *Member) newTracker() *fleet.Tracker {
	return fleet.NewTracker(fleet.TrackerConfig{
		Name: m.cfg.Name, DataDir: m.cfg.DataDir, Identity: m.id, Raft: m.peer, Gossip: m.pool, Leader: m.leader, Table: m.tables.get,
		NetworkID: m.networkID, Names: m.names, Place: m.cfg.Place(),
		Absent: func() map[fsm.CollectorID]time.Time {
			absent, _ := m.tables.absentees()
			return absent
		},
		Share: func(ctx context.Context, addr string, records []httpapi.SiteRecord) error {
			c, err := m.clients.get(addr)
			if err != nil {
				return err
			}
			return c.ShareSites(httpapi.WithResponseTime(ctx, site.ResponseTime), records)
		},
		Addresses: m.addresses, OnAnnounce: m.tables.wake, Keys: func() []string { return keyNames(m.guard.KeyNames()) },
		ShareAddresses: func(ctx context.Context, addr string, records []httpapi.AddressRecord) error {
			c, err := m.clients.get(addr)
			if err != nil {
				return err
			}
			return c.ShareAddresses(httpapi.WithResponseTime(ctx, site.ResponseTime), records)
		},
		Logger: m.log,
	})
}

// leave removes a client node from its network. The reports end first: removing a collector ends the
// current poll, and the report in the next poll could arrive after the removal and list the site again.
func (c *client) leave(ctx context.Context, all []*registrar) error {
	c.follower.poller.Left.Store(true)
	err := c.unregister(ctx, all)
	c.follower.poller.Left.Store(err == nil)
	return err
}

// leaveSites removes a leaving client node from the list of sites. A failure does not prevent leaving: the
// site then becomes silent, and an operator removes it.
func (c *client) leaveSites(ctx context.Context) {
	err := c.servers.Do(ctx, func(ctx context.Context, server *httpapi.Client, legacy bool) error {
		if legacy {
			return nil
		}
		return server.LeaveSites(ctx, c.id.Get().NodeID)
	})
	if err != nil && !errors.Is(err, httpapi.ErrNotFound) { // an older member has no list
		c.log.Warn("cannot remove this node from the list of sites", "err", err, "remedy", fmt.Sprintf("run %s", message.RunOnMember("sites rm")))
	}
}

// SayFarewell ends the polls of a client node, and reports to the members that the site does not expect to return. Only Close
// may follow it. After a failure the site becomes silent, and keeps its last report.
func (n *Network) SayFarewell(ctx context.Context, left site.Remainder) {
	_, c := n.parts()
	if c == nil || c.reports == nil || n.HasLeft() {
		return
	}
	c.close() // a later poll would list the site again
	err := c.servers.Do(ctx, func(ctx context.Context, server *httpapi.Client, legacy bool) error {
		if legacy {
			return nil
		}
		return c.follower.poller.SayFarewell(ctx, server, left)
	})
	if err != nil && !errors.Is(err, httpapi.ErrNotFound) { // an older member has no list
		c.log.Warn("cannot tell the members that this site has ended", "err", err,
			"remedy", fmt.Sprintf("if it is listed as silent, run %s", message.RunOnMember("sites rm")))
	}
}
