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
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
)

// This file reserves the inboxes of invited sites. See "An invitation reserves its inboxes" in fleet/DESIGN.md.

// Reserve implements access.Member.
func (m *Member) Reserve(ctx context.Context, g fsm.Grant) (clusters []string, _ error) {
	if err := m.Confirm(ctx); err != nil {
		return nil, err
	}
	wanted := reservations{m.tables.current(), m.sites.List()}.missing(g)
	if len(wanted) == 0 {
		return nil, nil
	}
	if err := m.CheckLevel(fsm.LevelDevices); err != nil { // an older leader would not hand the collector over
		m.log.Warn("the invited site misses the files that are sent before it joins", "site", g.Site, "err", err)
		return nil, nil
	}
	for _, put := range wanted {
		reg := httpapi.Registration{
			Node:      put.Node,
			Address:   put.Address,
			External:  true,
			Heartbeat: httpapi.MinHeartbeat.String(),
			Token:     put.Token,
		}
		_, err := m.register(ctx, put, func(ctx context.Context, c *httpapi.Client) (httpapi.Registered, error) {
			return c.PutCollector(ctx, string(put.Cluster), string(put.ID), reg)
		})
		if err != nil {
			return nil, fmt.Errorf("create the queue of %s in cluster %s: %w", g.Site, put.Cluster, err)
		}
		clusters = append(clusters, string(put.Cluster))
	}
	return clusters, m.Confirm(ctx) // a file that this member sends next must not miss the site
}

// endReservations passes each reservation of a revoked invitation to the site's next invitation, and removes the
// reservations that no site needs. Only the leader calls it.
func (m *Member) endReservations(ctx context.Context, table fsm.Table) error {
	rs := reservations{table: table}
	for _, c := range rs.all() {
		next, isNeeded := rs.invitationFor(c)
		if isNeeded && next.Token == c.Token {
			continue
		}
		// The site may take the collector over at any moment. That counts as a heartbeat, so both commands then do nothing.
		reserved := m.peer.FSM().Beat(c.ID).Last
		if now, _ := m.peer.FSM().Collector(c.ID); now != c {
			continue
		}
		var change fsm.Body = fsm.CollectorDelete{Cluster: c.Cluster, ID: c.ID, IfSilentSinceMS: reserved.UnixMilli()}
		if isNeeded {
			change = fsm.CollectorReplace{ID: c.ID, Node: c.Node, Successor: reservationOf(next, c.Cluster, c.ID)}
		}
		if _, err := m.peer.Propose(ctx, fsm.Command{Actor: m.cfg.Name, Body: change}); err != nil && !errors.Is(err, fsm.ErrNotFound) {
			return err
		}
		m.log.Info("reservation of an invitation ended", "collector", c.ID, "token", c.Token, "next_token", next.Token)
	}
	return nil
}

// reservations decides which reservations a table needs.
type reservations struct {
	table fsm.Table
	sites []httpapi.Site // only a member outside raft needs them, because its table lacks the tokens of collectors
}

func (rs reservations) all() (all []fsm.Collector) {
	for _, name := range rs.table.Names() {
		for _, c := range rs.table.Clusters[name].Collectors {
			if c.IsReservation() {
				all = append(all, c)
			}
		}
	}
	return all
}

// missing returns the reservations that an invitation lacks. Only in mode all does a late inbox miss files.
func (rs reservations) missing(g fsm.Grant) (puts []fsm.CollectorPut) {
	for _, scope := range g.Scopes {
		name, collects := strings.CutPrefix(scope, keyring.ScopeCollect)
		if !collects || name == httpapi.EveryCluster || slices.Contains(g.Options[name], config.OptionWorker) {
			continue
		}
		cluster, exists := rs.table.Clusters[fsm.ClusterName(name)]
		hasOtherMode := exists && cluster.Mode != fsm.ModeAll
		if hasOtherMode || slices.ContainsFunc(cluster.Collectors, func(c fsm.Collector) bool { return rs.belongsTo(c, g.Site) }) {
			continue
		}
		puts = append(puts, reservationOf(g, fsm.ClusterName(name), rs.freeID(fsm.ClusterName(name), g.Site)))
	}
	return puts
}

// belongsTo reports whether a collector is an inbox or a reservation of a site.
func (rs reservations) belongsTo(c fsm.Collector, site string) bool {
	owner, _ := rs.table.Grant(c.Token)
	isListedOwner := func(s httpapi.Site) bool { return s.NodeID == c.Node && strings.EqualFold(s.Name, site) }
	return strings.EqualFold(owner.Site, site) || slices.ContainsFunc(rs.sites, isListedOwner)
}

// freeID returns the id for a new reservation.
func (rs reservations) freeID(cluster fsm.ClusterName, site string) fsm.CollectorID {
	for seed := site; ; seed += "\x00" {
		id := fleet.ReservedID(cluster, seed)
		if _, isTaken := rs.table.Collector(id); !isTaken { // a renamed site keeps its ids
			return id
		}
	}
}

// invitationFor returns the invitation that needs a reservation, preferably its present one.
func (rs reservations) invitationFor(c fsm.Collector) (_ fsm.Grant, isNeeded bool) {
	own, _ := rs.table.Grant(c.Token)
	cluster := rs.table.Clusters[c.Cluster]
	isOwnInbox := func(other fsm.Collector) bool { return rs.belongsTo(other, own.Site) && !other.IsReservation() }
	if own.Site == "" || cluster.Mode != fsm.ModeAll {
		return fsm.Grant{}, false
	}
	if own.Device.Node != "" && slices.ContainsFunc(cluster.Collectors, isOwnInbox) { // as after a rename
		return fsm.Grant{}, false
	}
	if !rs.table.IsRevoked(own.Token) {
		return own, true
	}
	for _, g := range rs.table.Grants {
		isOfSite := strings.EqualFold(g.Site, own.Site) && !g.IsForWorkers()
		if isOfSite && !rs.table.IsRevoked(g.Token) && g.Allows(keyring.ScopeCollect+string(c.Cluster)) {
			return g, true
		}
	}
	return fsm.Grant{}, false
}

// reservationOf has the shortest heartbeat, so that the collector is soon absent, like that of a site that is off.
func reservationOf(g fsm.Grant, cluster fsm.ClusterName, id fsm.CollectorID) fsm.CollectorPut {
	node := fsm.ReservedNode(g.Token)
	return fsm.CollectorPut{
		ID:       id,
		Cluster:  cluster,
		Node:     node,
		Address:  fsm.TunnelHost(node),
		External: true,
		EveryMS:  httpapi.MinHeartbeat.Milliseconds(),
		Token:    g.Token,
	}
}

// AwaitedSite is an invitation for which senders queue files.
type AwaitedSite struct {
	Name, Token   string
	Made, Expires time.Time
	HasJoined     bool // a machine has used the invitation
}

// AwaitedSites returns the invitations that have reservations. Only a member in raft knows them.
func (n *Network) AwaitedSites() (awaited []AwaitedSite) {
	m, _ := n.parts()
	if m == nil {
		return nil
	}
	view := m.View()
	isReserved := map[string]bool{}
	for _, c := range (reservations{table: view.Table}).all() {
		isReserved[c.Token] = true
	}
	for _, t := range view.Tokens {
		if !isReserved[t.ID] || t.Revoked {
			continue
		}
		g, _ := view.Table.Grant(t.ID)
		awaited = append(awaited, AwaitedSite{
			Name:      g.Site,
			Token:     t.ID,
			Made:      time.UnixMilli(t.MadeMS).UTC(),
			Expires:   time.UnixMilli(t.ExpiresMS).UTC(),
			HasJoined: g.Device.Node != "",
		})
	}
	return awaited
}
