package network

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/consensus"
	"github.com/bucket-relay/bucket-relay/node/fleet"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/site"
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
		return m.listSites()
	}
	return nil
}

func (m *member) listSites() []httpapi.Site {
	around := fleet.Surroundings{}
	around.Table, _ = m.tables.get()
	if around.Receivers = m.unrecordedReceivers(around.Table); len(around.Receivers) == 0 && m.sites.IsEmpty() {
		return nil
	}
	for _, one := range m.pool.Members() {
		around.Members = append(around.Members, one.Name, one.NodeID)
		around.HasOlderMembers = around.HasOlderMembers || reachable(one) && one.Level < fsm.LevelFleet
	}
	for _, one := range m.peer.FSM().View().Nodes { // gossip may not know a stopped member
		around.Members = append(around.Members, one.Name, one.ID)
	}
	return m.sites.List(around)
}

// unrecordedReceivers returns what the table says about the client nodes with a token that have a
// collector, but no record in the book.
func (m *member) unrecordedReceivers(table fsm.Table) map[string]fleet.Receiver {
	receivers := map[string]fleet.Receiver{}
	absent, _ := m.tables.absentees()
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if !c.External || m.sites.Has(c.Node) || !keyring.IsClient(c.Node) {
				continue
			}
			r := fleet.Receiver{Token: c.Token}
			if r.Contact, r.Silent = absent[c.ID]; !r.Silent {
				r.Contact = m.peer.FSM().Beat(c.ID).Last
			}
			if r.Contact.IsZero() { // a member outside raft knows only that the collector is present
				r.Contact = time.Now()
			}
			if r.Contact.After(receivers[c.Node].Contact) {
				receivers[c.Node] = r
			}
		}
	}
	return receivers
}

// ListSites returns the sites without blocking. It returns ErrClientOnly on a client node.
func (n *Network) ListSites() (httpapi.SiteList, error) {
	m, err := n.asMember()
	if err != nil {
		return httpapi.SiteList{}, err
	}
	return httpapi.SiteList{Sites: m.listSites()}, nil
}

// RecordContact records a poll of a site, and reports whether the site must send its report.
// It ignores a caller that uses the id of a node with a key pair
// without that node's certificate.
func (n *Network) RecordContact(c httpapi.SiteContact) (wantsReport bool) {
	m, _ := n.parts()
	return m != nil && (c.Proven || !keyring.IsClient(c.NodeID)) && m.sites.RecordContact(c)
}

// MergeSites adds what another member knows.
func (n *Network) MergeSites(records httpapi.SiteRecords) error {
	m, err := n.asMember()
	if err == nil {
		m.sites.Merge(records.Sites)
	}
	return err
}

// ForgetSite removes the site with the given node id from the list, if it is listed.
func (n *Network) ForgetSite(nodeID string) error {
	m, err := n.asMember()
	if err == nil {
		m.sites.Remove(nodeID)
	}
	return err
}

// RemoveSite removes a site and its collectors, by name or node id. It returns ErrConflict if the site is still
// in contact, unless force is set. It removes the collectors first, so that a failed removal can be
// repeated.
func (n *Network) RemoveSite(ctx context.Context, name string, force bool) error {
	m, err := n.asMember()
	if err != nil {
		return err
	}
	sites := m.listSites()
	i := slices.IndexFunc(sites, func(s httpapi.Site) bool { return s.NodeID == name || strings.EqualFold(s.Name, name) })
	if i < 0 {
		return fmt.Errorf("%w: the network has no site %.120q; `bucket-relay sites` lists the sites", httpapi.ErrNotFound, name)
	}
	site := sites[i]
	if !force && !site.Silent && !m.tables.isRevoked(site.Token) {
		return fmt.Errorf("%w: site %s was in contact %v ago and would return; run `bucket-relay leave` on it, revoke its token, or stop it and use --force",
			httpapi.ErrConflict, site.Name, time.Since(site.LastContact).Round(time.Second))
	}
	table, _ := m.tables.get()
	for _, id := range site.Collectors {
		c, listed := table.Collector(fsm.CollectorID(id))
		if !listed || c.Node != site.NodeID || !c.External {
			continue
		}
		if err := n.DeleteCollector(ctx, string(c.Cluster), id); err != nil && !errors.Is(err, httpapi.ErrNotFound) {
			return fmt.Errorf("remove collector %s: %w", id, err)
		}
	}
	if len(site.Collectors) > 0 {
		_ = n.Confirm(ctx) // after an error, the site stays listed until the removals reach the local table
	}
	m.sites.Remove(site.NodeID)
	return nil
}

// absorbHeartbeat records a registration that only repeats a site's entry in the table. It reports
// whether that is enough, so that the registration needs no raft write.
//
// The leader does this for any registration. Other members do it only for a poll, because their table
// may lack a change that the registration is meant to undo.
func (m *member) absorbHeartbeat(ctx context.Context, b fsm.CollectorPut) (httpapi.Registered, bool) {
	role := m.peer.Status().Role
	if !b.External || b.Node == "" || role != consensus.RoleLeader && !httpapi.IsHeartbeat(ctx) {
		return httpapi.Registered{}, false
	}
	table, _ := m.tables.get()
	if inRaft(role) {
		table = m.peer.FSM().View().Table
	}
	old, listed := table.Clusters[b.Cluster].Collector(b.ID)
	// A member outside raft has no token ids in its table, so it forwards a heartbeat with a token to the leader.
	same := listed && old.External && old.Node == b.Node && old.Address == b.Address && old.Port == b.Port && old.Token == b.Token
	if !same || !m.sites.RecordBeat(b, m.peer.FSM().Beat(b.ID).Last) {
		return httpapi.Registered{}, false
	}
	return httpapi.Registered{ID: string(old.ID), Port: old.Port, Index: table.Index}, m.sharesHeartbeats()
}

// sharesHeartbeats reports whether all raft members learn of heartbeats without raft. An older raft member
// would consider a collector absent unless its heartbeats are in the log.
func (m *member) sharesHeartbeats() bool {
	if len(m.peer.Outdated(fsm.LevelFleet)) > 0 {
		return false
	}
	for _, one := range m.pool.Members() {
		if reachable(one) && inRaft(one.Role) && one.Level < fsm.LevelFleet {
			return false
		}
	}
	return true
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
		c.log.Warn("cannot remove this node from the list of sites; run `bucket-relay sites rm` on a member", "err", err)
	}
}
